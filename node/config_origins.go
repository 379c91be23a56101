package node

import (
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
	listeners.connects_per_source listeners.new_devices_per_source api.tls api.tokens_file api.sign_on_file
	peer.tls.cert_file peer.tls.key_file peer.tls.ca_file peer.gossip_keys_file peer.gossip_allow peer.join peer.expect
	peer.auto_tls peer.invite_file upstream.allow bootstrap.identity bootstrap.unknown.policy backup.dir
	webhook.url webhook.secret_file webhook.ca_file registry.secret_file registry.ca_file share`)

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
	place   string // a file with its line, or a variable
	inFile  bool
	printed bool // an empty default, as config show of an older release wrote it
}

func (c *Config) recordFile(path string, text []byte) {
	entries := yamlfile.Entries(text)
	shown := isShownConfig(entries)
	for _, e := range entries {
		c.origins = append(c.origins, origin{e, fmt.Sprintf("%s: line %d", path, e.Line), true, shown && isPrintedDefault(e)})
	}
}

// shownKeys are in every output of config show from the releases that printed empty keys. People rarely write them all.
var shownKeys = strings.Fields(`zone max_connect_bytes strict max_attempts dial_timeout connack_timeout tls_handshakes
	defer_accept api.insecure api.metrics_public peer.advertise peer.gossip_advertise peer.insecure
	bootstrap.unknown.cluster`)

// isShownConfig reports whether a file is the saved output of such a config show.
func isShownConfig(entries []yamlfile.Entry) bool {
	for _, key := range shownKeys {
		if !slices.ContainsFunc(entries, func(e yamlfile.Entry) bool { return e.Key == key }) {
			return false
		}
	}
	return true
}

// isPrintedDefault reports whether an empty key is spelled as config show did it. An empty client_ca_file never
// counts: it may as well come from a template, and then it admits devices without a certificate.
func isPrintedDefault(e yamlfile.Entry) bool {
	switch key := listIndex.ReplaceAllString(e.Key, "[]"); {
	case key == "listeners[].tls" || key == "listeners[].forwarded":
		return e.Text == "null"
	case key == "listeners[].tls.client_ca_file" || strings.HasSuffix(key, "[]"):
		return false
	}
	return !e.Null && e.Text == ""
}

// recordVariable notes a variable that sets key. text is the YAML document that the variable stands for.
func (c *Config) recordVariable(name, key string, text []byte) {
	for _, e := range yamlfile.Entries(text) {
		c.origins = slices.DeleteFunc(c.origins, func(old origin) bool {
			replaced := old.Key == e.Key && (old.Empty || isWithin(e.Key, key))
			return replaced || strings.HasPrefix(old.Key, e.Key+"[") // lists are replaced as a whole
		})
		if isWithin(e.Key, key) {
			c.origins = append(c.origins, origin{Entry: e, place: name})
		}
	}
}

// MissingValues names the keys that protect access or locate data, and that [Load] found without a value.
func (c *Config) MissingValues() (out []string) {
	if c.emptyPath {
		out = append(out, "--config or TURNOUT_CONFIG has no value, so no configuration file is read; "+
			"give it a value or remove it")
	}
	for _, o := range c.origins {
		if o.Empty && !o.printed && isGuarded(o.Key) {
			out = append(out, fmt.Sprintf("%s: %s has no value, although it protects access or locates data; "+
				"give it a value or remove it", o.place, o.Key))
		}
	}
	return out
}
