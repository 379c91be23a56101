//go:build integration && linux

package deploy

import (
	"runtime"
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

	checkShippedLinks(t, m.path("/usr/share/doc/turnout"))
	checkShippedLinks(t, m.path("/run/archive"))
}
