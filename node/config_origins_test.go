package node

import (
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestEveryKeyIsClassified(t *testing.T) {
	unguarded := strings.Fields(`name zone listeners.name listeners.address listeners.tls.max_record_size listeners.tls.resume_for
		listeners.tls.hand_over listeners.websocket_path listeners.max_packet_bytes connect_timeout connect_wait
		max_connect_bytes strict max_attempts dial_timeout connack_timeout max_sessions tls_handshakes defer_accept io_uring aio
		tcp_user_timeout source_addresses takeover connection_log_bytes api.address api.insecure api.metrics_public
		peer.address peer.advertise peer.tls.shared_certificate peer.gossip_address peer.gossip_advertise peer.insecure
		bootstrap.unknown.cluster shutdown.delay shutdown.close_rate shutdown.timeout shutdown.server_reference
		upgrade.timeout upgrade.keep_pid backup.every backup.keep webhook.batch_size webhook.batch_interval webhook.buffer
		webhook.offline_after webhook.standard registry.max_requests registry.standard log.level log.format
		memory_budget_bytes`)
	var walk func(key string, ty reflect.Type)
	walk = func(key string, ty reflect.Type) {
		switch ty.Kind() {
		case reflect.Pointer, reflect.Slice:
			walk(key, ty.Elem())
		case reflect.Struct:
			for f := range fields(ty) {
				name, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
				walk(strings.Trim(key+"."+name, "."), f.Type)
			}
		default:
			if isGuarded(key) == slices.Contains(unguarded, key) {
				t.Errorf("list %s either in guardedKeys or in this test", key)
			}
		}
	}
	walk("", reflect.TypeFor[Config]())
}

func TestMissingValuesAndLines(t *testing.T) {
	for _, tc := range []struct{ file, env, want string }{
		{"zone:\napi:\n  tokens_file:\n", "", "line 3: api.tokens_file has no value"},
		{"api: {<<: {tokens_file: ' '}}", "", "line 1: api.tokens_file has no value"},
		{"upstream: {allow: []}", "", "upstream.allow has no value"},
		{"upstream: {allow: [~]}", "", "upstream.allow[0] has no value"},
		{"backup: {}", "", "backup has no value"},
		{"api: {tokens_file: x}", "TURNOUT_API__TOKENS_FILE=", "TURNOUT_API__TOKENS_FILE: api.tokens_file has no"},
		{"api: {tokens_file: }", "TURNOUT_API__TOKENS_FILE=x", ""},
		{"api:\nzone:\n", "TURNOUT_API__TOKENS_FILE=x", ""},
		{"listeners:\n- ~\n- {name: a, address: x}\n", "", "line 3: listeners[0].address"},
		{"log:\n  level: loud\n", "", "line 2: log.level: must be"},
		{"bootstrap:\n  unknown: {policy: x}\n", "", "line 2: bootstrap"},
	} {
		c, err := Load(write(t, tc.file), []string{tc.env})
		got := strings.Join(c.MissingValues(), "\n")
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("%q with %q: got %q, want %q", tc.file, tc.env, got, tc.want)
		}
	}
}

// Released versions printed every key in config show. The files are their output.
func TestSavedConfigShow(t *testing.T) {
	for _, release := range []string{"8ce4dff", "71954ad"} {
		text, err := os.ReadFile("testdata/shown-" + release + ".yaml")
		if err != nil {
			t.Fatal(err)
		}
		for _, tc := range []struct {
			old, new string
			want     int
		}{
			{"", "", 0},
			{`tokens_file: ""`, "tokens_file:", 1},
			{"tls: null", "tls:", 1},
			{"join: []", `join: [~]`, 1},
			{"client_ca_file: ca.pem", `client_ca_file: ""`, 1},
		} {
			c, err := Load(write(t, strings.Replace(string(text), tc.old, tc.new, 1)), nil)
			if got := c.MissingValues(); err != nil || len(got) != tc.want {
				t.Errorf("%s with %q: got %q, %v; want %d warnings", release, tc.new, got, err, tc.want)
			}
		}
	}
}
