package main

import (
	"context"
	"fmt"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// move moves all devices of west to east, and reverts that.
func (w *world) move(ctx context.Context) error {
	west, east := w.sites[0], w.sites[1]
	var meters []*unit
	for _, u := range w.units {
		if u.site == west {
			meters = append(meters, u)
		}
	}
	var id uint64
	start := func() error {
		return harness.Eventually(ctx, "the start of the move", func() (bool, string) { // the gateways may still be agreeing on what all of them support
			res, err := w.operator().StartMove(ctx, client.MoveSpec{From: "west", To: "east", Rate: 10}, client.WriteOptions{})
			if err != nil {
				return false, err.Error()
			}
			id = res.Move.ID
			return true, ""
		})
	}
	revert := func() error {
		fmt.Fprintln(w.out, "   the operator reverts the move")
		_, err := w.operator().ChangeMove(ctx, id, "revert", client.WriteOptions{})
		return err
	}
	for _, s := range []struct {
		begin func() error
		to    *site
		state string
	}{{start, east, "done"}, {revert, west, "reverted"}} {
		if err := w.follow(ctx, meters, s.to, s.begin); err != nil {
			return err
		}
		err := harness.Eventually(ctx, "the end of the move", func() (bool, string) {
			m, err := w.operator().Move(ctx, id)
			return err == nil && m.State == s.state, fmt.Sprintf("%s %s, %v", m.State, m.Reason, err)
		})
		if err != nil {
			return err
		}
		if err := w.exchangeMessages(ctx); err != nil {
			return err
		}
		if err := w.table(); err != nil {
			return err
		}
	}
	return nil
}

// follow has each device connect again when its connection ends. The brokers say that it was disconnected once and is in the other cluster then.
func (w *world) follow(ctx context.Context, meters []*unit, to *site, begin func() error) error {
	from, before := meters[0].site, map[*unit]int{}
	for _, u := range meters {
		before[u] = from.ends(u.id)
	}
	if err := begin(); err != nil {
		return err
	}
	// A move takes devices in any order, and waits for the first ones before it disconnects the rest.
	disconnected := make(chan *unit, len(meters))
	for _, u := range meters {
		go func() {
			select {
			case <-u.conn.Done():
				disconnected <- u
			case <-ctx.Done():
			}
		}()
	}
	for i := range meters {
		var u *unit
		select {
		case u = <-disconnected:
		case <-ctx.Done():
			return fmt.Errorf("%d devices are still connected to %s: %w", len(meters)-i, from.name, ctx.Err())
		}
		u.site = to
		if err := w.connect(ctx, u, w.via(i)); err != nil {
			return err
		}
		if _, err := u.where(); err != nil {
			return err
		}
	}
	for _, u := range meters {
		if n := from.ends(u.id) - before[u]; n != 1 {
			return fmt.Errorf("%s was disconnected %d times", u.id, n)
		}
	}
	fmt.Fprintf(w.out, "   %d devices were disconnected from %s once, and the brokers of %s have them\n", len(meters), from.name, to.name)
	return nil
}

// ends counts the connections of a device that the brokers of a cluster saw end.
func (s *site) ends(id string) (n int) {
	for _, b := range s.cluster.Nodes() {
		for _, r := range b.Records() {
			if r.ClientID == id && r.Event == harness.EventDisconnect {
				n++
			}
		}
	}
	return n
}
