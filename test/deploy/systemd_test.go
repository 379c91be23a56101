package deploy

import (
	"bufio"
	"slices"
	"strings"
	"testing"
	"time"
)

// unit holds the values of each key of a unit's file; a key may stand there more than once.
type unit map[string][]string

func loadUnit(t *testing.T) unit {
	t.Helper()
	u := unit{}
	lines := bufio.NewScanner(strings.NewReader(read(t, "deploy", "systemd", "turnout.service")))
	for lines.Scan() {
		line := strings.TrimSpace(lines.Text())
		if line == "" || line[0] == '#' || line[0] == '[' {
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		if !ok {
			t.Fatalf("no key in %q", line)
		}
		u[key] = append(u[key], value)
	}
	return u
}

// TestUnitFitsItsConfiguration holds the unit against the configuration that is made for it.
func TestUnitFitsItsConfiguration(t *testing.T) {
	u, cfg := loadUnit(t), load(t, read(t, "deploy", "systemd", "turnout.yaml"))
	kill, err := time.ParseDuration(u["TimeoutStopSec"][0])
	if err != nil {
		t.Fatal(err)
	}
	checkStop(t, cfg, kill)
	if want := "/var/lib/" + u["StateDirectory"][0]; cfg.DataDir != want {
		t.Errorf("data_dir is %s, and the unit may write to %s alone", cfg.DataDir, want)
	}
	// A drained gateway ends with status 0.
	if !slices.Equal(u["Restart"], []string{"on-failure"}) {
		t.Errorf("Restart=%v starts a gateway again that was drained", u["Restart"])
	}
	for _, name := range namedFiles(cfg) {
		if !strings.HasPrefix(name, "/etc/turnout/") {
			t.Errorf("%s is not where docs/tasks/security.md puts it", name)
		}
	}
	for _, command := range []string{u["ExecStart"][0], u["ExecStartPre"][0]} {
		if !strings.HasSuffix(command, " /etc/turnout/turnout.yaml") {
			t.Errorf("%s: another file", command)
		}
	}
}
