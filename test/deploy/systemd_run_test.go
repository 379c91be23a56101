//go:build integration

package deploy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// mostExposed is how much systemd may hold against the unit, of 100: it must reach the network.
const mostExposed = "20"

// TestSystemdReadsTheUnit has systemd look for what it does not know in the unit, and for what a gateway could do that it need not.
func TestSystemdReadsTheUnit(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	text := read(t, "deploy", "systemd", "turnout.service")
	const installed = "/usr/local/bin/turnout"
	if !strings.Contains(text, installed) {
		t.Fatalf("the unit runs something other than %s", installed)
	}
	path := filepath.Join(t.TempDir(), "turnout.service")
	if err := os.WriteFile(path, []byte(strings.ReplaceAll(text, installed, binary(t))), 0o644); err != nil {
		t.Fatal(err)
	}
	analyze := program(t, "systemd-analyze")
	if out := must(t, ctx, analyze, "verify", "--man=no", path); strings.Contains(out, filepath.Base(path)) {
		t.Errorf("systemd does not like the unit:\n%s", out)
	}
	out := must(t, ctx, analyze, "security", "--offline=true", "--no-pager", "--threshold="+mostExposed, path)
	t.Log(out[strings.LastIndex(out, "\n")+1:])
}
