//go:build integration

package deploy

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// shell finds the blocks of a page that are marked as commands to run.
var shell = regexp.MustCompile("(?ms)^```sh\n(.*?)^```$")

// continued are the pages whose commands continue docs/getting-started/first-cluster.md after its step 5, in an order in which they do not disturb each other.
var continued = []string{"reference/api.md", "tasks/commands.md", "tasks/clusters.md", "tasks/devices.md", "tasks/device-lists.md", "reference/health.md", "tasks/backup.md", "tasks/security.md", "tasks/gateways.md", "tasks/sessions.md", "reference/refusals.md", "tasks/changes.md", "tasks/events.md", "tasks/moves.md", "tasks/rules.md", "tasks/fleet-file.md", "reference/metrics.md"}

// elsewhere are the pages whose commands need more than a shell and brokers. Other tests of this package start what they describe.
var elsewhere = []string{"getting-started/docker.md", "getting-started/install.md", "getting-started/kubernetes.md"}

// TestManual runs the commands of the manual as a reader does: one after the other in one shell. Each must succeed.
func TestManual(t *testing.T) {
	binary(t)
	first := read(t, "docs", "getting-started", "first-cluster.md")
	setup, _, found := strings.Cut(first, "\n## 6.")
	if !found {
		t.Fatal("docs/getting-started/first-cluster.md has no step 6")
	}
	t.Run("first-cluster", func(t *testing.T) { runManual(t, commands(first)) })
	t.Run("secure-cluster", func(t *testing.T) { runManual(t, commands(read(t, "docs", "getting-started", "secure-cluster.md"))) })
	t.Run("reference", func(t *testing.T) {
		script := commands(setup)
		for _, page := range continued {
			script += "echo '== " + page + "'\n" + commands(read(t, "docs", page))
		}
		runManual(t, script)
	})

	pages, err := filepath.Glob(file("docs", "*", "*.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range pages {
		name := filepath.Base(filepath.Dir(path)) + "/" + filepath.Base(path)
		if commands(read(t, "docs", name)) != "" && !slices.Contains(slices.Concat(continued, elsewhere, []string{"getting-started/first-cluster.md", "getting-started/secure-cluster.md"}), name) {
			t.Errorf("nobody runs the commands of docs/%s", name)
		}
	}
}

func commands(page string) string {
	var out strings.Builder
	for _, m := range shell.FindAllStringSubmatch(page, -1) {
		out.WriteString(m[1])
	}
	return out.String()
}

// runManual runs a script from the root of the repository. The script has a network and processes of its own, so the ports of the manual are free and
// nothing is left behind.
func runManual(t *testing.T, script string) {
	t.Helper()
	root, err := filepath.Abs(file("."))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	script = strings.NewReplacer("make build\n", "", "/tmp/first", dir, "/tmp/secure", dir).Replace(script)
	path := filepath.Join(t.TempDir(), "manual.sh")
	// As on a user's Debian: no directory of root's programs in the PATH, and the package's mosquitto on its port.
	text := "set -e\nip link set lo up\n(/usr/sbin/mosquitto -p 1883 >/dev/null 2>&1 &)\nPATH=\"$PWD/bin:/usr/local/bin:/usr/bin:/bin\"\ncd '" + dir + "'\n" +
		"trap 'echo \"failed: $BASH_COMMAND\"' ERR\n" + script
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := run(bounded(t), root, "unshare", "--net", "--pid", "--fork", "--kill-child", "bash", path)
	if err != nil {
		t.Errorf("%v\n%s", err, out[max(0, len(out)-4000):])
	}
}
