package deploy

import (
	"regexp"
	"strings"
	"testing"
)

// The way from nothing to a backend, a command and a move takes ten commands, and no restart.
func TestTenCommands(t *testing.T) {
	var script string
	for _, example := range manualExamples(read(t, "docs/tutorials/backend.md") + read(t, "docs/tutorials/move.md")) {
		script += strings.ReplaceAll(example.commands, "\\\n", "")
	}
	if n := strings.Count(script, "\n"); n > 10 {
		t.Errorf("the tutorials take %d commands:\n%s", n, script)
	}
	if line := regexp.MustCompile(".*([;|(`]|&.).*").FindString(script); line != "" {
		t.Errorf("more than one command in %q", line)
	}
	if strings.Count(script, "turnout serve") != 1 || regexp.MustCompile(`kill|restart|upgrade`).MatchString(script) {
		t.Errorf("the gateway must start exactly once:\n%s", script)
	}
}
