package deploy

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading = regexp.MustCompile(`(?m)^#{1,6} (.+)$`)
)

// TestDocsLinksLead follows every link from one page of the repository to another, and checks that the named heading exists.
func TestDocsLinksLead(t *testing.T) {
	pages := markdown(t)
	if len(pages) < 15 {
		t.Fatalf("found only %d pages", len(pages))
	}
	for _, page := range pages {
		text := read(t, page)
		for _, m := range link.FindAllStringSubmatch(withoutCode(text), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			name, anchor, _ := strings.Cut(m[1], "#")
			target := text
			if name != "" {
				path := filepath.Join(filepath.Dir(file(page)), filepath.FromSlash(name))
				info, err := os.Stat(path)
				if err != nil {
					t.Errorf("%s: %s: %v", page, m[1], err)
					continue
				}
				if info.IsDir() {
					continue
				}
				b, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				target = string(b)
			}
			if anchor != "" && !anchors(withoutCode(target))[anchor] {
				t.Errorf("%s: %s: there is no such heading", page, m[1])
			}
		}
	}
}

// notSources are the directories that tools write.
var notSources = []string{".git", "bin", "build", "dist", "node_modules"}

// markdown lists all pages, relative to the root of the repository.
func markdown(t *testing.T) []string {
	t.Helper()
	var pages []string
	err := filepath.WalkDir(file("."), func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains(notSources, d.Name()):
			return filepath.SkipDir
		case !d.IsDir() && strings.HasSuffix(path, ".md"):
			page, err := filepath.Rel(file("."), path)
			pages = append(pages, page)
			return err
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return pages
}

// withoutCode removes code blocks, in which brackets are no links.
func withoutCode(page string) string {
	return regexp.MustCompile("(?ms)^```.*?^```$").ReplaceAllString(page, "")
}

// anchors are the headings of a page as links name them.
func anchors(page string) map[string]bool {
	out := map[string]bool{}
	for _, m := range heading.FindAllStringSubmatch(page, -1) {
		text := strings.ToLower(strings.ReplaceAll(m[1], "`", ""))
		out[strings.ReplaceAll(regexp.MustCompile(`[^\w\s-]`).ReplaceAllString(text, ""), " ", "-")] = true
	}
	return out
}
