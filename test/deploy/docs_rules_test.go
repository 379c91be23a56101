package deploy

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const manualIndex = "docs/README.md"

// manualPages lists the pages below docs, at any depth, without the index.
func manualPages(t *testing.T) []string {
	t.Helper()
	pages := slices.DeleteFunc(markdown(t), func(page string) bool {
		return !strings.HasPrefix(page, "docs/") || page == manualIndex
	})
	if len(pages) < 40 {
		t.Fatalf("found only %d pages of the manual", len(pages))
	}
	return pages
}

func TestDocsIndexListsEveryPage(t *testing.T) {
	parts := map[string]string{} // by folder
	for _, part := range strings.Split(read(t, manualIndex), "\n## ")[1:] {
		title, text, _ := strings.Cut(part, "\n")
		parts[strings.ToLower(strings.ReplaceAll(title, " ", "-"))] = text
	}
	for _, page := range manualPages(t) {
		if strings.HasPrefix(page, developmentPages) {
			if !strings.Contains(read(t, "CONTRIBUTING.md"), "]("+page+")") {
				t.Errorf("CONTRIBUTING.md does not list %s", page)
			}
			continue
		}
		page = strings.TrimPrefix(page, "docs/")
		folder := path.Dir(page)
		if page == "alerts.md" || page == "metrics.md" { // released alert rules and dashboards name these paths
			folder = "reference"
		}
		if !strings.Contains(parts[folder], "]("+page+")") {
			t.Errorf("%s does not list %s under the heading of its folder", manualIndex, page)
		}
	}
}

func TestDocsStandAlone(t *testing.T) {
	pages := append(manualPages(t), "README.md")
	for pattern, advice := range map[string]string{
		`\|\| *(true\b|:\s)`: `end the line with "# fails: TEXT" instead of hiding the failure`,
		`(?i)after\s+(its\s+)?step\s+\d|examples\s+continue`: "say what the examples need",
		"(?m)^(```(bash|shell)| +```sh)$":                    "TestManual runs only unindented sh blocks",
		`go (install|get|run) github\.com/turnout-mqtt`:      "the module is not published",
	} {
		banned := regexp.MustCompile(pattern)
		for _, page := range pages {
			for _, found := range banned.FindAllString(read(t, page), -1) {
				t.Errorf("%s has %q: %s", page, found, advice)
			}
		}
	}
}

// A copy goes stale at the next measurement. Only precise figures are compared, since round ones match by chance.
func TestDocsGiveFiguresOnce(t *testing.T) {
	figure := regexp.MustCompile(`\d+\.\d+ (µs|KB)|\d+[ ,]\d(\d[1-9]|[1-9]\d)/s`)
	first := map[string]string{}
	for _, page := range append(manualPages(t), "README.md") {
		for _, found := range figure.FindAllString(read(t, page), -1) {
			if other, seen := first[found]; seen && other != page {
				t.Errorf("%s and %s both give %s: link to the measurement instead", other, page, found)
			}
			first[found] = page
		}
	}
	if len(first) == 0 {
		t.Error("found no figures")
	}
}

// TestDocsNamedInSourcesExist checks the pages that error messages, comments and deployment files point to.
func TestDocsNamedInSourcesExist(t *testing.T) {
	named := regexp.MustCompile(`docs/[\w/-]+\.(md|png)`)
	sources := []string{".go", ".js", ".json", ".yaml", ".example", ".service", ".sh", ".txt", ".md"}
	root := os.DirFS(file("."))
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains(notSources, d.Name()):
			return fs.SkipDir
		case d.IsDir() || !slices.Contains(sources, path.Ext(name)):
			return nil
		}
		for _, page := range named.FindAllString(read(t, name), -1) {
			if _, err := fs.Stat(root, page); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
