//go:build integration

package main

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// TestTinyRuns keeps both halves of `make scale` working. It judges no times.
func TestTinyRuns(t *testing.T) {
	dir := t.TempDir()
	if out, err := exec.Command("go", "build", "-tags", "scale", "-o", dir, ".", "../../cmd/turnout").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, mode := range []string{"-simulated=false", "-simulated=true"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			out, err := exec.CommandContext(t.Context(), filepath.Join(dir, "scale"), mode, "-program", filepath.Join(dir, "turnout"),
				"-sessions=200", "-move=100", "-reconnect=50ms", "-offline-after=1s", "-timeout=90s").CombinedOutput()
			if t.Logf("%s", out); err != nil {
				t.Error(err)
			}
		})
	}
}
