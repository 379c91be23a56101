package main

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// reservePeerAddress returns an address whose port and next port belong to this test. Gossip listens on the next port.
func reservePeerAddress(t *testing.T) string {
	t.Helper()
	for {
		ports, err := harness.FreePorts(2)
		if err != nil {
			t.Fatal(err)
		}
		if ports[1] == ports[0]+1 {
			return fmt.Sprint("127.0.0.1:", ports[0])
		}
	}
}

func TestStopWaitsForTheQuorum(t *testing.T) {
	t.Parallel()
	start := func(limit, dir string, args ...string) *quickGateway {
		g := &quickGateway{t: t}
		g.server = startServeWith(t, []string{quorumWaitVariable + "=" + limit}, quickArgs(dir, args...)...)
		g.peer = g.next(t, g.stdout, ` peer=(\S+)`)[1]
		g.url = g.next(t, g.stdout, `console at (\S+)/ `)[1]
		return g
	}
	first := start("1h", t.TempDir(), "--auto-tls", "--name", "gw-1")
	invite := func(name string) []string {
		return []string{"--name", name, "--invite-file", writeFile(t, name, first.run("gateway", "invite"))}
	}
	dir2, args2, dir3, args3 := t.TempDir(), invite("gw-2"), t.TempDir(), invite("gw-3")
	// Other tests could get a port of the kernel's choice while the gateway is down.
	args3 = append(args3, "--peer", reservePeerAddress(t))
	second, third := start("1h", dir2, args2...), start("1h", dir3, args3...)
	await.Nil(t, "three voters", func() error {
		for _, g := range []*quickGateway{first, second, third} {
			if list := g.run("gateway", "list"); strings.Count(list, " voter") != 3 {
				return errors.New(list)
			}
		}
		return nil
	})

	third.stop() // the others are a quorum
	second.signals <- syscall.SIGTERM
	second.next(t, second.stderr, "waiting for another voter")
	eventually(t, nil, "", "device", "block", "d-1", "--url", first.url) // a write needs the quorum
	third = start("1h", dir3, args3...)
	second.wait(t)

	third.signals <- syscall.SIGTERM
	third.next(t, third.stderr, "waiting for another voter")
	first.stop() // all gateways stop, so none waits
	third.wait(t)
}

func TestWrongQuorumWaitIsRefused(t *testing.T) {
	wantRefusedStart(t, quorumWaitVariable, []string{quorumWaitVariable + "=600"}, t.TempDir())
}
