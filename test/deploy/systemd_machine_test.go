//go:build integration && linux

package deploy

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
)

// cgroupScript runs the script $2 as PID 1 of new namespaces, in a control group of its own that it removes at the end.
// $1 is an empty directory.
const cgroupScript = `set -e
mount -t tmpfs none "$1"
cd "$1"
mkdir cgroup upper work root
mount -t cgroup2 none cgroup
group=cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)/turnout-test-$$
mkdir $group
sh -c 'echo $$ >$0/cgroup.procs && exec "$@"' $group \
	setpriv --pdeathsig KILL unshare --mount --net --pid --ipc --uts --cgroup --fork --kill-child sh -c "$2" &
trap 'kill -KILL $!' TERM
wait || :
while grep -q 'populated 1' $group/cgroup.events; do sleep 0.1; done
find $group -depth -type d -delete`

// bootScript starts systemd in a copy of this machine. The copy starts none of this machine's services, has only the
// harmless devices, and cannot change settings of the kernel.
const bootScript = `set -e
read -r pid _ </proc/self/stat
mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work none root
cd root
mount -t proc none proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro none sys
mount -t cgroup2 none sys/fs/cgroup
mount -t tmpfs -o mode=755 none run
mount -t tmpfs -o mode=755 none dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
mount --mkdir -t devpts -o newinstance,ptmxmode=666 none dev/pts
ln -s pts/ptmx dev/ptmx
mkdir .host
pivot_root . .host
umount --lazy /.host
rm -rf etc/turnout var/lib/turnout usr/sbin/policy-rc.d etc/systemd/system/* lib/systemd/system/*.wants \
	lib/systemd/system-generators
printf '[Unit]\nWants=systemd-journald.service\n' >etc/systemd/system/test.target
echo "booting $pid"
exec env -i container=test /lib/systemd/systemd --unit=test.target`

// bootMachine returns a machine whose PID 1 is systemd.
func bootMachine(t *testing.T) *machine {
	t.Helper()
	m := &machine{t: t, ctx: bounded(t), booted: true}
	// The test's deadline must not kill the script before it has cleaned up.
	_, log := start(t, context.WithoutCancel(m.ctx), program(t, "unshare"),
		"--mount", "sh", "-c", cgroupScript, "sh", t.TempDir(), bootScript)
	eventually(t, m.ctx, "systemd", func() (bool, string) {
		_, pid, _ := strings.Cut(log.String(), "booting ")
		_, _ = fmt.Sscan(pid, &m.pid) // it stays 0 until the line is there
		_, err := os.Stat(m.path("/run/systemd/private"))
		return err == nil, log.String()
	})
	m.await("systemctl is-active test.target systemd-journald")
	t.Cleanup(func() {
		if t.Failed() {
			m.ctx = bounded(t) // the test may have used up its time
			journal, _ := m.try("journalctl --no-pager --lines 150")
			t.Log(journal)
		}
	})
	return m
}
