package main

import (
	"net"
	"strings"
	"testing"
)

func TestStartErrorsNameTheLine(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	const file = `listeners:
  -
  - name: mqtt
    address: 127.0.0.1:0 #4
    #5
    #6
    #7
api:
  address: 127.0.0.1:0 #9
  #10
peer:
  address: 127.0.0.1:0 #12
  gossip_address: 127.0.0.1:0 #13
  #14
#15
`
	busy := taken.Addr().String()
	tokens := writeFile(t, "tokens.yaml", "-\n- name: a\n  role: boss\n")
	for _, tc := range []struct{ old, new, want string }{
		{"127.0.0.1:0 #4", "nonsense", "line 4: listeners[0].address"},
		{"127.0.0.1:0 #4", busy, "line 4: open listener"},
		{"127.0.0.1:0 #9", busy, "line 9: listen api"},
		{"127.0.0.1:0 #12", busy, "line 12: open peer"},
		{"127.0.0.1:0 #13", busy, "line 13: open peer"},
		{"#5\n    #6\n    #7", "tls:\n      key_file: /no/key\n      cert_file: /no/cert", "line 7: "},
		{"#10", "tokens_file: /no/tokens", "line 10: "},
		{"#10", "tokens_file: " + tokens, "tokens.yaml: line 3: entry 1: role"},
		{"#14", "gossip_keys_file: /no/keys", "line 14: "},
		{"#15", "webhook:\n  url: http://127.0.0.1:1/\n  secret_file: /no/secret", "line 17: "},
	} {
		config := writeFile(t, "turnout.yaml", strings.Replace(file, tc.old, tc.new, 1))
		r := run(t, nil, "", "serve", "--config", config, "--data-dir", t.TempDir())
		if r.code == exitOK || !strings.Contains(r.stderr, tc.want) {
			t.Errorf("%q: got %+v, want %q", tc.new, r, tc.want)
		}
	}
}

func TestMissingValueRaisesAnAlarm(t *testing.T) {
	t.Parallel()
	for config, want := range map[string]string{
		writeFile(t, "blank.yaml", "api:\n  tokens_file:\n"): "line 2: api.tokens_file has no value",
		"": "--config or TURNOUT_CONFIG has no value",
		writeFile(t, "complete.yaml", "zone: a\n"): "",
	} {
		g := startQuick(t, t.TempDir(), "--config", config, "--auto-tls")
		out := run(t, []string{"TURNOUT_URL=" + g.url}, "", "status", "-o", "json").stdout
		g.stop()
		if out == "" || strings.Contains(out, "missing_value") != (want != "") || !strings.Contains(out, want) {
			t.Errorf("--config %q: want the alarm %q in\n%s", config, want, out)
		}
	}
}

func TestApplyWarnsOfMissingValues(t *testing.T) {
	t.Parallel()
	g := startQuick(t, t.TempDir(), "--auto-tls")
	defer g.stop()
	const fleet = `clusters:
  west:
    addresses: {w1: "127.0.0.1:1"}
    credential: ""
    management_ca: ''
    tls: {ca: "", cert: "", server_name: ""}
    channel: {kind: mqtt, ca: ""}
  east: {addresses: {e1: "127.0.0.1:2"}, tls: {}}
`
	r := run(t, []string{"TURNOUT_URL=" + g.url}, fleet, "apply", "-f", "-", "--force")
	want := []string{
		"4: clusters.west.credential", "5: clusters.west.management_ca", "6: clusters.west.tls.ca",
		"6: clusters.west.tls.cert", "6: clusters.west.tls.server_name", "7: clusters.west.channel.ca",
	}
	for _, key := range want {
		if !strings.Contains(r.stderr, "warning: line "+key+" has no value") {
			t.Errorf("no warning of line %s", key)
		}
	}
	if r.code != exitOK || strings.Count(r.stderr, "has no value") != len(want) {
		t.Errorf("got %+v", r)
	}
}
