package test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// named finds what stands in backquotes: names of tests, and behind them in parentheses their package.
var named = regexp.MustCompile("`((?:Test|Fuzz)[A-Za-z0-9_]*)`|\\(`([a-z0-9/]+)`\\)")

// TestFaultsAreTested holds docs/development/faults.md to the tree: each row of its tables names tests, and each of those is in the package that it names.
func TestFaultsAreTested(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("..", "docs", "development", "faults.md"))
	if err != nil {
		t.Fatal(err)
	}
	packages := map[string]string{} // the text of the tests, by package
	rows := 0
	for i, line := range strings.Split(string(text), "\n") {
		cells := strings.Split(strings.Trim(line, "|"), "|")
		last := strings.TrimSpace(cells[len(cells)-1])
		if !strings.HasPrefix(line, "|") || strings.HasPrefix(line, "|---") || last == "test" {
			continue
		}
		rows++
		var waiting []string
		found := 0
		for _, m := range named.FindAllStringSubmatch(last, -1) {
			if m[1] != "" {
				waiting = append(waiting, m[1])
				continue
			}
			for _, name := range waiting {
				if !strings.Contains(testsOf(t, packages, m[2]), "\nfunc "+name+"(") {
					t.Errorf("docs/development/faults.md:%d: there is no %s in %s", i+1, name, m[2])
				}
				found++
			}
			waiting = nil
		}
		if len(waiting) > 0 {
			t.Errorf("docs/development/faults.md:%d: %v stand without a package", i+1, waiting)
		}
		if found == 0 {
			t.Errorf("docs/development/faults.md:%d: the row names no test", i+1)
		}
	}
	if rows < 30 {
		t.Errorf("docs/development/faults.md has %d rows; is it still a table?", rows)
	}
}

// testsOf returns the text of all tests of a package.
func testsOf(t *testing.T, read map[string]string, dir string) string {
	t.Helper()
	if text, ok := read[dir]; ok {
		return text
	}
	files, err := filepath.Glob(filepath.Join("..", dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	for _, path := range files {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		all.Write(text)
	}
	read[dir] = all.String()
	return all.String()
}
