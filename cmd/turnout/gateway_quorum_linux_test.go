package main

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/api/client"
)

// openTerminal returns a pseudo-terminal on which somebody has typed a line.
func openTerminal(t *testing.T, typed string) *os.File {
	keyboard, terminal := openPseudoTerminal(t)
	if _, err := fmt.Fprintln(keyboard, typed); err != nil {
		t.Fatal(err)
	}
	return terminal
}

// openPseudoTerminal returns the person's side of a pseudo-terminal, and the program's.
func openPseudoTerminal(t *testing.T) (keyboard, terminal *os.File) {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	must(err)
	must(unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	must(err)
	terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	must(err)
	t.Cleanup(func() { _, _ = terminal.Close(), keyboard.Close() })
	return keyboard, terminal
}

func TestDrainGuardsQuorum(t *testing.T) {
	for name, tc := range map[string]struct {
		third  client.Gateway
		silent []string
		warns  bool
	}{
		"all run":       {client.Gateway{Liveness: "alive"}, nil, false},
		"one failed":    {client.Gateway{Liveness: "failed"}, nil, true},
		"one drains":    {client.Gateway{Liveness: "alive", Draining: true}, nil, true},
		"one just died": {client.Gateway{Liveness: "alive"}, []string{"c"}, true},
	} {
		tc.third.ID, tc.third.Role = "c", "voter"
		startGateway := func() *gateway {
			return newGateway(t, map[string][]answer{
				"GET /v1/gateways": ok(client.GatewayList{Items: []client.Gateway{
					{ID: "a", Role: "voter", Liveness: "alive"}, {ID: "b", Role: "voter", Liveness: "alive"}, tc.third,
					{ID: "d", Role: "nonvoter", Liveness: "alive"},
				}}),
				"GET /v1/sessions:count":    ok(client.SessionCounts{Coverage: client.Coverage{Missing: tc.silent}}),
				"POST /v1/gateways/a/drain": ok(client.DrainResult{State: "draining"}),
			})
		}
		r := run(t, nil, "", "gateway", "drain", "a", "--url", startGateway().URL)
		if r.code != exitOK || r.stdout != "gateway a: draining\n" || strings.Contains(r.stderr, "quorum") != tc.warns {
			t.Errorf("%s, in a script: %+v", name, r)
		}
		for _, person := range []struct {
			typed        string
			sure, drains bool
		}{{"", false, !tc.warns}, {"n", false, !tc.warns}, {"y", false, true}, {"n", true, true}} {
			g, terminal := startGateway(), openTerminal(t, person.typed)
			a := &app{stdin: terminal, stdout: io.Discard, stderr: terminal}
			a.signals = func() (<-chan os.Signal, func()) { return nil, func() {} }
			code := a.main(t.Context(), []string{"gateway", "drain", "a", "--url", g.URL, fmt.Sprint("--yes=", person.sure)})
			g.Close()
			if drained := slices.Contains(g.asked, "POST /v1/gateways/a/drain"); drained != person.drains || drained != (code == exitOK) {
				t.Errorf("%s, %+v: drained=%t, exit code %d", name, person, drained, code)
			}
		}
	}
}
