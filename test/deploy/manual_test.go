//go:build integration

package deploy

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// exampleStart separates the outputs of the examples in one script.
const exampleStart = "--- next example ---"

// Comments tell the reader, and the test, that a command fails or does not end.
var (
	failing = regexp.MustCompile(`(?m)^(.*?) +# fails: (.+)$`)
	endless = regexp.MustCompile(`(?m)^(.*?) +# until Ctrl-C$`)
)

// tutorialFolder has the pages that tutorial_run_test.go follows with the installed package.
const tutorialFolder = "docs/tutorials/"

const firstCluster = "docs/getting-started/first-cluster.md"

// tutorials start their own gateways.
var tutorials = []string{firstCluster}

// elsewhere are the pages whose commands need more than a shell and brokers. Other tests of this package start what they describe.
var elsewhere = []string{
	"docs/getting-started/docker.md", "docs/getting-started/install.md", "docs/getting-started/kubernetes.md",
}

// TestManual runs the commands of each page in one shell, and checks the output that the page shows. Each page gets a
// fresh practice setup, so it cannot depend on the commands of another page.
func TestManual(t *testing.T) {
	t.Parallel()
	binary(t)
	setup, _, found := strings.Cut(read(t, firstCluster), "\n## 6.")
	if !found {
		t.Fatalf("%s has no step 6", firstCluster)
	}
	var running sync.WaitGroup
	defer running.Wait()
	slots := make(chan struct{}, 4) // not t.Parallel: the scripts mostly wait, so the number of CPUs is too low a limit
	for _, page := range manualPages(t) {
		examples := manualExamples(read(t, page))
		if len(examples) == 0 || slices.Contains(elsewhere, page) || strings.HasPrefix(page, tutorialFolder) {
			continue
		}
		if !slices.Contains(tutorials, page) {
			examples = append(manualExamples(setup), examples...)
		}
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(strings.TrimSuffix(filepath.Base(page), ".md"), func(t *testing.T) { runManual(t, examples) })
		})
	}
}

// commands returns the sh blocks of a page.
func commands(page string) string {
	var out strings.Builder
	for _, example := range manualExamples(page) {
		out.WriteString(example.commands)
	}
	return out.String()
}

// exampleScript returns examples as a script for bash -e.
func exampleScript(examples []manualExample) string {
	var out strings.Builder
	for _, example := range examples {
		out.WriteString("echo '" + exampleStart + "'\n" + example.commands)
	}
	return endless.ReplaceAllString(expectFailures(out.String()), `timeout 2 $1 || test $$? = 124`)
}

// expectFailures makes each command with a "fails" comment succeed only if it fails with that text.
func expectFailures(script string) string {
	return failing.ReplaceAllString(script,
		`if $1 >error.txt 2>&1; then echo 'want the error: $2'; false; fi; cat error.txt; grep -qF '$2' error.txt`)
}

// runManual runs a script from the root of the repository. The script has a network and processes of its own, so the ports of the manual are free and
// nothing is left behind.
func runManual(t *testing.T, examples []manualExample) {
	t.Helper()
	root, err := filepath.Abs(file("."))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	script := strings.NewReplacer("make build\n", "", "/tmp/first", dir).Replace(exampleScript(examples))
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
	for i, output := range strings.Split(strings.ReplaceAll(out, dir, "/tmp/first"), exampleStart)[1:] {
		if line := examples[i].missingLine(output); line != "" {
			t.Errorf("the page shows %q, but\n%sprinted:%s", line, examples[i].commands, output)
		}
	}
}
