//go:build integration && linux

package upgrade

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// severalBatches is a number of sessions.
const severalBatches = 140

func TestUnfitSuccessorChangesNothing(t *testing.T) {
	t.Parallel()
	g := newGateway(t).start(severalBatches)
	defer g.watchReadiness()()
	const mqtt = `{name: mqtt, address: "127.0.0.1:0"}`
	for reason, spoil := range map[string]func(){
		"no such file":      func() { g.installProgram("missing") },
		"exec format error": func() { g.installProgram("config") },
		// An older release does not know the flag.
		"cannot take over":                            func() { g.installScript(fmt.Sprintf("exec %q serve --unknown-flag", turnout)) },
		"exited with status 0":                        func() { g.installScript("true") },
		"ended by SIGKILL":                            func() { g.installScript("kill -KILL $$") },
		"file descriptors":                            func() { g.installScript(fmt.Sprintf(`ulimit -n 300; exec %q "$@"`, turnout)) },
		"unknown key.*listners|listners.*unknown key": func() { g.writeFile("config", "listners: []") },
		"data_dir: a change":                          func() { g.writeFile("config", "data_dir: other") },
		"level 99 is in force":                        func() { g.installFault("raise check 1") },
		"first certificate needs a restart": func() {
			g.writeFile("config", strings.Replace(anyPorts, "peer: {", "peer: {auto_tls: true, ", 1)+"listeners: ["+mqtt+"]")
		},
		"address already in use": func() {
			g.configureListeners(mqtt + `, {name: b, address: "[::ffff:127.0.0.1]:` + portOf(g.broker.Address()) + `"}`)
		},
		"gone.pem": func() {
			g.configureListeners(`{name: tls, address: "127.0.0.1:0", tls: {cert_file: gone.pem, key_file: gone.pem}}`)
		},
	} {
		spoil()
		if _, err := g.runCommand("gateway", "upgrade", "gw", "--dry-run"); !regexp.MustCompile(reason).MatchString(fmt.Sprint(err)) {
			t.Errorf("dry run: %v, want %s", err, reason)
		}
		g.beginUpgrade()
		g.awaitOutcome("failed.*(" + reason + ").* lost=0")
		g.awaitProcesses(1)
		g.checkService(0)
		g.installProgram(turnout)
		g.configureListeners(mqtt)
	}
	if strings.Contains(g.readLog(), "phase=release") {
		t.Error("the gateway stopped Raft for an unfit successor")
	}
	g.upgradeWell()
	g.checkService(0)
}

func portOf(address string) string { return address[strings.LastIndex(address, ":")+1:] }

func TestCrashCostsOnlyMovedSessions(t *testing.T) {
	t.Parallel()
	g := newGateway(t).start(2 * severalBatches)
	lost := 0
	for i, at := range []string{"check 1", "load 1", "serve 1", "batch 1", "go 1", "batch 2", "commit 1"} {
		g.installFault("crash " + at)
		g.beginUpgrade()
		now := readField(g.awaitOutcome("failed.*the new process exited"), "lost")
		if lost += now; (now > 0) != (i >= 4) || (lost == len(g.devices)) != (at == "commit 1") {
			t.Errorf("a crash before %s cost %d sessions", at, now)
		}
		g.checkService(lost)
	}
	g.checkWrites()
	g.upgradeWell()
	g.checkService(lost)
}

func TestHangingSuccessorIsKilled(t *testing.T) {
	t.Parallel()
	g := newGateway(t).start(severalBatches, "TURNOUT_UPGRADE__TIMEOUT=2s")
	for _, at := range []string{"check 1", "serve 1", "batch 1"} {
		g.installFault("hang " + at)
		g.beginUpgrade()
		g.awaitOutcome("failed.*no progress for 2s.* lost=0")
		g.awaitProcesses(1)
		g.checkService(0)
	}
	g.checkWrites()
}

func TestDescriptorsRunOutMidway(t *testing.T) {
	t.Parallel()
	g := newGateway(t).start(severalBatches)
	g.installFault("starve batch 1")
	g.beginUpgrade()
	g.awaitOutcome("failed.*too few file descriptors.* lost=0")
	g.checkService(0)

	g.installFault("starve batch 2")
	g.beginUpgrade()
	kept := readField(g.awaitOutcome("succeeded.* kept=[1-9].* not_kept=[1-9]"), "kept")
	check(g.first.Wait())
	if n := g.countWorking(); n != kept {
		t.Errorf("%d devices work, and %d were kept", n, kept)
	}
}

func (g *gateway) holdUpgrade(at string) {
	g.installFault("hold " + at)
	g.beginUpgrade()
	g.awaitLog("relay holds")
}

func TestOldProcessServesWithoutItsData(t *testing.T) {
	t.Parallel()
	g := newGateway(t)
	g.first.Args = append(g.first.Args, "--auto-tls")
	defer g.start(3).watchReadiness()()
	g.holdUpgrade("load 1")
	g.checkService(0)
	g.awaitCommand("status")
	g.awaitCommand("session", "list")
	for _, args := range [][]string{{"gateway", "invite"}, {"snapshot", "save", g.dir + "/backup"}} {
		if _, err := g.runCommand(args...); !strings.Contains(fmt.Sprint(err), "503 no_leader") {
			t.Errorf("%s: %v", args, err)
		}
	}
	if _, err := g.runCommand("gateway", "upgrade", "gw"); !strings.Contains(fmt.Sprint(err), "already running") {
		t.Errorf("second upgrade: %v", err)
	}
	g.writeFile("continue", "")
	g.awaitOutcome("succeeded.* kept=4 ")
	g.checkService(0)
}

func TestStopDuringUpgrade(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"signal", "group", "drain"} {
		for at, outcome := range map[string]string{"load 1": "failed.*stopping", "batch 2": "succeeded"} {
			t.Run(how+" before "+at, func(t *testing.T) {
				t.Parallel()
				g := newGateway(t).start(severalBatches)
				g.holdUpgrade(at)
				switch how {
				case "drain":
					g.awaitCommand("gateway", "drain", "gw", "--yes")
				case "group": // as systemd does
					check(unix.Kill(readField(g.awaitLog("upgrade phase.*")[0], "pid"), unix.SIGTERM))
					fallthrough
				default:
					check(unix.Kill(g.pid, unix.SIGTERM))
				}
				if g.awaitLog("msg=stopping"); outcome == "succeeded" {
					g.writeFile("continue", "")
				}
				g.awaitOutcome(outcome)
				g.checkDrained()
			})
		}
	}
}

func TestOldProcessCrashes(t *testing.T) {
	t.Parallel()
	crashAt := func(at string) *gateway {
		g := newGateway(t).start(severalBatches)
		g.holdUpgrade(at)
		check(g.first.Process.Kill())
		_ = g.first.Wait()
		g.writeFile("continue", "")
		return g
	}
	crashAt("load 1").awaitProcesses(0)

	g := crashAt("batch 2")
	lost := readField(g.awaitLog("the old process died.*lost=.*")[0], "lost")
	if lost == severalBatches {
		t.Error("the first batch was lost too")
	}
	g.checkService(lost)
	g.checkWrites()
}
