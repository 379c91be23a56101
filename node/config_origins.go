package node

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/api/yamlfile"
)

// guardedKeys protect access or locate data. A template with an unset variable leaves them without a value, which
// reads as the default. The sections above them and the keys below them are guarded too.
var guardedKeys = strings.Fields(`data_dir connects_per_second
	listeners.tls.cert_file listeners.tls.key_file listeners.tls.client_ca_file listeners.tls.client_crl_files
	listeners.tls.client_auth listeners.tls.min_version listeners.tls.cipher_suites listeners.proxy_protocol
	listeners.trusted listeners.forwarded listeners.websocket_origins listeners.role listeners.clusters listeners.users
	listeners.connects_per_source listeners.new_devices_per_source api.tls api.tokens_file
	peer.tls.cert_file peer.tls.key_file peer.tls.ca_file peer.gossip_keys_file peer.gossip_allow peer.join peer.expect
	peer.auto_tls peer.invite_file upstream.allow bootstrap.identity bootstrap.unknown.policy backup.dir
	webhook.url webhook.secret_file webhook.ca_file registry.secret_file registry.ca_file`)

var listIndex = regexp.MustCompile(`\[[0-9]+\]`)

func isGuarded(key string) bool {
	key = listIndex.ReplaceAllString(key, "")
	return slices.ContainsFunc(guardedKeys, func(g string) bool { return isWithin(g, key) || isWithin(key, g) })
}

// isWithin reports whether key is section or lies below it.
func isWithin(key, section string) bool {
	rest, ok := strings.CutPrefix(key, section)
	return ok && (rest == "" || rest[0] == '.' || rest[0] == '[')
}

// origin says where a key was set.
type origin struct {
	yamlfile.Entry
	place string // a file with its line, or a variable
}

func (c *Config) recordFile(path string, text []byte) {
	for _, e := range yamlfile.Entries(text) {
		c.origins = append(c.origins, origin{e, fmt.Sprintf("%s: line %d", path, e.Line)})
	}
}

// recordVariable notes a variable that sets key. text is the YAML document that the variable stands for.
func (c *Config) recordVariable(name, key string, text []byte) {
	for _, e := range yamlfile.Entries(text) {
		c.origins = slices.DeleteFunc(c.origins, func(old origin) bool {
			replaced := old.Key == e.Key && (old.Empty || isWithin(e.Key, key))
			return replaced || strings.HasPrefix(old.Key, e.Key+"[") // lists are replaced as a whole
		})
		if isWithin(e.Key, key) {
			c.origins = append(c.origins, origin{e, name})
		}
	}
}

// MissingValues names the keys that protect access or locate data, and that [Load] found without a value.
func (c *Config) MissingValues() (out []string) {
	for _, o := range c.origins {
		if o.Empty && isGuarded(o.Key) {
			out = append(out, fmt.Sprintf("%s: %s has no value, although it protects access or locates data; "+
				"give it a value or remove it", o.place, o.Key))
		}
	}
	return out
}

// locate puts the line or variable of the key in front of each line of an error.
func (c *Config) locate(err error) error {
	if err == nil || len(c.origins) == 0 {
		return err
	}
	lines := strings.Split(err.Error(), "\n")
	for i, line := range lines {
		if place := c.findPlace(line); place != "" {
			lines[i] = place + ": " + line
		}
	}
	return errors.New(strings.Join(lines, "\n"))
}

// findPlace looks for the key that begins a message, then for a file that it names, then for the key's section.
func (c *Config) findPlace(message string) string {
	key, _, _ := strings.Cut(strings.Replace(message, "bootstrap: invalid: ", "bootstrap.", 1), ":")
	var exact, file, section string
	for _, o := range c.origins {
		switch {
		case o.Key == key:
			exact = o.place
		case isWithin(key, o.Key):
			section = o.place
		case strings.Contains(o.Key, "_file") && !o.Empty && strings.Contains(message, " "+o.Text+":") &&
			isWithin(o.Key, "listeners") == strings.HasPrefix(message, "listener "):
			file = cmp.Or(file, o.place)
		}
	}
	return cmp.Or(exact, file, section)
}
