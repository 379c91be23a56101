package application

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func makeNote(id uint16, key, payload string) *packet.Publish {
	return &packet.Publish{Topic: []byte("devices/" + key + "/note"), Payload: []byte(payload), Retain: true, QoS: 1, ID: id}
}

// makeCarriedNote returns a value that has once crossed from east, as a carry writes it.
func makeCarriedNote(sh *Share) *packet.Publish {
	p := &packet.Publish{Topic: []byte("devices/w/note"), Payload: []byte("old"), Retain: true}
	mark{time.Now(), []fsm.Leg{findMember(sh, "east").Leg}}.addTo(p)
	p.MarkRetained()
	return p
}

// A deletion goes to all members, and so does a value for a device without a place.
func TestValueForOneMemberWaitsForAnEarlierOneForAll(t *testing.T) {
	for key, first := range map[string]string{"w": "", "newcomer": "old"} {
		runShare(t, "devices/+/note", func(t *testing.T, w *world, _ *Share, north *broker) {
			origin := w.east.link()
			north.behave(behaviour{down: true})
			w.west.behave(behaviour{down: true})
			pass(time.Millisecond)
			origin.send(makeNote(1, key, first))
			pass(2 * time.Second)
			w.Assign("newcomer", "west")
			origin.send(makeNote(2, key, "new"))
			pass(time.Second)
			w.west.behave(behaviour{})
			pass(3 * time.Second)
			west := w.west.listLinks()[1]
			id := west.expectMessage(first).ID
			west.expectSilence()
			west.acknowledge(id)
			pass(time.Second)
			west.expectMessage("new")
		})
	}
}

// An earlier deletion at the new broker would come before the carry copies the value there.
func TestDeletionFollowsItsDevice(t *testing.T) {
	for _, carries := range []bool{true, false} {
		runShare(t, "devices/+/note", func(t *testing.T, w *world, _ *Share, north *broker) {
			east := w.east.link()
			w.west.behave(behaviour{down: true})
			pass(time.Millisecond)
			north.link().send(makeNote(1, "w", ""))
			pass(2 * time.Second)
			east.expectSilence()
			if w.Assign("w", "east"); carries {
				w.carryToEast("w")
			}
			pass(time.Second)
			east.acknowledge(east.expectMessage("").ID)
			w.west.behave(behaviour{})
			pass(3 * time.Second)
			if west := w.west.listLinks()[1]; carries {
				west.expectSilence() // the device would get it from its old queue, after any newer value
			} else {
				wantEqual(t, "west deletes its value too", west.expectMessage("").Retain, true)
			}
			east.expectSilence()
		})
	}
}

func TestLateDeletionSparesANewerValueThatACarryBrings(t *testing.T) {
	runRefusals(t, func(t *testing.T, w *refusalWorld) {
		w.east.broker.behave(behaviour{down: true})
		pass(time.Millisecond)
		w.west.write("devices/w/note", "", 1)
		w.west.write("devices/w/note", "new", 1)
		pass(3 * time.Second)
		w.carryToEast("w")
		w.east.broker.behave(behaviour{})
		pass(time.Minute)
		w.east.locked(func() { wantEqual(t, "heard at east", w.east.heard, "") })
		w.north.locked(func() { wantEqual(t, "heard at north", w.north.heard, ";") })
	})
}

func TestValueThatACarryOverwritesComesAgain(t *testing.T) {
	for _, latest := range []string{"new", ""} {
		runShare(t, "devices/+/note", func(t *testing.T, w *world, sh *Share, _ *broker) {
			east := w.east.link()
			w.west.behave(behaviour{down: true})
			pass(time.Millisecond)
			east.send(makeNote(1, "w", latest))
			pass(time.Second)
			east.send(makeCarriedNote(sh))
			w.carryToEast("w")
			pass(time.Second)
			wantEqual(t, "retain flag", east.expectMessage(latest).Retain, true)
		})
	}
}

func TestMissedValueReplacesACarriedOne(t *testing.T) {
	const topic = "devices/w/note"
	for _, c := range []struct{ origin, latest string }{{"east", "new"}, {"east", ""}, {"north", "new"}, {"north", ""}} {
		runRefusals(t, func(t *testing.T, w *refusalWorld) {
			w.west.allow()
			w.west.broker.behave(behaviour{down: true})
			pass(time.Second)
			map[string]*valueStore{"east": w.east, "north": w.north}[c.origin].write(topic, c.latest, 1)
			pass(20 * time.Second)
			w.carryToEast("w")
			w.west.broker.behave(behaviour{})
			carried := makeCarriedNote(w.share)
			w.east.locked(func() { w.east.values[topic] = *carried })
			w.east.leg.send(carried)
			pass(maxRefusalPause)
			w.east.locked(func() { wantEqual(t, "value from "+c.origin, string(w.east.values[topic].Payload), c.latest) })
		})
	}
}

// The value crosses between the moments at which the carry reads west and writes at east.
func TestValueThatHasJustCrossedReplacesACarriedOne(t *testing.T) {
	const topic = "devices/w/note"
	for _, c := range []struct {
		latest, want string
		age          time.Duration
	}{{"new", "new", time.Second}, {"", "", time.Second}, {"new", "old", time.Minute}} {
		runRefusals(t, func(t *testing.T, w *refusalWorld) {
			w.west.allow()
			w.east.write(topic, c.latest, 1)
			pass(c.age)
			w.carryToEast("w")
			carried := makeCarriedNote(w.share)
			w.east.locked(func() { w.east.values[topic] = *carried })
			w.east.leg.send(carried)
			pass(maxRefusalPause)
			w.east.locked(func() { wantEqual(t, "value", string(w.east.values[topic].Payload), c.want) })
		})
	}
}

// The device may have subscribed at east after both values, and its session at west is out of reach.
func TestOnlyTheLatestValueIsRepeatedAtTheNewBroker(t *testing.T) {
	runRefusals(t, func(t *testing.T, w *refusalWorld) {
		w.carryToEast("e")
		w.west.broker.behave(behaviour{down: true})
		pass(time.Millisecond)
		w.east.write("devices/e/note", "old", 1)
		w.east.write("devices/e/note", "new", 1)
		pass(time.Minute)
		w.east.locked(func() { wantEqual(t, "heard", w.east.heard, "new;") })
		wantText(t, findMember(w.share, "west").Loss, "missed a message")
	})
}

func TestApplicationDoesNotEndWithACarriedValue(t *testing.T) {
	runShare(t, "devices/+/note", func(t *testing.T, w *world, sh *Share, _ *broker) {
		const topic = "devices/w/note"
		app := w.listen(topic)
		pass(5 * time.Second)
		publishAtWest := func(payload string) *packet.Publish {
			copied := &packet.Publish{Topic: []byte(topic), Payload: []byte(payload)}
			w.west.link().send(copied)
			app.expectMessage(payload)
			mark{time.Now(), []fsm.Leg{findMember(sh, "west").Leg}}.addTo(copied)
			return copied
		}
		copied, carried := publishAtWest("new"), &packet.Publish{Topic: []byte(topic), Payload: []byte("old")}
		carried.MarkRetained()
		w.east.link().send(carried)
		app.expectMessage("old")
		w.east.link().send(copied)
		app.expectMessage("new")

		pass(2 * clockMargin)
		w.east.link().send(publishAtWest("later"))
		app.expectSilence()
	})
}

func TestApplicationDoesNotEndWithTheValueOfAReturningBroker(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, w *world, sh *Share, _ *broker) {
		app := w.listen("groups/#")
		pass(5 * time.Second)
		old := &packet.Publish{Topic: []byte("groups/scene"), Payload: []byte("old"), Retain: true}
		latest := &packet.Publish{Topic: old.Topic, Payload: []byte("new")}
		fromWest := mark{time.Now(), []fsm.Leg{findMember(sh, "west").Leg}}
		w.east.link().Close()
		w.west.link().send(latest)
		app.expectMessage("new")
		pass(time.Second)
		for _, p := range []*packet.Publish{old, latest} {
			fromWest.addTo(p)
			w.east.link().send(p)
			app.expectMessage(string(p.Payload))
		}
	})
}

func TestMissedDeletionIsRepeatedWithoutItsFlag(t *testing.T) {
	runShare(t, "devices/+/note", func(t *testing.T, w *world, sh *Share, _ *broker) {
		w.carryToEast("e")
		w.west.behave(behaviour{down: true})
		pass(time.Millisecond)
		w.east.link().send(makeNote(1, "e", ""))
		go sh.Flush(t.Context(), []fsm.DeviceKey{"e"})
		wantEqual(t, "retain flag", w.east.link().expectMessage("").Retain, false)
	})
}

func TestTopicStaysUntilTheTablesKnowOfASkippedCopy(t *testing.T) {
	runShare(t, "devices/+/inbox", func(t *testing.T, w *world, sh *Share, _ *broker) {
		arrival := w.carryToEast("e")
		w.west.behave(behaviour{down: true})
		pass(2 * time.Second)
		sh.Flush(t.Context(), []fsm.DeviceKey{"e"})
		wantEqual(t, "stays before the copy", sh.MustStay(), false)
		w.east.link().publish(1, "devices/e/inbox", "skipped")
		w.east.link().expectAck(mqtt.PUBACK, 1, 0)
		wantEqual(t, "stays after it", sh.MustStay(), true)
		w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{{Owner: arrival.Owner, At: arrival.At, Crossed: true}}})
		wantEqual(t, "stays after the write", sh.MustStay(), false)
	})
}

func TestFormerSessionGetsTheValuesOfAllWriters(t *testing.T) {
	runRefusals(t, func(t *testing.T, w *refusalWorld) {
		w.west.allow()
		w.carryToEast("e")
		w.north.write("devices/e/note", "first", 1)
		w.east.write("devices/e/note", "second", 1)
		w.west.locked(func() { wantEqual(t, "heard", w.west.heard, "first;second;") })
	})
}

// The device may have subscribed at east after the message, and fetches later ones there before those at north.
func TestOldestSessionGetsACopyThatComesAfterASecondMove(t *testing.T) {
	for _, hasGap := range []bool{false, true} {
		runShare(t, "devices/+/inbox", func(t *testing.T, w *world, sh *Share, north *broker) {
			east, west := w.east.link(), w.west.link()
			if w.carryToEast("e"); hasGap {
				w.west.behave(behaviour{down: true})
				pass(2 * time.Second)
				sh.Flush(t.Context(), []fsm.DeviceKey{"e"})
				east.publish(1, "devices/e/inbox", "skipped")
				east.expectAck(mqtt.PUBACK, 1, 0)
				w.west.behave(behaviour{})
				pass(5 * time.Second)
				west = w.west.listLinks()[1]
			}
			w.carryThrough("e", "north")
			sh.Flush(t.Context(), []fsm.DeviceKey{"e"})
			east.publish(2, "devices/e/inbox", "on")
			if north.listLinks()[0].expectMessage("on"); hasGap {
				west.expectSilence()
			} else {
				west.expectMessage("on")
			}
		})
	}
}

func TestMessageAtTheFormerMemberGetsAHeadStart(t *testing.T) {
	runShare(t, "devices/+/inbox", func(t *testing.T, w *world, _ *Share, _ *broker) {
		app, east, west := w.connect(0, 0), w.east, w.west
		publishAt := func(b *broker, id uint16) (waited time.Duration) {
			began := time.Now()
			app.publish(id, "devices/w/inbox", "on")
			b.link().acknowledge(b.link().expectMessage("on").ID)
			app.expectAck(mqtt.PUBACK, id, 0)
			return time.Since(began) // on the simulated clock
		}
		wantEqual(t, "wait at one member", publishAt(west, 1)+publishAt(west, 2), 0)
		w.Assign("w", "east")
		wantEqual(t, "wait at the next", publishAt(east, 3), headStart)
		wantEqual(t, "wait after that", publishAt(east, 4), 0)
	})
}

func TestMissedMessagesAreRepeatedAsSoonAsTheDeviceHasSubscribed(t *testing.T) {
	runShare(t, "devices/+/inbox/#", func(t *testing.T, w *world, sh *Share, _ *broker) {
		east := w.east.link()
		w.carryThrough("w", "west")
		w.west.behave(behaviour{down: true})
		pass(time.Millisecond)
		east.publish(1, "devices/w/inbox/a", "first")
		east.publish(2, "devices/w/inbox/b", "second")
		pass(2 * time.Second)
		w.carryThrough("w", "east")
		began := time.Now()
		go sh.Flush(t.Context(), []fsm.DeviceKey{"w"})
		first, second := east.expectMessage("first").ID, east.expectMessage("second").ID
		wantEqual(t, "wait on the simulated clock", time.Since(began), 0)
		pass(time.Millisecond)
		east.publish(3, "devices/w/inbox/b", "overtakes")
		east.acknowledge(first)
		east.acknowledge(second)
		east.acknowledge(east.expectMessage("overtakes").ID)
		east.publish(4, "devices/w/inbox/b", "later")
		pass(3 * time.Second)
		go sh.Flush(t.Context(), []fsm.DeviceKey{"w"}) // the switch is retried
		for id := range uint16(4) {
			east.expectAck(mqtt.PUBACK, id+1, 0)
		}
		east.expectSilence()
	})
}

func TestFilterWithTheClientIDMayMatch(t *testing.T) {
	runShare(t, "devices/#", func(t *testing.T, w *world, sh *Share, _ *broker) {
		c := w.carryToEast("e")
		c.Owner.ClientID, c.Reset, c.Subscribe = "unit-7", true, []fsm.Subscription{{Filter: "devices/e/to/unit-7/note"}}
		w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{c}})
		wantEqual(t, "its own topic", sh.mayHear("e", "devices/e/to/unit-7/note"), true)
		wantEqual(t, "another topic", sh.mayHear("e", "devices/e/state"), false)
	})
}

func TestOnlyThePresentMemberRetainsACopy(t *testing.T) {
	runShare(t, "devices/+/note", func(t *testing.T, w *world, _ *Share, north *broker) {
		w.carryToEast("e")
		north.link().send(makeNote(1, "e", "on"))
		for b, want := range map[*broker]bool{w.east: true, w.west: false} {
			p := b.link().expectMessage("on")
			b.link().acknowledge(p.ID)
			wantEqual(t, "retain flag", p.Retain, want)
		}
		north.link().send(makeNote(2, "e", ""))
		wantEqual(t, "deleted at west", w.west.link().expectMessage("").Retain, true)
	})
}
