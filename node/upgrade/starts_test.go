//go:build integration && linux

package upgrade

import (
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestListenersFollowTheConfiguration(t *testing.T) {
	t.Parallel()
	g := newGateway(t)
	g.configureListeners(`{name: mqtt, address: "127.0.0.1:0"}, {name: old, address: "127.0.0.2:0"},
  {name: removed, address: "127.0.0.3:0"}`)
	g.start(3)
	port := portOf(g.findAddress("mqtt"))
	g.configureListeners(fmt.Sprintf(`{name: added, address: "127.0.0.4:0"}, {name: renamed, address: %q},
  {name: mqtt, address: ":%s"}`, g.findAddress("old"), port))
	g.installFault("crash batch 1")
	g.beginUpgrade()
	g.awaitOutcome("failed.* lost=0")
	g.checkService(0)

	g.upgradeWell()
	g.awaitProcesses(1)
	for _, address := range []string{g.awaitLog(` added=(\S+)`)[1], g.findAddress("old"), "127.0.0.5:" + port} {
		g.connectDevices(1, address)
	}
	g.checkService(0)
	if conn, err := net.Dial("tcp", g.findAddress("removed")); err == nil {
		conn.Close()
		t.Error("the removed listener still accepts")
	}
}

func TestUpgradeOfQuickStart(t *testing.T) {
	t.Parallel()
	g := newGateway(t)
	g.first.Args = []string{"turnout", "serve", "--broker", g.broker.Address(), "--listen", "127.0.0.1:0", "--data-dir", "data"}
	g.start(3, "PATH="+g.dir)
	defer g.watchReadiness()()
	banner := g.awaitLog(" serves .*")[0]
	for range 3 {
		if g.pid = g.upgradeWell(); g.awaitLog(" serves .*")[0] != banner {
			t.Errorf("the addresses are no longer%s", banner)
		}
	}
	g.checkService(0)
	g.checkWrites()
	g.awaitProcesses(1)
}

func TestInvitedGatewayWithoutLeader(t *testing.T) {
	t.Parallel()
	founder, g := startPair(t)
	defer g.watchReadiness()()
	founder.pid = founder.upgradeWell()
	g.pid = g.upgradeWell() // with a used invite
	g.checkWrites()

	check(unix.Kill(founder.pid, unix.SIGKILL))
	check(os.Remove(g.dir + "/invite"))
	g.installFault("crash serve 1")
	g.beginUpgrade()
	g.awaitOutcome("failed")
	g.upgradeWell()
	g.checkService(0)
}

func TestSystemdLearnsTheMainProcess(t *testing.T) {
	t.Parallel()
	systemd := must(net.ListenPacket("unixgram", "@turnout-test-"+newID()))
	defer systemd.Close()
	expect := func(parts ...string) {
		t.Helper()
		for _, want := range parts {
			b := make([]byte, 4096)
			check(systemd.SetDeadline(time.Now().Add(time.Minute)))
			if n, _, err := systemd.ReadFrom(b); !strings.Contains(string(b[:n]), want) {
				t.Fatalf("got %q, %v, want %q", b[:n], err, want)
			}
		}
	}
	g := newGateway(t)
	g.first.Args = append([]string{"sh", "-c", `SYSTEMD_EXEC_PID=$$ exec "$@"`, "sh"}, g.first.Args...) // as systemd does
	g.first.Path = "/bin/sh"
	g.start(1, "NOTIFY_SOCKET="+systemd.LocalAddr().String(), "SUPERVISOR_ENABLED=1")
	expect("READY=1\nSTATUS=serving")
	for range 2 {
		g.beginUpgrade()
		g.pid = readField(g.awaitLog("phase=commit.*")[0], "pid")
		expect(" running", fmt.Sprintf("MAINPID=%d\nSTATUS=upgrade ", g.pid), "BARRIER=1")
		g.awaitProcesses(1)
	}
	g.installProgram("missing")
	g.beginUpgrade()
	expect(" running", " failed: start the new program")
}

func TestInheritedNotifySocketKeepsThePID(t *testing.T) {
	t.Parallel()
	for _, variable := range []string{"SYSTEMD_EXEC_PID=1", "SUPERVISOR_ENABLED=1"} {
		t.Run(variable, func(t *testing.T) {
			t.Parallel()
			systemd := must(net.ListenPacket("unixgram", "@turnout-test-"+newID()))
			defer systemd.Close()
			g := newGateway(t).start(1, "NOTIFY_SOCKET="+systemd.LocalAddr().String(), variable)
			for range 2 {
				g.upgradeWell()
				g.awaitProcesses(2)
			}
			check(unix.Kill(g.first.Process.Pid, unix.SIGTERM))
			g.checkDrained()
		})
	}
}

func TestCommandOutlivesAPIAddress(t *testing.T) {
	t.Parallel()
	g := newGateway(t).start(1)
	g.checkWrites()
	g.writeFile("config", strings.Replace(anyPorts, "127.0.0.1", "127.0.0.2", 1)+
		`listeners: [{name: mqtt, address: "127.0.0.1:0"}]`)
	if out, err := g.runCommand("gateway", "upgrade", "gw"); err != nil || !strings.Contains(out, "connections kept: 1") {
		t.Errorf("%s, %v", out, err)
	}
}

func TestFirstProcessKeepsThePID(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"Ctrl-C", "PID 1", "crash", "kill"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			g, keep := newGateway(t), "true"
			if attr := g.first.SysProcAttr; end == "PID 1" {
				keep, attr.Cloneflags = "auto", syscall.CLONE_NEWPID
				if os.Geteuid() != 0 {
					attr.Cloneflags |= syscall.CLONE_NEWUSER
					attr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
					attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
				}
			}
			g.start(20, "TURNOUT_UPGRADE__KEEP_PID="+keep)
			var last int
			for range 3 {
				last = g.upgradeWell()
				g.awaitProcesses(2)
			}
			g.checkService(0)
			switch end {
			case "crash":
				check(unix.Kill(last, unix.SIGKILL))
				if g.awaitProcesses(0); g.first.Wait() == nil {
					t.Error("the supervisor sees status 0")
				}
			case "kill":
				check(g.first.Process.Kill())
				g.awaitProcesses(0)
			default:
				check(unix.Kill(-g.pid, unix.SIGINT))
				g.checkDrained()
			}
		})
	}
}
