package deploy

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The unit makes the file system read-only, so it must name each directory that users are told to use.
func TestUnitAllowsDocumentedBackups(t *testing.T) {
	u := loadUnit(t)
	writable := strings.Fields(strings.Join(u["ReadWritePaths"], " "))
	example := regexp.MustCompile(`backup: \{dir: ([^,]+),`)
	for _, name := range []string{"docs/tasks/backup.md", "deploy/systemd/turnout.yaml", "deploy/package/turnout.yaml"} {
		found := example.FindStringSubmatch(read(t, name))
		if found == nil {
			t.Fatalf("%s has no example of backup.dir", name)
		}
		dir := found[1]
		if !slices.Contains(writable, "-"+dir) { // without the dash, the unit fails where the directory is missing
			t.Errorf("%s names %s, and the unit may write %v", name, dir, writable)
		}
		created := "{dst: " + dir + ", type: dir, file_info: {mode: 0700, owner: turnout"
		if strings.HasPrefix(name, "deploy/package") && !strings.Contains(read(t, "deploy/package/nfpm.yaml"), created) {
			t.Errorf("the package does not create %s", dir)
		}
	}
	if !strings.Contains(u["ExecStartPre"][0], "--files=false") {
		t.Error("a missing directory for backups would keep the gateway from starting")
	}
}
