package peer

import (
	"errors"
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

// openResumable opens the data of a stopped gateway with new tables, as another process would.
func openResumable(t *testing.T, g *gateway, knows fsm.Features, inherited *Standing) *Resumable {
	t.Helper()
	o := g.opts
	o.Tables = fsm.NewKnowing(knows)
	r, err := NewResumable(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	if inherited != nil {
		r.Inherit(*inherited)
	}
	if err := r.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	return r
}

func suspendPeer(t *testing.T, r *Resumable) *Standing {
	t.Helper()
	s, err := r.Suspend()
	if err != nil {
		t.Fatal(err)
	}
	return &s
}

func TestSuccessorOnTrialLeavesAWayBack(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1)
	f.add()
	f.ready()
	g := f.all[0]
	levelIs(t, fsm.LatestFeatures, g)
	g.stop()
	write := func(r *Resumable, key string) (result fsm.Result) {
		eventually(t, "write", func() (err error) {
			result, err = r.Propose(t.Context(), block(key))
			return err
		})
		return result
	}
	old := openResumable(t, g, fsm.LatestFeatures, nil)
	write(old, "before")
	old.SetAlarm(AlarmWebhook, "on")

	next := openResumable(t, g, nextLevel, suspendPeer(t, old))
	if !old.Ready() || !next.Ready() || !next.MayPlace() {
		t.Errorf("ready: old %t, successor %t", old.Ready(), next.Ready())
	}
	if _, err := old.Propose(t.Context(), block("suspended")); !errors.Is(err, fsm.ErrNoLeader) {
		t.Errorf("write while suspended: %v", err)
	}
	written := write(next, "on trial")
	if level := next.current.Load().statusReply().Features; level != fsm.LatestFeatures {
		t.Errorf("the successor announces level %d", level)
	}
	next.Close()

	if err := old.Resume(t.Context()); err != nil {
		t.Fatal(err)
	}
	s := old.Status()
	if s.TableIndex < written.Index || !s.Ready || !slices.Contains(s.Alarms, Alarm{AlarmWebhook, "on"}) {
		t.Errorf("after Resume: %+v", s)
	}
	write(old, "resumed")

	next = openResumable(t, g, nextLevel, suspendPeer(t, old))
	next.EndTrial()
	g.tables = next.current.Load().tables
	levelIs(t, nextLevel, g)
}
