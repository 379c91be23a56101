//go:build integration && linux

package deploy

import (
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

// TestReleasedFilesHaveNoDeadLinks follows the links in the installed deb and in the archive.
func TestReleasedFilesHaveNoDeadLinks(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.run("dpkg -i " + released(t, "*_"+runtime.GOARCH+".deb"))
	m.run("mkdir /run/archive && tar -C /run/archive --strip-components=1 -xf " +
		released(t, "*-linux-"+runtime.GOARCH+".tar.gz"))
	m.run("promtool check rules /usr/share/turnout/prometheus/alerts.yaml")
	m.run("python3 -m json.tool /usr/share/turnout/grafana/turnout.json")

	named := regexp.MustCompile(`\bdocs/[\w/-]+\.md`) // in runbooks, comments and examples
	for _, root := range []string{m.path("/usr/share/doc/turnout"), m.path("/run/archive")} {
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
}
