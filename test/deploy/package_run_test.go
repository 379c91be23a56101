//go:build integration && linux

package deploy

import (
	"runtime"
	"strings"
	"testing"
)

// fakeSystemd stands in for systemd, which does not run here: it writes down what the package asks for, and says that the service runs.
const fakeSystemd = `mkdir -p /run/systemd/system
for name in systemctl deb-systemd-invoke; do
	printf '#!/bin/sh\necho "$@" >>/var/log/asked\n' >/usr/local/sbin/$name
	chmod +x /usr/local/sbin/$name
done
: >/var/log/asked`

// nextVersion makes /tmp/next.deb of the package, as another release. The edits are commands that change its files.
func (m *machine) nextVersion(deb, version string, edits ...string) {
	m.t.Helper()
	m.run(`set -e; rm -rf /tmp/next; dpkg-deb -R ` + deb + ` /tmp/next; cd /tmp/next
sed -i 's/^Version:.*/Version: ` + version + `/' DEBIAN/control
` + strings.Join(edits, "\n") + `
dpkg-deb -Znone -b . /tmp/next.deb`)
}

// TestPackage installs the deb on a fresh machine, connects a device through the gateway, upgrades and removes it.
func TestPackage(t *testing.T) {
	t.Parallel()
	deb := released(t, "*_"+runtime.GOARCH+".deb")
	m := newMachine(t)
	says(t, m.run("dpkg -i "+deb), "systemd does not run here, so the gateway is not started")
	says(t, m.run("dpkg-query --show --showformat '${Conffiles}' turnout"), "/etc/turnout/turnout.yaml")
	m.run("test -s /usr/share/man/man1/turnout.1.gz && test -s /usr/share/bash-completion/completions/turnout")
	m.run("test -s /usr/share/zsh/vendor-completions/_turnout") // where Debian's zsh looks
	m.run(`test -s "$(sed -n 's/^# \([^ ]*configuration.md\) explains.*/\1/p' /etc/turnout/turnout.yaml)"`)
	m.run("test -L /etc/systemd/system/multi-user.target.wants/turnout.service")

	m.run("sed -i 's/^# backup:/backup:/' /etc/turnout/turnout.yaml")

	// The gateway runs as systemd would start it.
	m.start("mosquitto", "-p", "1884")
	command := m.run("sed -n 's/^ExecStart=//p' /usr/lib/systemd/system/turnout.service")
	gateway := m.start(append([]string{"runuser", "-u", "turnout", "--"}, strings.Fields(command)...)...)
	eventually(t, m.ctx, "the gateway", func() (bool, string) {
		out, err := m.try("turnout health --ready")
		return err == nil, out
	})
	eventually(t, m.ctx, "a scheduled backup", func() (bool, string) {
		out, err := m.try("turnout snapshot inspect /var/backups/turnout/*.backup")
		return err == nil, out
	})
	m.run("turnout cluster add west --driver static --node w1=127.0.0.1:1884 --wait all && turnout device assign meter-1 west --wait all")
	m.run("mosquitto_pub -p 1883 -i meter-1 -q 1 -r -t readings -m 42")
	if got := m.run("mosquitto_sub -p 1884 -t readings -C 1 -W 20"); got != "42" {
		t.Errorf("the broker has %q", got)
	}

	// An upgrade leaves the old process alone when the new release rejects the configuration.
	m.run(fakeSystemd)
	m.run("echo 'no_such_key: 1' >>/etc/turnout/turnout.yaml")
	line := m.run("wc -l </etc/turnout/turnout.yaml")
	m.nextVersion(deb, "90.0.0")
	says(t, m.run("dpkg -i /tmp/next.deb </dev/null"), "line "+line, "no_such_key", "the old process keeps running")
	if asked := m.run("cat /var/log/asked"); strings.Contains(asked, "restart") {
		t.Errorf("the service was restarted:\n%s", asked)
	}
	m.run("turnout health --ready")

	// With a good one it is restarted, and the changed file is kept.
	m.run("sed -i 's/^no_such_key.*/# ours/' /etc/turnout/turnout.yaml")
	m.nextVersion(deb, "91.0.0")
	m.run("dpkg -i /tmp/next.deb </dev/null")
	says(t, m.run("cat /var/log/asked"), "restart turnout.service")
	says(t, m.run("cat /etc/turnout/turnout.yaml"), "# ours")

	if err := gateway.Stop(m.ctx); err != nil {
		t.Error(err)
	}
	says(t, m.run("dpkg --remove turnout"), "/var/lib/turnout and the user turnout are kept")
	says(t, m.run("cat /var/log/asked"), "stop turnout.service")
	m.run("test ! -e /usr/bin/turnout && grep -q '# ours' /etc/turnout/turnout.yaml && test -d /var/lib/turnout/raft")
	says(t, m.run("dpkg --purge turnout"), "/var/lib/turnout and the user turnout are kept")
	m.run("test ! -e /etc/turnout/turnout.yaml && test -d /var/lib/turnout/raft && test -s /var/backups/turnout/*.backup")
}

// TestPackageKeepsManualSetup installs the deb where somebody has set up a gateway by hand. dpkg must not ask: nobody answers.
func TestPackageKeepsManualSetup(t *testing.T) {
	t.Parallel()
	deb := released(t, "*_"+runtime.GOARCH+".deb")
	m := newMachine(t)
	m.run(fakeSystemd)
	m.run(`useradd --system --shell /bin/true turnout
mkdir /etc/turnout && echo 'name: mine' >/etc/turnout/turnout.yaml && echo '[Unit]' >/etc/systemd/system/turnout.service`)
	says(t, m.run("dpkg -i "+deb+" </dev/null"), "the user turnout exists", "/etc/turnout/turnout.yaml exists", "/etc/systemd/system/turnout.service exists")
	says(t, m.run("cat /etc/turnout/turnout.yaml /etc/systemd/system/turnout.service; getent passwd turnout"), "name: mine", "[Unit]", "/bin/true")
	if asked := m.run("cat /var/log/asked"); asked != "" {
		t.Errorf("the package touched the service:\n%s", asked)
	}
}
