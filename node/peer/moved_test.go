package peer

import (
	"fmt"
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

// TestAllMoved starts all gateways again at other addresses: nobody is where the configuration says, so there is no leader to change it.
func TestAllMoved(t *testing.T) {
	t.Parallel()
	f := start(t, 3, 1)
	f.wholeRoster()
	mustWrite(t, f.all[0], "before")
	sum := sameTables(t, f.all...)
	old := map[fsm.GatewayID]string{}
	for _, g := range f.all {
		old[g.ID()] = g.Addr()
		g.stop()
	}
	var seeds []string
	for _, g := range f.all {
		g.opts.Config.Address, g.opts.Config.GossipAddress, g.opts.Config.Join = "127.0.0.1:0", "127.0.0.1:0", slices.Clone(seeds)
		g.open()
		seeds = append(seeds, g.GossipAddr())
	}
	f.ready()
	for _, g := range f.all {
		for _, by := range f.all {
			eventually(t, "new address everywhere", func() error {
				row, _ := by.tables.Topology().Gateway(g.ID())
				s, _ := by.place(g.ID())
				if row.PeerAddress != g.Addr() || s.Address != g.Addr() || g.Addr() == old[g.ID()] {
					return fmt.Errorf("%s has %s and %s for %s", by.opts.Name, row.PeerAddress, s.Address, g.Addr())
				}
				return nil
			})
		}
	}
	if v, n := voters(f.all[0]); v != 3 || n != 1 {
		t.Errorf("%d voters, %d others", v, n)
	}
	if now := sameTables(t, f.all...); now.Index <= sum.Index {
		t.Errorf("at index %d, was at %d", now.Index, sum.Index)
	}
	if _, ok := f.all[3].tables.Device("before"); !ok {
		t.Error("a record is lost")
	}
	mustWrite(t, f.all[3], "after")
}
