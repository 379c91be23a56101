//go:build chaos && linux

package chaos

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/schedule"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// mistake is one that breaks a promise.
type mistake struct {
	name string
	harness.Mistake
	faults []schedule.Kind // under which it shows
	want   []string        // beginnings of invariants, one of which has to be violated
}

var mistakes = []mistake{
	{
		"bindings are forgotten", harness.Mistake{Dir: "proxy/route", Function: "homes", Body: `
	pin, _ = intacthomes(c, dev)
	return pin, nil`},
		[]schedule.Kind{schedule.NodeAdded}, []string{"devices changed their node"},
	},
	{
		"records are not asked for the cluster", harness.Mistake{Dir: "proxy/route", Function: "Decide", Body: `
	other := *req
	other.Device.Cluster = 0
	return intactDecide(v, &other, health, limit)`},
		[]schedule.Kind{schedule.KillOne}, []string{"devices reached only clusters"},
	},
	{
		"bytes of a device are relayed twice", harness.Mistake{Dir: "proxy/relay", Receiver: "Session", Function: "carry", Body: `
	s.intactcarry(direction, chunk)
	if direction == 0 && len(chunk) > 0 && chunk[0]>>4 == 3 && s.bytes[0].Load()%7 == 0 {
		s.intactcarry(direction, chunk)
	}`},
		[]schedule.Kind{schedule.KillOne}, []string{"messages to brokers"},
	},
	{
		"bytes to a device are lost", harness.Mistake{Dir: "proxy/relay", Receiver: "Session", Function: "carry", Body: `
	if direction == 1 && len(chunk) > 0 && chunk[0]>>4 == 3 && s.bytes[1].Load()%7 == 0 {
		return
	}
	s.intactcarry(direction, chunk)`},
		[]schedule.Kind{schedule.KillOne}, []string{"messages to devices"},
	},
	{
		"gateways apply bindings differently", harness.Mistake{Dir: "fsm", Receiver: "Tables", Function: "applyBind", Body: `
	for bound := range map[bool]bool{false: false, true: true} {
		if bound {
			return t.intactapplyBind(index, c)
		}
		break
	}
	return Result{}`},
		[]schedule.Kind{schedule.KillOne}, []string{"tables of all gateways"},
	},
	{
		"conditions are not checked", harness.Mistake{Dir: "fsm", Function: "stale", Body: `
	return false`},
		[]schedule.Kind{schedule.KillOne}, []string{"histories of the admin API"},
	},
	{
		"strong reads do not ask the leader", harness.Mistake{Dir: "node/peer", Receiver: "Peer", Function: "Barrier", Body: `
	return p.tables.Index(), nil`},
		[]schedule.Kind{schedule.LeaderDeaf, schedule.SplitHalves, schedule.PauseOne}, []string{"histories of the admin API"},
	},
	{ // an index of 0 is waited for by nobody
		"acknowledged before a quorum has it", harness.Mistake{Dir: "node/peer", Receiver: "proposer", Function: "applyHere", Body: `
	f := c.Apply(entry, enqueueWait)
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		res, ok := f.Response().(fsm.Result)
		if err != nil || !ok {
			return fsm.Result{}, errNotProposed
		}
		return res, nil
	case <-time.After(100 * time.Millisecond):
		return fsm.Result{Version: f.Index()}, nil
	}`},
		[]schedule.Kind{schedule.LeaderDeaf, schedule.SplitHalves, schedule.Disconnect}, []string{"histories of the admin API", "no acknowledged admin write"},
	},
	{
		"new devices are kept out", harness.Mistake{Dir: "node/peer", Receiver: "Peer", Function: "MayPlace", Body: `
	return false`},
		[]schedule.Kind{schedule.KillOne}, []string{"devices are back", "no device is kept out"},
	},
	{
		"a standby needs a quorum", harness.Mistake{Dir: "node/internal/standby", Receiver: "Local", Function: "reachesCluster", Body: `
	return false`},
		[]schedule.Kind{schedule.SiteLost}, []string{"devices of a lost cluster"},
	},
	{
		"nobody returns from a standby", harness.Mistake{Dir: "proxy/route", Receiver: "View", Function: "BackFrom", Body: `
	return nil`},
		[]schedule.Kind{schedule.ClusterLost}, []string{"devices of a lost cluster"},
	},
}

// brokenFor is how long faults begin in a run of a broken build.
const brokenFor = 30 * time.Second

// TestBrokenBuilds runs builds with a mistake in them: the checker has to tell, by what brokers and devices wrote down.
func TestBrokenBuilds(t *testing.T) {
	dir := t.TempDir()
	host, around := hostBinary(t, dir), aroundImage(t)
	for i, m := range mistakes {
		t.Run(m.name, func(t *testing.T) {
			binary := filepath.Join(dir, fmt.Sprintf("turnout-%d", i))
			overlay, err := m.Overlay(filepath.Join("..", ".."), t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			build(t, ".", binary, "-overlay", overlay, "github.com/turnout-mqtt/turnout/cmd/turnout")
			o := schedule.Options{Seed: *seed + 1, Duration: brokenFor, Only: m.faults}
			report := run(t, o, options(o, gatewayImage(t, binary), around, host))
			if report == nil {
				return
			}
			t.Logf("\n%s", report.Table())
			for _, v := range report.Verdicts {
				if v.Count > 0 && slices.ContainsFunc(m.want, func(want string) bool { return strings.HasPrefix(v.Invariant, want) }) {
					t.Logf("noticed: %s", v.Violations[0].What)
					return
				}
			}
			t.Errorf("not noticed: none of %q is violated", m.want)
		})
	}
}
