package node

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// startSteps says which key or section is meant by an error that begins with no key. The first match counts.
var startSteps = []struct{ words, key string }{
	{"make data directory:", "data_dir"},
	{"listen api:", "api.address"},
	{"load api.tls ", "api.tls"},
	{" tokens:", "api.tokens_file"},
	{"listen peer:", "peer.address"},
	{"listen gossip:", "peer.gossip_address"},
	{"gossip_address:", "peer.gossip_address"},
	{"gossip_advertise:", "peer.gossip_advertise"},
	{"gossip_allow:", "peer.gossip_allow"},
	{"gossip_keys_file:", "peer.gossip_keys_file"},
	{"load certificate:", "peer.tls"},
	{"load authority:", "peer.tls.ca_file"},
	{"read invite:", "peer.invite_file"},
}

// locatedError is an error whose text names the places of its keys.
type locatedError struct {
	text  string
	cause error
}

func (e *locatedError) Error() string { return e.text }
func (e *locatedError) Unwrap() error { return e.cause }

// LocateError adds the line of the configuration file to an error of [Config.PrepareTLS], [New] or [Node.Open].
// It returns other errors, and nil, unchanged.
func (c *Config) LocateError(err error) error {
	file := *c // without variables, because flags and defaults of serve arrive as variables too
	file.origins = slices.DeleteFunc(slices.Clone(c.origins), func(o origin) bool { return !o.inFile })
	return file.locate(err)
}

// locate puts the line or variable of the key in front of each line of an error.
func (c *Config) locate(err error) error {
	if err == nil {
		return nil
	}
	lines := strings.Split(err.Error(), "\n")
	for i, line := range lines {
		if place := c.findPlace(line); place != "" && !strings.Contains(line, place+": ") {
			lines[i] = place + ": " + line
		}
	}
	if text := strings.Join(lines, "\n"); text != err.Error() {
		return &locatedError{text, err}
	}
	return err
}

// findPlace looks for the key that begins a message. Otherwise it looks for the step that failed, and the file in it.
func (c *Config) findPlace(message string) string {
	key, _, _ := strings.Cut(strings.Replace(message, "bootstrap: invalid: ", "bootstrap.", 1), ":")
	if c.findKey(key) == "" {
		key = c.findStep(message)
	}
	return cmp.Or(c.findFile(key, message), c.findKey(key))
}

// findStep returns the key or section that a failed step of the start has used, or "".
func (c *Config) findStep(message string) string {
	for i, l := range c.Listeners {
		_, cause, found := strings.Cut(message, fmt.Sprintf("listener %q: ", l.Name))
		switch {
		case strings.HasPrefix(cause, "listen "), strings.HasPrefix(message, "listener/"+l.Name+": "):
			return fmt.Sprintf("listeners[%d].address", i)
		case found:
			return fmt.Sprintf("listeners[%d]", i)
		}
	}
	for _, step := range startSteps {
		if strings.Contains(message, step.words) {
			return step.key
		}
	}
	return ""
}

// findKey returns the place of a key or, if it is not set, of the closest section above it.
func (c *Config) findKey(key string) (place string) {
	longest := 0
	for _, o := range c.origins {
		if isWithin(key, o.Key) && len(o.Key) >= longest {
			place, longest = o.place, len(o.Key)
		}
	}
	return place
}

// findFile returns the place of the file in a section that a message names last. The cause ends a message.
func (c *Config) findFile(section, message string) (place string) {
	last := -1
	for _, o := range c.origins {
		if !isWithin(o.Key, section) || !strings.Contains(o.Key, "_file") || o.Text == "" {
			continue
		}
		if at := max(strings.LastIndex(message, " "+o.Text+":"), strings.LastIndex(message, " "+o.Text+" ")); at > last {
			place, last = o.place, at
		}
	}
	return place
}
