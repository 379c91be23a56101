//go:build integration && linux

package deploy

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// machine is a copy of this machine that a test may change: an overlay over its files, and a network with nothing but loopback. It needs root.
type machine struct {
	t   *testing.T
	ctx context.Context
	pid int // of a process that lives in it

	booted bool // systemd is its PID 1
}

// machineScript builds the copy in the directory $1. All of it goes with the mount namespace.
const machineScript = `set -e
mount -t tmpfs none "$1"
mkdir "$1/upper" "$1/work" "$1/root"
mount -t overlay -o "lowerdir=/,upperdir=$1/upper,workdir=$1/work" none "$1/root"
mount --rbind /dev "$1/root/dev"
mount --rbind /proc "$1/root/proc"
ip link set lo up
cd "$1/root"
rm -rf run/systemd etc/turnout var/lib/turnout etc/systemd/system/turnout.service usr/sbin/policy-rc.d
echo ready
exec chroot . sleep infinity`

func newMachine(t *testing.T) *machine {
	t.Helper()
	ctx := bounded(t)
	p, log := start(t, ctx, program(t, "unshare"), "--mount", "--net", "sh", "-c", machineScript, "sh", t.TempDir())
	eventually(t, ctx, "the copy of this machine", func() (bool, string) {
		// chroot has become sleep, so that its root is the copy's.
		name, err := exec.Command("cat", fmt.Sprintf("/proc/%d/comm", p.Pid())).Output()
		return err == nil && string(name) == "sleep\n", log.String()
	})
	return &machine{t: t, ctx: ctx, pid: p.Pid()}
}

// inside returns the arguments that run a command in the machine.
func (m *machine) inside(args ...string) []string {
	target := strconv.Itoa(m.pid)
	if m.booted {
		return append([]string{"--target", target, "--all", "--"}, args...)
	}
	return append([]string{"--target", target, "--mount", "--net", "--root", "--wd", "--"}, args...)
}

// try runs a shell script there.
func (m *machine) try(script string) (string, error) {
	return run(m.ctx, "", "nsenter", m.inside("sh", "-c", script)...)
}

// run runs a shell script there that has to succeed.
func (m *machine) run(script string) string {
	m.t.Helper()
	out, err := m.try(script)
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

// start starts a program there.
func (m *machine) start(args ...string) *harness.Process {
	m.t.Helper()
	p, _ := start(m.t, m.ctx, program(m.t, "nsenter"), m.inside(args...)...)
	return p
}

// says wants each text in what a program printed.
func says(t *testing.T, out string, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(out, text) {
			t.Errorf("the output lacks %q:\n%s", text, out)
		}
	}
}

// released finds the one file of dist/ that fits a pattern.
func released(t *testing.T, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(file("dist", pattern))
	if err != nil || len(found) != 1 {
		t.Fatalf("dist/ has %d files %s, run make release first: %v", len(found), pattern, err)
	}
	path, err := filepath.Abs(found[0])
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// path returns the name by which the test reaches a file of the machine.
func (m *machine) path(name string) string { return fmt.Sprintf("/proc/%d/root%s", m.pid, name) }

func writeText(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
