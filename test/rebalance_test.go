package test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestRebalanceJob gives a node its share of the devices after maintenance: only as many as it needs are disconnected, once each, and they arrive there.
func TestRebalanceJob(t *testing.T) {
	t.Parallel()
	const number = 60
	w := newWorld(t, 2, nil)
	w.raised()
	west := w.addSite("west", 2, nil)
	mourner := w.mourner(west)
	first, second := west.cluster.Nodes()[0], west.cluster.Nodes()[1]
	drain := func(draining bool) {
		w.everywhereWritten("drain", func(c *client.Client) (client.WriteResult, error) {
			return c.PatchNode(w.ctx, "west", second.Name(), client.NodePatch{Draining: &draining}, client.WriteOptions{WaitAll: true})
		})
	}
	drain(true)
	live := w.pumps("west", number, number)
	w.eventually("all devices on one node", func() (bool, string) {
		bound := 0
		for _, r := range live {
			if d, err := w.operator().Device(w.ctx, r.id); err == nil && d.Binding != nil && d.Binding.Name == first.Name() {
				bound++
			}
		}
		return bound == number, fmt.Sprint(bound)
	})
	drain(false)
	res, err := w.operator().StartMove(w.ctx, client.MoveSpec{Kind: "rebalance", From: "west", Rate: 50}, client.WriteOptions{})
	if err != nil {
		t.Fatal(err)
	}
	p := w.moveEnds(res.Move.ID, "done").Progress
	if p.Moved < number/5 || p.Moved > number/2 || p.Live != p.Moved || p.Arrived != p.Moved {
		t.Errorf("%+v", p)
	}
	closed := 0
	for _, r := range live {
		ends := west.events(harness.EventDisconnect, r.id)
		closed += len(ends)
		if len(ends) > 1 {
			t.Errorf("%s was disconnected %d times", r.id, len(ends))
		}
	}
	w.eventually("them on the other node", func() (bool, string) {
		n := 0
		for _, id := range second.Connected() {
			for _, r := range live {
				if r.id == id {
					n++
				}
			}
		}
		return n == p.Moved && closed == p.Moved, fmt.Sprintf("%d connected there, %d disconnected, %d moved", n, closed, p.Moved)
	})
	if _, err := w.operator().ChangeMove(w.ctx, res.Move.ID, "revert", client.WriteOptions{}); err != nil {
		t.Fatal(err)
	}
	if back := w.moveEnds(res.Move.ID, "reverted").Progress; back.Reverted != p.Moved {
		t.Errorf("%+v", back)
	}
	w.eventually("them back on the first node", func() (bool, string) {
		there := first.Connected()
		return !slices.ContainsFunc(live, func(r *restless) bool { return !slices.Contains(there, r.id) }), fmt.Sprint(there)
	})
	if heard := mourner.heard(); len(heard) > 0 {
		t.Errorf("wills of %v", heard)
	}
}
