//go:build integration && linux

package deploy

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// threeHosts joins the network namespaces host1 to host3 (10.0.0.1 to 3) with the machine (10.0.0.9).
const threeHosts = `set -e
ip link add lan type bridge && ip address add 10.0.0.9/24 dev lan && ip link set lan up
for i in 1 2 3; do
	mkdir /home/host$i && touch /run/host$i && unshare --net=/run/host$i true
	ip link add port$i type veth peer name eth0 netns /run/host$i && ip link set port$i master lan up
	nsenter --net=/run/host$i sh -ec "ip link set lo up; ip address add 10.0.0.$i/24 dev eth0; ip link set eth0 up"
done
printf 'listener 1883\nallow_anonymous true\n' >/tmp/mosquitto.conf`

// onHost returns a script that runs one command on a host. The hosts share /tmp, which stands in for copying a file.
func onHost(host int, command string) string {
	return fmt.Sprintf("cd /tmp; exec nsenter --net=/run/host%d env -i PATH=/usr/bin HOME=/home/host%[1]d %s",
		host, command)
}

// await repeats a script until it succeeds.
func (m *machine) await(script string) {
	m.t.Helper()
	eventually(m.t, m.ctx, script, func() (bool, string) {
		out, err := m.try(script)
		return err == nil, out
	})
}

// serve starts a gateway and waits until it prints a text.
func (m *machine) serve(script, text string) (*harness.Process, string) {
	m.t.Helper()
	p, log := start(m.t, m.ctx, program(m.t, "nsenter"), m.inside("sh", "-c", script)...)
	eventually(m.t, m.ctx, script, func() (bool, string) { return strings.Contains(log.String(), text), log.String() })
	return p, log.String()
}

// documentedLines returns the first n lines of a page that match a pattern at their start, without comments.
func documentedLines(t *testing.T, page, pattern string, n int) []string {
	t.Helper()
	lines := regexp.MustCompile(`(?m)^(`+pattern+`)[^#\n]*`).FindAllString(read(t, page), n)
	if len(lines) != n {
		t.Fatalf("%s has %q, want %d commands", page, lines, n)
	}
	return lines
}

// TestOneCommand runs the README's commands as an ordinary user, while the package's service has the default ports.
func TestOneCommand(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.run("dpkg -i " + released(t, "*_"+runtime.GOARCH+".deb") + " && install -d -o nobody /home/reader")
	m.serve("exec runuser -u turnout -- turnout serve --config /etc/turnout/turnout.yaml --listen :1999", " serves ")
	m.start("mosquitto", "-p", "1883")
	m.await("mosquitto_pub -t up -n")

	lines := documentedLines(t, "README.md", "bin/turnout |mosquitto_pub ", 4)
	const asReader = "cd /usr; exec runuser -u nobody -- env -i PATH=/usr/bin HOME=/home/reader "
	_, log := m.serve(asReader+lines[0], "export TURNOUT_URL")
	m.run(lines[1] + " --retain")
	says(t, m.run("mosquitto_sub -p 1883 -t '#' -C 1 -W 60"), "hello")
	m.await(asReader + regexp.MustCompile(`TURNOUT_URL=\S+`).FindString(log) + " " + lines[2] + " | grep meter-1")
	m.run(lines[3] + " --retain")
	says(t, m.run("mosquitto_sub -p 1883 -t 'devices/#' -C 1 -W 60"), "blink")
	console := regexp.MustCompile(`console at (\S+)`).FindStringSubmatch(log)[1]
	const fetch = "python3 -c 'import sys, urllib.request as r; print(r.urlopen(sys.argv[1]).read())' "
	says(t, m.run(asReader+fetch+console), "<html")
}

// TestFiveCommands follows the example in the help of serve: a gateway with data grows to three voters, and then the
// CA is lost.
func TestFiveCommands(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.run("dpkg -i " + released(t, "*_"+runtime.GOARCH+".deb"))
	m.run(threeHosts)
	m.start("mosquitto", "-c", "/tmp/mosquitto.conf")
	m.await("mosquitto_pub -t up -n")
	gateways := map[int]*harness.Process{}
	serve := func(host int, command, text string) { gateways[host], _ = m.serve(onHost(host, command), text) }
	stop := func(host int) {
		if err := gateways[host].Stop(m.ctx); err != nil {
			t.Fatal(err)
		}
	}
	checkHosts := func(message string, hosts ...int) {
		for _, host := range hosts {
			m.await(onHost(host, "turnout device assign "+message+" default"))
			says(t, m.run(onHost(host, "turnout device list")), "early-meter")
			m.run(fmt.Sprintf("mosquitto_pub -h 10.0.0.%d -i meter -q 1 -r -t via/%[1]d -m %s", host, message))
			says(t, m.run(fmt.Sprintf("mosquitto_sub -t via/%d -C 1 -W 60", host)), message)
		}
	}

	serve(1, "turnout serve --broker 10.0.0.9", "console at")
	m.run(onHost(1, "turnout device assign early-meter default"))
	refusal, _ := m.try(onHost(1, "turnout gateway invite"))
	says(t, refusal, "--auto-tls")
	stop(1)

	_, example, _ := strings.Cut(m.run("turnout serve --help"), "# Three gateways")
	five := regexp.MustCompile(`turnout [^#\n]*`).FindAllString(example, 5)
	if len(five) != 5 {
		t.Fatalf("the help has %q, want five commands", five)
	}
	serve(1, five[0], "console at")
	m.run(onHost(1, five[1]))
	m.run(onHost(1, five[2]))
	serve(2, five[3], "console at")
	serve(3, five[4], "console at")
	for host := range gateways {
		m.await(onHost(host, "turnout gateway list | grep -c ' voter.* alive .* 10.0.0.[123]:7400' | grep -x 3"))
	}
	checkHosts("grown", 1, 2, 3)
	if keys := m.run("find /home/host? -name ca.key"); keys != "/home/host1/.local/state/turnout/tls/ca.key" {
		t.Errorf("the authority's key is in %q", keys)
	}

	stop(1)
	checkHosts("lost", 2, 3)
	removal := onHost(2, "turnout gateway remove $(cat /home/host1/.local/state/turnout/gateway-name)")
	m.await("(" + removal + "); " + onHost(2, "turnout gateway list | grep -c :7400 | grep -x 2"))
	stop(2)
	m.run("rm -r /home/host2/.local/state/turnout/tls")
	serve(2, "turnout serve --auto-tls --peer 10.0.0.2:7400", " serves ")
	m.run(onHost(2, "turnout gateway invite >invite-3"))
	stop(3)
	m.run("rm -r /home/host3/.local/state/turnout/tls")
	serve(3, five[4], "console at")
	checkHosts("replaced", 2, 3)
}
