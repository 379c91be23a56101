package application

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func (w *refusalWorld) beginOutage() {
	w.west.allow()
	w.west.broker.behave(behaviour{down: true})
	pass(20 * time.Second)
}

func (w *refusalWorld) changeGateway() {
	w.share.Close()
	w.share = w.gateways[1].OpenShare(w.Topology().SharedTopic("#"), w.share.opts)
	pass(time.Millisecond)
	w.east.leg, w.north.leg = w.east.broker.link(), w.north.broker.link()
	pass(20 * time.Second)
}

func (w *refusalWorld) endOutage() {
	w.west.broker.behave(behaviour{})
	pass(2 * maxRefusalPause)
}

func (w *refusalWorld) countWrites() int { return len(w.Topology().SharedTopic("#").Writes) }

func TestMissedValuesOutliveTheGateway(t *testing.T) {
	for _, topic := range []string{"devices/w/config", "groups/scene"} {
		for _, missed := range [][]string{{"night"}, {""}, {"", "night"}, {"night", ""}} {
			runRefusals(t, func(t *testing.T, w *refusalWorld) {
				w.west.write(topic, "day", 1)
				w.beginOutage()
				for _, payload := range missed {
					w.east.write(topic, payload, 1)
					w.changeGateway()
				}
				w.endOutage()
				w.west.locked(func() { wantEqual(t, "heard on "+topic, w.west.heard, missed[len(missed)-1]+";") })
				wantEqual(t, "warning", findMember(w.share, "west").Warning, "")
				wantEqual(t, "writes in the tables", w.countWrites(), 0)
			})
		}
	}
}

// A gateway can fail between a newer copy and its next note.
func TestOutdatedJournalDeletesNoNewerCopy(t *testing.T) {
	runRefusals(t, func(t *testing.T, w *refusalWorld) {
		newer := makeNote(1, "w", "new")
		w.beginOutage()
		w.east.write(string(newer.Topic), "", 1)
		mark{time.Now(), []fsm.Leg{findMember(w.share, "east").Leg}}.addTo(newer)
		w.west.locked(func() { w.west.values[string(newer.Topic)] = *newer })
		w.changeGateway()
		wantEqual(t, "writes in the tables", w.countWrites(), 1)
		w.endOutage()
		w.west.locked(func() { wantEqual(t, "heard", w.west.heard, "") })
	})
}

func TestJournalGrowsOnlyInAnOutage(t *testing.T) {
	runRefusals(t, func(t *testing.T, w *refusalWorld) {
		writeOften := func() {
			for i := range 3 {
				w.east.write("devices/e/level", fmt.Sprint(i), 1)
				pass(2 * time.Second)
			}
		}
		writeOften()
		wantEqual(t, "writes before", w.countWrites(), 0)
		w.beginOutage()
		writeOften()
		index := w.Topology().Index
		writeOften()
		wantEqual(t, "writes", w.countWrites(), 1)
		wantEqual(t, "last change of the tables", w.Topology().Index, index)
		w.endOutage()
		wantEqual(t, "writes after", w.countWrites(), 0)
	})
}

func TestNextGatewayReportsAFullJournal(t *testing.T) {
	for topics, isFull := range map[int]bool{60: false, 80: true} {
		runRefusals(t, func(t *testing.T, w *refusalWorld) {
			w.beginOutage()
			for i := range topics {
				w.east.write(fmt.Sprintf("groups/%060000d", i), "", 1)
			}
			w.changeGateway()
			wantEqual(t, "told", strings.Contains(findMember(w.share, "west").Loss, "publish them again"), isFull)
			wantEqual(t, "all are recorded", w.countWrites() == topics, !isFull)
		})
	}
}

func TestNextGatewayDoubtsWhatWasMissedWithoutAQuorum(t *testing.T) {
	for name, tc := range map[string]struct{ before, during error }{
		"with a quorum":          {},
		"lost before the outage": {before: fsm.ErrNoLeader, during: fsm.ErrNoLeader},
		"lost in the outage":     {during: fsm.ErrNoLeader},
	} {
		t.Run(name, func(t *testing.T) {
			runRefusals(t, func(t *testing.T, w *refusalWorld) {
				w.AddGateway(1)
				w.AddGateway(2)
				w.west.write("groups/scene", "day", 1)
				w.Refuse(tc.before)
				w.beginOutage()
				w.Refuse(tc.during)
				w.east.write("groups/scene", "", 1)
				pass(2 * time.Second)
				wantEqual(t, "unwritten", findMember(w.share, "west").Unwritten, tc.during != nil)
				w.changeGateway()
				w.Refuse(nil)
				w.endOutage()
				west := findMember(w.share, "west")
				wantEqual(t, "told", strings.Contains(west.Loss, "could not record"), tc.during != nil)
				wantEqual(t, "the value is named", strings.Contains(west.Warning, "groups/scene"), tc.during != nil)
				w.north.locked(func() { wantEqual(t, "heard at north", w.north.heard, "day;;") })
				wantEqual(t, "loss at north", findMember(w.share, "north").Loss, "")
			})
		})
	}
}

// Without the last note, the next gateway would report a loss.
func TestOutageWithoutValuesNeedsTheLastNote(t *testing.T) {
	runRefusals(t, func(t *testing.T, w *refusalWorld) {
		wantEqual(t, "before the outage", w.share.NeedsTables(), false)
		w.beginOutage()
		wantEqual(t, "in the outage", w.share.NeedsTables(), true)
	})
}

func TestMissedValueFollowsItsDevice(t *testing.T) {
	const topic = "devices/w/note"
	for _, origin := range []string{"east", "north"} {
		runRefusals(t, func(t *testing.T, w *refusalWorld) {
			w.carryThrough("w", "west")
			w.beginOutage()
			map[string]*valueStore{"east": w.east, "north": w.north}[origin].write(topic, "new", 1)
			w.changeGateway()
			from := w.share.findSession(topic).At
			arrival := w.carryThrough("w", "east")
			pass(time.Minute)
			w.east.locked(func() { wantEqual(t, "heard during the outage", w.east.heard, "new;") })
			w.endOutage()
			w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{{Owner: arrival.Owner, At: arrival.At, Left: from, Outcome: fsm.CarryDone}}})
			pass(time.Minute)
			w.east.locked(func() {
				wantEqual(t, "heard after the old queue", w.east.heard, "new;new;")
				wantEqual(t, "stored", string(w.east.values[topic].Payload), "new")
			})
			wantEqual(t, "writes in the tables", w.countWrites(), 0)
		})
	}
}

func TestNextGatewayKnowsThatAQueuedWillIsOlder(t *testing.T) {
	runRefusals(t, func(t *testing.T, w *refusalWorld) {
		w.beginOutage()
		w.east.write("devices/e/note", "online", 1)
		w.changeGateway()
		w.west.broker.behave(behaviour{queued: makeNote(1, "e", "offline")})
		pass(time.Minute)
		w.east.locked(func() { wantEqual(t, "stored", string(w.east.values["devices/e/note"].Payload), "online") })
		wantText(t, findMember(w.share, "west").Loss, "counts as newer")
	})
}

func TestMissedDeletionRemovesAValueFromBeforeTheGateway(t *testing.T) {
	for seen, want := range map[bool]string{false: "", true: "unseen"} {
		runRefusals(t, func(t *testing.T, w *refusalWorld) {
			const topic = "devices/w/note"
			if seen { // then another value must be newer
				w.west.write(topic, "seen", 1)
			}
			w.west.locked(func() { w.west.values[topic] = *makeNote(1, "w", "unseen") })
			w.beginOutage()
			w.east.write(topic, "", 1)
			w.changeGateway()
			w.endOutage()
			w.west.locked(func() { wantEqual(t, "stored", string(w.west.values[topic].Payload), want) })
		})
	}
}

// Each topic is a batch of its own, so all but the first wait without a route.
func TestCopiesBehindAStuckOneCountForItsMember(t *testing.T) {
	runShare(t, "#", func(t *testing.T, w *world, sh *Share, _ *broker) {
		const values = 2 * smallestWindow
		for id := range uint16(values) {
			w.east.link().send(makeNote(id+1, fmt.Sprint("w/", id), "new"))
		}
		pass(5 * time.Second)
		for id := range uint16(smallestWindow) { // or east could send nothing for north
			w.east.link().expectAck(mqtt.PUBACK, id+1, 0)
		}
		wantEqual(t, "held values are recorded", len(w.Topology().SharedTopic("#").Writes) >= smallestWindow, true)
		wantEqual(t, "needs the tables", sh.NeedsTables(), true)
		pass(20 * time.Second)
		wantEqual(t, "missed", findMember(sh, "west").Missed, values)
	})
}

func TestValueComesAgainAfterAnOlderQueue(t *testing.T) {
	runRefusals(t, func(t *testing.T, w *refusalWorld) {
		from := w.carryThrough("w", "west").At
		w.beginOutage()
		arrival := w.carryThrough("w", "east")
		w.north.write("devices/w/note", "new", 1)
		w.endOutage()
		w.east.locked(func() { wantEqual(t, "heard", w.east.heard, "new;") })
		w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{{Owner: arrival.Owner, Left: from, Outcome: fsm.CarryDone}}})
		pass(time.Minute)
		w.east.locked(func() { wantEqual(t, "heard after the carry", w.east.heard, "new;new;") })
	})
}

func TestExpiredSuccessorLeavesAWarning(t *testing.T) {
	runRefusals(t, func(t *testing.T, w *refusalWorld) {
		w.west.write("devices/w/note", "old", 1)
		w.beginOutage()
		w.east.write("devices/w/note", "new", 1)
		w.east.locked(func() { clear(w.east.values) })
		w.endOutage()
		wantText(t, findMember(w.share, "west").Warning, "devices/w/note")
	})
}

// West was back, and the last gateway failed between a write there and its next note.
func TestOutdatedJournalDeletesNoNewerWrite(t *testing.T) {
	runRefusals(t, func(t *testing.T, w *refusalWorld) {
		const topic = "devices/w/note"
		east, west := findMember(w.share, "east").Leg, findMember(w.share, "west").Leg
		w.west.allow()
		w.west.write(topic, "new", 1)
		w.share.Close()
		stored := w.Topology().SharedTopic("#")
		w.Write(&fsm.NoteSharedTopic{ID: stored.ID, Members: stored.Members, Writes: fsm.SharedWrites{{
			Topic: topic, Origin: east, Micros: 1, Deletes: true, Misses: []fsm.SharedMiss{{Leg: west, Wins: true}},
		}}})
		w.changeGateway()
		w.west.locked(func() { wantEqual(t, "stored", string(w.west.values[topic].Payload), "new") })
		wantText(t, findMember(w.share, "west").Warning, topic)
	})
}

// The gateway fails while it holds a deletion, so the member does not count as outdated.
func TestFillSpreadsNoValueWhoseDeletionIsDue(t *testing.T) {
	runRefusals(t, func(t *testing.T, w *refusalWorld) {
		w.west.write("groups/scene", "day", 1)
		w.beginOutage()
		w.east.write("groups/scene", "", 1)
		w.changeGateway()
		west := findMember(w.share, "west").Leg
		w.share.mu.Lock()
		w.share.members[w.share.findLeg(west)].noteFilled()
		w.share.mu.Unlock()
		w.endOutage()
		w.north.locked(func() { wantEqual(t, "heard at north", w.north.heard, "day;;") })
		w.west.locked(func() { wantEqual(t, "heard at west", w.west.heard, ";") })
	})
}
