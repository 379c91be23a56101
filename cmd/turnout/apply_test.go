package main

import (
	"strings"
	"syscall"
	"testing"
)

func TestApplyAndExport(t *testing.T) {
	s := startServe(t, "--config", writeFile(t, "turnout.yaml", keepOpen), "--name", "gw", "--data-dir", t.TempDir())
	defer func() {
		s.signals <- syscall.SIGTERM
		s.wait(t)
	}()
	environ := []string{"TURNOUT_URL=http://" + s.next(t, s.stdout, `api=(\S+)`)[1]}
	eventually(t, environ, "ready", "health", "--ready")
	const west = "clusters:\n  west:\n    addresses: {w1: '127.0.0.1:1'}\n"
	const identity = "settings: {identity: '{username}'}"
	for _, tc := range []struct {
		command, input string
		code           int
		says           string
	}{
		{"apply -f - -f -", west, exitUsage, "exactly one"},
		{"apply -f -", west + "policy: {policy: cluster, cluster: east}", exitError, "line 4, policy.cluster: no such"},
		{"apply -f -", west + "    tls: {ca: 'env:TURNOUT_NO_CA'}", exitError, "line 4, clusters.west.tls"},
		{"apply -f - --dry-run", west, exitOK, "+ cluster west\n    addresses.w1: \"127.0.0.1:1\"\n"},
		{"apply -f -", west, exitOK, "1 change applied"},
		{"apply -f -", west + "    max_devices: 7", exitOK, "~ cluster west\n    max_devices: (not set) -> 7\n"},
		{"apply -f -", "clusters: {}", exitOK, "kept without --prune: cluster west\nno changes"},
		{"apply -f -", "shared_topics: [{filter: groups/#}]", exitOK, "topic groups/#: warning: its state is"},
		{"device assign pump-1 west", "", exitOK, "assigned"},
		{"apply -f - --force", identity, exitError, "--change-identity"},
		{"apply -f - --change-identity", identity, exitOK, `"{client_id}" -> "{username}"`},
	} {
		r := run(t, environ, tc.input, strings.Fields(tc.command)...)
		if r.code != tc.code || !strings.Contains(r.stdout+r.stderr, tc.says) {
			t.Errorf("%s of %q: %+v", tc.command, tc.input, r)
		}
	}
	for _, export := range [][]string{{"export"}, {"export", "-o", "json"}} {
		text := run(t, environ, "", export...).stdout
		if r := run(t, environ, text, "apply", "-f", "-", "--prune"); r.stdout != "no changes\n" {
			t.Errorf("%s\n%+v", text, r)
		}
	}
}
