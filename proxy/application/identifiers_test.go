package application

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// fillWindow sends n messages, and returns the identifiers of those that reach the application.
func fillWindow(t *testing.T, link, app *peer, first, n int) map[uint16]bool {
	t.Helper()
	for i := range n {
		link.publish(uint16((first+i-1)%65535+1), "up", "m")
	}
	pass(0)
	ids, got := map[uint16]bool{}, len(app.got)
	for range got {
		ids[app.expectMessage("m").ID] = true
	}
	wantEqual(t, "different identifiers", len(ids), got)
	return ids
}

func TestFewLegsHaveThousandsOpen(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, version311)
		wantEqual(t, "Receive Maximum of the leg", w.east.link().connect.ReceiveMaximum, 3276)
		wantEqual(t, "open messages across the wrap", len(fillWindow(t, w.east.link(), app, 65000, 3300)), 3276)
	})
}

func TestUnacknowledgedMessageStopsNoOther(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, persistent) // at this feature level, a leg has 511 identifiers
		link := w.east.link()
		link.publish(1, "up", "stuck")
		stuck := app.expectMessage("stuck").ID
		for id := uint16(2); id < 1100; id++ {
			link.publish(id, "up", "m")
			app.acknowledge(app.expectMessage("m").ID)
			link.expectAck(mqtt.PUBACK, id, 0)
		}
		app.acknowledge(stuck)
		link.expectAck(mqtt.PUBACK, 1, 0)
	})
}

func TestNumberingChangesInAnUpgrade(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, persistent)
		old := fillWindow(t, w.west.link(), app, 1, 200)
		wantEqual(t, "open messages before the upgrade", len(old), 127)
		app.Close()
		pass(2 * time.Second)
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})

		app = w.connect(1, 0, persistent)
		for id := range fillWindow(t, w.west.link(), app, 1, 100) {
			wantEqual(t, "a resent message has its identifier", old[id], true)
		}
		pass(resumeRest + 2*time.Second)
		wide := fillWindow(t, w.east.link(), app, 1, 1000)
		wantEqual(t, "open messages after the upgrade", len(wide), 1000)
		for id := range old {
			app.acknowledge(id)
		}
		w.east.link().expectSilence()
		wantEqual(t, "PUBACKs for the resent messages", len(w.west.link().got), 100)

		app.Close()
		app = w.connect(0, 0, persistent)
		for id := range fillWindow(t, w.east.link(), app, 1, 1000) {
			wantEqual(t, "the next gateway has the new numbering", wide[id], true)
		}
	})
}

func TestRangesFollowTheNumberOfLegs(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		w.connect(0, 0, persistent)
		legs := 2
		for _, step := range []struct{ legs, slots int }{{4, 26}, {5, 9}, {13, 3}, {100, 1}, {3, 26}, {128, 1}} {
			for ; legs < step.legs; legs++ {
				w.addBroker(fmt.Sprint("b", legs), behaviour{})
			}
			for ; legs > step.legs; legs-- {
				w.Write(&fsm.RemoveCluster{Name: fsm.ClusterName(fmt.Sprint("b", legs-1))})
			}
			pass(30 * time.Second)
			record, owners := w.readRecord(), map[uint16]bool{}
			wantEqual(t, "legs", len(record.Legs), legs)
			for _, l := range record.Legs {
				for i := range l.MoreSlots + 1 {
					owners[l.Slot+i] = true
				}
			}
			wantEqual(t, fmt.Sprint("slots of ", legs, " legs"), len(owners), legs*step.slots)
		}
	})
}

// Legs leave at different times, so those that stay can be anywhere.
func TestThreeLegsAlwaysFindWideRanges(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		s, taken := &session{}, slotMap{}
		for len(s.legs) < 3 {
			r := idRange{moreSlots: []uint16{0, 2, 8, 25}[random.IntN(4)]}
			if r.slot = uint16(random.IntN(maxLegs - int(r.moreSlots))); !slices.Contains(taken[r.slot:r.slot+r.moreSlots+1], true) {
				taken.take(r)
				s.legs = append(s.legs, &leg{ids: r})
			}
		}
		start := []idRange{s.legs[0].ids, s.legs[1].ids, s.legs[2].ids}
		for range 10 {
			s.moveRanges(25)
		}
		taken = slotMap{}
		for _, l := range s.legs {
			taken.take(l.ids)
		}
		wantEqual(t, fmt.Sprint("slots after ", start), len(slices.DeleteFunc(taken[:], func(is bool) bool { return !is })), 3*26)
	}
}
