package deploy

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestDocsShipWithTheirLinks finds a file that copy-docs.sh leaves out, without building a package.
func TestDocsShipWithTheirLinks(t *testing.T) {
	root := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "sh", "deploy/package/copy-docs.sh", root)
	cmd.Dir = file(".")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	checkShippedLinks(t, root)
}

// checkShippedLinks follows the links of a copy of the manual.
func checkShippedLinks(t *testing.T, root string) {
	t.Helper()
	named := regexp.MustCompile(`\bdocs/[\w/-]+\.md`) // in runbooks, comments and examples
	followed := 0
	follow := func(from string, target ...string) {
		followed++
		if _, err := os.Stat(filepath.Join(target...)); err != nil {
			t.Errorf("%s: %v", from, err)
		}
	}
	for name, text := range texts(t, root) {
		if name == "turnout" {
			continue
		}
		for _, page := range named.FindAllString(text, -1) {
			follow(name, root, page)
		}
		for _, found := range link.FindAllStringSubmatch(withoutCode(text), -1) {
			target, _, _ := strings.Cut(found[1], "#")
			if filepath.Ext(name) == ".md" && !strings.Contains(target, "://") {
				follow(name, root, filepath.Dir(name), target)
			}
		}
	}
	if followed < 100 {
		t.Errorf("%s has only %d links", root, followed)
	}
}

// texts are the files of a directory by their path in it.
func texts(t *testing.T, dir string) map[string]string {
	t.Helper()
	out := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		name, _ := filepath.Rel(dir, path)
		out[name] = string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}
