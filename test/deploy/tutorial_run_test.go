//go:build integration && linux

package deploy

import (
	"flag"
	"fmt"
	"io"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"
)

var readingTime = flag.Duration("reading-time", 200*time.Millisecond, "pause before each block of a tutorial")

// terminal is a shell on a pseudo-terminal of a machine. The first command that fails ends it.
type terminal struct {
	m        *machine
	keyboard io.Writer
	screen   output
}

const (
	blockDone = "--- block done ---"
	shellDone = "--- shell done ---"
	// shellLoop runs each file whose name is typed.
	shellLoop = `stty -echo cols 160 rows 50; trap 'echo "` + shellDone + `"' EXIT; set -e
while read -r block; do . "$block"; echo "` + blockDone + `"; done`
)

func (m *machine) openTerminal(user string) *terminal {
	m.t.Helper()
	term := &terminal{m: m}
	c := exec.CommandContext(m.ctx, "nsenter", m.inside("runuser", "-u", user, "--", "sh", "-c",
		`cd && exec env -i HOME="$HOME" PATH=/usr/local/bin:/usr/bin SHELL=/bin/bash script -qc "$0" /dev/null`,
		shellLoop)...)
	c.Stdout, c.Stderr, c.WaitDelay = &term.screen, &term.screen, time.Millisecond
	var err error
	if term.keyboard, err = c.StdinPipe(); err == nil {
		err = c.Start()
	}
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() {
		_, _ = c.Process.Kill(), c.Wait() // its children end with the machine
		m.t.Logf("a terminal of %s:\n%s", user, &term.screen)
	})
	return term
}

// enter runs a block, and waits until it has printed what the page shows and, unless it is endless, has ended.
func (term *terminal) enter(example manualExample) {
	m := term.m
	m.t.Helper()
	time.Sleep(*readingTime)
	writeText(m.t, m.path("/run/block.sh"), expectFailures(example.commands))
	before := len(term.screen.String())
	fmt.Fprintln(term.keyboard, "/run/block.sh")
	eventually(m.t, m.ctx, example.commands, func() (bool, string) {
		out := term.screen.String()[before:]
		if strings.Contains(out, shellDone) {
			m.t.Fatalf("%sfailed:\n%s", example.commands, out)
		}
		line := example.missingLine(out)
		ended := strings.Contains(out, blockDone) || endless.MatchString(example.commands)
		return line == "" && ended, fmt.Sprintf("want %q in\n%s", line, out)
	})
}

// interrupt presses Ctrl-C.
func (term *terminal) interrupt() {
	fmt.Fprint(term.keyboard, "\x03\x04")
	eventually(term.m.t, term.m.ctx, "Ctrl-C", func() (bool, string) {
		return strings.Contains(term.screen.String(), shellDone), term.screen.String()
	})
}

// TestFirstTutorials follows the first three tutorials as an ordinary user with the package and Debian's mosquitto.
func TestFirstTutorials(t *testing.T) {
	t.Parallel()
	m := bootMachine(t)
	m.run("useradd -m reader && systemctl start mosquitto && dpkg -i " + released(t, "*_"+runtime.GOARCH+".deb"))
	shell := m.openTerminal("reader")
	follow := func(page string) (servers []*terminal) {
		for _, example := range manualExamples(read(t, "docs/tutorials", page)) {
			switch {
			case strings.HasPrefix(example.commands, "sudo "):
				m.run("set -e\n" + strings.ReplaceAll(example.commands, "sudo ", ""))
			case endless.MatchString(example.commands):
				servers = append(servers, m.openTerminal("reader"))
				servers[len(servers)-1].enter(example)
			default:
				shell.enter(example)
				if example.shown == "" && strings.HasSuffix(example.commands, "&\n") { // the backend starts silently
					m.await(`turnout application list -o json | grep '"filter_count": 1'`)
				}
			}
		}
		return servers
	}
	follow("one-gateway.md")[0].interrupt()
	servers := follow("backend.md")
	for _, port := range []string{"1884", "1885", "21883"} {
		m.run("! mosquitto_pub -u backend -P wrong -t x -n -p " + port)
	}
	follow("move.md")
	says(t, shell.screen.String(), "meter-1 got sleep")
	m.await("turnout move show 1 | grep '1 carried, 0 waiting'")
	m.run("turnout device log meter-1 | grep 'connected *east'")
	servers[1].interrupt()
	servers[0].interrupt()
	m.await("! pgrep -u reader 'mosquitto|turnout'")
}

// TestProductionTutorial runs each block on the hosts that its first line names.
func TestProductionTutorial(t *testing.T) {
	t.Parallel()
	lan := newMachine(t)
	lan.run(`ip link add lan type bridge && ip address add 10.0.0.9/24 dev lan && ip link set lan up &&
		printf 'listener 1883\nallow_anonymous true\n' >/tmp/mosquitto.conf`)
	lan.start("mosquitto", "-c", "/tmp/mosquitto.conf")
	hosts := map[string]*terminal{}
	for i, name := range []string{"gw-1", "gw-2", "gw-3", "lb"} {
		m := bootMachine(t)
		lan.run(fmt.Sprintf("ip link add %s up master lan type veth peer name eth0 netns %d", name, m.pid))
		m.run(fmt.Sprintf("hostname %s && ip address add 10.0.0.%d/24 dev eth0 && ip link set eth0 up", name, i+1))
		if name != "lb" {
			m.run("dpkg -i " + released(t, "*_"+runtime.GOARCH+".deb"))
			m.await("turnout health --ready")
		}
		hosts[name] = m.openTerminal("root")
	}
	first := hosts["gw-1"].m
	setup := first.path("/root/setup")
	uncopied := map[string][]string{"gw-2": {setup}, "gw-3": {setup}, "lb": {setup + "/haproxy.cfg", setup + "/api.crt"}}
	for _, example := range manualExamples(read(t, "docs/tutorials/production.md")) {
		names, _, _ := strings.Cut(strings.TrimPrefix(example.commands, "# on "), "\n")
		for name := range strings.SplitSeq(names, " and ") {
			if hosts[name] == nil {
				t.Fatalf("no host is named in\n%s", example.commands)
			}
			for _, path := range uncopied[name] {
				must(t, lan.ctx, "cp", "-rp", path, hosts[name].m.path("/root"))
			}
			delete(uncopied, name)
			hosts[name].enter(example)
		}
	}
	const asOperator = " --ca-file /root/setup/api.crt --token-file /root/setup/ops.token"
	first.run("! systemctl is-active turnout && test -s /var/lib/turnout/tls/ca.key && systemctl start turnout")
	first.await("turnout device get stolen-meter --url https://10.0.0.1:8080" + asOperator)
	first.await("turnout device get meter-1 --url https://10.0.0.4:8080" + asOperator)
	first.run("! turnout device list --url https://10.0.0.4:8080 --ca-file /root/setup/api.crt")
	first.run("! mosquitto_pub -h 10.0.0.2 -i meter-1 -t readings -n")
}
