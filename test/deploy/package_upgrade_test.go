//go:build integration && linux

package deploy

import (
	"fmt"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

// installation is the packaged gateway under systemd, with a broker and one device that reconnects by itself.
type installation struct {
	*machine
	messages int
}

// connectDevice routes the device through a gateway that is installed already.
func connectDevice(m *machine) *installation {
	m.t.Helper()
	m.run("systemd-run -p StandardError=file:/run/broker.log /usr/sbin/mosquitto -p 1884")
	m.await("turnout health --ready && mosquitto_pub -p 1884 -t up -n")
	m.run("turnout cluster add west --node w1=127.0.0.1:1884 --wait all && turnout device assign meter west --wait all")
	m.run("systemd-run -p StandardOutput=append:/run/device.log -p Restart=always -p StartLimitIntervalSec=0 " +
		"mosquitto_sub -h 127.0.0.1 -i meter -t orders")
	s := &installation{machine: m}
	s.checkConnects(1)
	return s
}

// checkConnects sends the device a message, and checks how often the broker has seen it connect.
func (s *installation) checkConnects(want int) {
	s.t.Helper()
	s.messages++
	s.run(fmt.Sprintf("mosquitto_pub -p 1884 -q 1 -r -t orders -m %d", s.messages))
	s.await(fmt.Sprintf("grep -x %d /run/device.log", s.messages))
	if got := s.run("grep -c ' as meter ' /run/broker.log"); got != strconv.Itoa(want) {
		s.t.Fatalf("the device connected %s times, want %d", got, want)
	}
}

func (s *installation) readProperty(name string) string {
	s.t.Helper()
	return s.run("systemctl show --value -p " + name + " turnout")
}

// awaitInstalledProgram waits until the service has one process, which runs the file that is installed now.
func (s *installation) awaitInstalledProgram() {
	s.t.Helper()
	s.await(`pid=$(systemctl show --value -p MainPID turnout); test /proc/$pid/exe -ef /usr/bin/turnout &&
test "$(cat /sys/fs/cgroup/system.slice/turnout.service/cgroup.procs)" = $pid && turnout health --ready`)
}

// install installs the deb as another version, and returns what dpkg printed.
func (s *installation) install(version string, edits ...string) string {
	s.t.Helper()
	s.run("groupadd --force --system turnout") // or the files would lose their group when they are packed again
	s.nextVersion(released(s.t, "*_"+runtime.GOARCH+".deb"), version, edits...)
	out := s.run("dpkg --no-triggers -i /tmp/next.deb </dev/null")
	s.t.Log(out)
	return out
}

const packagedUnit = " usr/lib/systemd/system/turnout.service"

// TestDebHandsOver takes a gateway through good and bad upgrades under systemd.
func TestDebHandsOver(t *testing.T) {
	t.Parallel()
	s := &installation{machine: bootMachine(t)}
	s.install("1", "sed -i '/^NotifyAccess/d; s/ AF_UNIX//'"+packagedUnit) // the unit of releases without hand-over
	s = connectDevice(s.machine)
	says(t, s.install("2"), "restarting the gateway")
	s.awaitInstalledProgram()
	s.checkConnects(2)

	if out := s.install("3"); !strings.Contains(out, "succeeded") || strings.Contains(out, "restart") {
		t.Errorf("an ordinary upgrade says:\n%s", out)
	}
	s.awaitInstalledProgram()
	s.checkConnects(2)

	pid := s.readProperty("MainPID")
	s.run("systemctl reload turnout")
	s.await("journalctl _PID=" + pid + " | grep 'configuration reloaded'")

	const crashes = `printf '#!/bin/sh\ntest $1 = config\n' >usr/bin/turnout`
	for range 2 { // the same failure again is a result too
		says(t, s.install("4", crashes), "failed: ", "the old process keeps running")
	}
	s.run(`printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d`)
	_, retry, _ := strings.Cut(s.install("5"), "To upgrade it: ")
	s.checkConnects(2)
	if now := s.readProperty("MainPID"); now != pid {
		t.Fatalf("process %s has replaced %s", now, pid)
	}
	s.run("rm /usr/sbin/policy-rc.d; " + retry)
	s.awaitInstalledProgram()

	s.run("sed -i 's/^shutdown: {/&delay: 1s, /' /etc/turnout/turnout.yaml")
	says(t, s.install("3", "sed -i s/^CPUWeight=.*/Nice=1/"+packagedUnit),
		"this is a downgrade", "succeeded", "the unit has changed")
	s.awaitInstalledProgram()
	s.checkConnects(2)

	// systemd lets a successor stop at its own pace.
	s.run("systemctl stop turnout")
	if end := s.readProperty("Result") + " " + s.readProperty("ExecMainStatus"); end != "success 0" {
		t.Errorf("the service ended with %s", end)
	}
	s.install("6")
	says(t, s.readProperty("ActiveState"), "inactive")
}

// TestRPMHandsOver replaces the rpm under systemd, which then restarts a successor that crashes.
func TestRPMHandsOver(t *testing.T) {
	t.Parallel()
	m := bootMachine(t)
	m.run("rm /usr/bin/deb-systemd-invoke")
	rpm := released(t, "*.rpm")
	m.run("rpm --nodeps --install " + rpm)
	s := connectDevice(m)
	says(t, m.run("rpm --nodeps --reinstall "+rpm), "succeeded")
	s.awaitInstalledProgram()
	s.checkConnects(1)

	s.run("systemctl kill --kill-who=main --signal=KILL turnout")
	s.await("systemctl show -p NRestarts turnout | grep =1")
	s.checkConnects(2)
}

// TestServiceOnPort443 uses the settings from the installation page, also through an upgrade.
func TestServiceOnPort443(t *testing.T) {
	t.Parallel()
	s := &installation{machine: bootMachine(t)}
	page := read(t, "docs", "getting-started", "install.md")
	s.run("mkdir /etc/systemd/system/turnout.service.d")
	writeText(t, s.path("/etc/systemd/system/turnout.service.d/override.conf"),
		regexp.MustCompile("(?s)```ini\n(.*?)```").FindStringSubmatch(page)[1])
	s.install("1")
	s = connectDevice(s.machine)
	s.run(`sed -i 's/^listeners:/&\n  - {name: low, address: "127.0.0.1:443"}/' /etc/turnout/turnout.yaml`)
	s.run("turnout gateway upgrade gw-1")
	s.awaitInstalledProgram()
	s.checkConnects(1)
	s.run("mosquitto_pub -h 127.0.0.1 -p 443 -i meter -q 1 -t readings -n")
}

// TestSuccessorEndsBesideOldProcess ends a successor while its parent, the old process, still drains TLS sessions.
func TestSuccessorEndsBesideOldProcess(t *testing.T) {
	t.Parallel()
	s := &installation{machine: bootMachine(t)}
	s.install("1")
	s = connectDevice(s.machine)
	for name, text := range newCertificate(t, s.ctx, "gateway") {
		writeText(t, s.path("/etc/"+name), text)
	}
	const listener = `{name: tls, address: "127.0.0.1:8883", tls: {cert_file: /etc/tls.crt, key_file: /etc/tls.key}}`
	s.run(`sed -i 's|^listeners:|&\n  - ` + listener + `|; s/close_rate: 500/close_rate: 1/' /etc/turnout/turnout.yaml`)
	s.run("turnout policy set cluster west && turnout gateway upgrade gw-1")
	s.run(`for i in 1 2 3 4 5 6; do systemd-run -p Restart=always -p StartLimitIntervalSec=0 \
mosquitto_sub -h 127.0.0.1 -p 8883 --cafile /etc/ca.crt --insecure -i tls-$i -t none; done`)
	upgrade := func() {
		s.awaitInstalledProgram()
		s.await("turnout session list | grep -c tls- | grep -x 6")
		pid := s.readProperty("MainPID")
		s.run("kill -USR2 " + pid)
		s.await("systemctl show --value -p MainPID turnout | grep -vx " + pid)
	}
	upgrade()
	s.run("systemctl kill --kill-who=main --signal=KILL turnout")
	s.await("systemctl show -p NRestarts turnout | grep =1")
	upgrade()
	s.run("systemctl stop turnout")
	says(t, s.readProperty("Result"), "success")
}

// TestPackageReportsACrash has the old process die during the hand-over. Later, a drained successor stays stopped.
func TestPackageReportsACrash(t *testing.T) {
	t.Parallel()
	s := &installation{machine: bootMachine(t)}
	s.install("1")
	s.awaitInstalledProgram()
	const killsOld = `printf '#!/bin/sh\ntest $1 = config && exit\ntest $PPID = 1 || kill -KILL $PPID\nexit 1\n'`
	says(t, s.install("2", killsOld+" >usr/bin/turnout"), "the service stopped during the hand-over")
	s.run("systemctl stop turnout")
	s.install("3")
	s.run("systemctl start turnout")
	s.awaitInstalledProgram()
	s.run("turnout gateway upgrade gw-1")
	s.awaitInstalledProgram()
	s.run("turnout gateway drain gw-1")
	s.await("systemctl is-active turnout | grep -x inactive")
}
