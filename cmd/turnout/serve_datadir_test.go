package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/node"
)

func TestAddedConfigDoesNotForgetData(t *testing.T) {
	state := t.TempDir()
	dir, file := filepath.Join(state, "turnout"), filepath.Join(state, "gw.yaml")
	startQuick(t, dir).stop()
	if err := os.WriteFile(file, []byte("name: gw\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := run(t, []string{"XDG_STATE_HOME=" + state}, "", "serve", "--config", file)
	if r.code == exitOK || !strings.Contains(r.stderr, dir+" holds the data") {
		t.Errorf("%+v", r)
	}
}

// The test cannot use the real default directory, so it passes its own.
func TestRemovedConfigDoesNotForgetData(t *testing.T) {
	t.Parallel()
	system, quick := t.TempDir(), t.TempDir()
	service := startQuick(t, system)
	if err := node.RefuseForgottenData(quick, system, quick); err != nil {
		t.Errorf("beside a running gateway: %v", err)
	}
	service.stop()
	if err := node.RefuseForgottenData(quick, system, quick); err == nil || !strings.HasPrefix(err.Error(), system) {
		t.Errorf("beside unused data: %v", err)
	}
}
