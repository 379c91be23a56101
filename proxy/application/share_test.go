package application

import (
	"context"
	"fmt"
	"hash/crc32"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// runShare carries a filter between east, west and north, which all have the retained values.
func runShare(t *testing.T, filter string, test func(t *testing.T, w *world, sh *Share, north *broker)) {
	runWorld(t, func(t *testing.T, w *world) {
		north := w.addBroker("north", behaviour{})
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		w.Write(&fsm.PutSharedTopic{Filter: filter})
		sh := w.gateways[0].OpenShare(w.Topology().SharedTopic(filter), ShareOptions{
			Dial: func(ctx context.Context, c *fsm.Cluster, n fsm.Node, _ string) (net.Conn, mqtt.Connect, error) {
				conn, err := w.dialBroker(ctx, c, n, nil)
				return conn, mqtt.Connect{}, err
			},
			RouteToDevice: func(ctx context.Context, topic string, retain bool) ([]fsm.Leg, func(), error) {
				return w.Route(ctx, topic, retain, []fsm.ClusterName{fsm.AllClusters})
			},
			CountDrops: w.countDrops,
		})
		defer sh.Close()
		pass(4 * time.Second)
		for _, b := range []*broker{w.east, w.west, north} {
			b.mu.Lock()
			b.links = b.links[:1] // the leg, without the listings
			b.mu.Unlock()
		}
		test(t, w, sh, north)
	})
}

func findMember(sh *Share, name string) MemberStatus {
	members := sh.Status().Members
	return members[slices.IndexFunc(members, func(m MemberStatus) bool { return m.Name == name+"/"+name })]
}

func TestOriginIsAcknowledgedAfterAllMembers(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, w *world, _ *Share, north *broker) {
		w.east.link().publish(7, "groups/hall", "on")
		w.west.link().acknowledge(w.west.link().expectMessage("on").ID)
		last := north.link().expectMessage("on")
		w.east.link().expectSilence()
		north.link().acknowledge(last.ID)
		w.east.link().expectAck(mqtt.PUBACK, 7, 0)
	})
}

func TestDeviceTopicCrossesOnlyToItsDevice(t *testing.T) {
	runShare(t, "devices/+/inbox", func(t *testing.T, w *world, _ *Share, north *broker) {
		w.east.link().publish(1, "devices/e/inbox", "local")
		w.east.link().expectAck(mqtt.PUBACK, 1, 0)
		w.east.link().publish(2, "devices/w/inbox", "direct")
		w.west.link().acknowledge(w.west.link().expectMessage("direct").ID)
		w.east.link().expectAck(mqtt.PUBACK, 2, 0)
		north.link().expectSilence()
		for i, key := range []string{"unknown", "uncertain"} {
			w.east.link().publish(uint16(3+i), "devices/"+key+"/inbox", key)
			pass(time.Second)
			w.west.link().acknowledge(w.west.link().expectMessage(key).ID)
			north.link().acknowledge(north.link().expectMessage(key).ID)
			w.east.link().expectAck(mqtt.PUBACK, uint16(3+i), 0)
		}
	})
}

// carryToEast leaves a device with a waiting session at west, and returns its arrival at east.
func (w *world) carryToEast(key fsm.DeviceKey) fsm.SessionChange {
	return w.carryThrough(key, "west", "east")
}

func (w *world) carryThrough(key fsm.DeviceKey, clusters ...fsm.ClusterName) (arrival fsm.SessionChange) {
	for _, name := range clusters {
		c := w.Topology().Cluster(name)
		spec, at := c.Spec, fsm.Place{Cluster: c.ID, Node: c.Nodes[0].ID}
		spec.CarrySessions = true
		w.Write(&fsm.PutCluster{Name: name, Spec: spec})
		w.Assign(key, name)
		arrival = fsm.SessionChange{Owner: fsm.SessionOwner{Key: key, ClientID: string(key)}, At: at, Connect: true}
		w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{arrival}})
	}
	return arrival
}

// What only this gateway knows must not end the copies, because the next one would go on after a gap.
func TestOnlyTheTablesEndTheCopiesForAnOldSession(t *testing.T) {
	runShare(t, "devices/+/inbox", func(t *testing.T, w *world, sh *Share, _ *broker) {
		arrival := w.carryToEast("e")
		wantEqual(t, "flushed", sh.Flush(t.Context(), []fsm.DeviceKey{"e"}), true)
		w.east.link().publish(1, "devices/e/inbox", "first")
		w.west.link().acknowledge(w.west.link().expectMessage("first").ID)
		w.east.link().expectAck(mqtt.PUBACK, 1, 0)
		w.east.link().send(&packet.Publish{Topic: []byte("devices/e/inbox"), Payload: []byte("at most once")})
		w.west.link().expectSilence()
		w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{{Owner: arrival.Owner, At: arrival.At, Crossed: true}}})
		w.east.link().publish(2, "devices/e/inbox", "second")
		w.east.link().expectAck(mqtt.PUBACK, 2, 0)
		w.west.link().expectSilence()
	})
}

// The device has just failed over from west to east, and may have subscribed there after the message.
func TestMessageAtTheNewBrokerSurvivesAnOutageOfTheOldOne(t *testing.T) {
	for _, returns := range []bool{true, false} {
		runShare(t, "devices/+/inbox", func(t *testing.T, w *world, sh *Share, _ *broker) {
			w.carryToEast("e")
			w.west.behave(behaviour{down: true})
			w.west.link().Close()
			pass(time.Millisecond)
			taker := w.east.link()
			taker.publish(1, "devices/e/inbox", "on")
			pass(time.Second)
			taker.expectSilence()
			w.west.behave(behaviour{down: !returns})
			if pass(9 * time.Second); returns {
				taker = w.west.listLinks()[1]
			}
			copied := taker.expectMessage("on")
			taker.acknowledge(copied.ID)
			w.east.listLinks()[0].expectAck(mqtt.PUBACK, 1, 0)
			wantEqual(t, "the operator is told", strings.Contains(findMember(sh, "west").Loss, "late or twice"), !returns)
			if pass(time.Second); !returns {
				taker.publish(2, "devices/e/inbox", "later") // it does not come again
				taker.expectAck(mqtt.PUBACK, 2, 0)

				app := w.listen("devices/+/inbox")
				w.east.link().publish(0, "devices/e/inbox", "on")
				app.expectMessage("on")
				w.east.link().send(&copied)
				app.expectSilence()
			}
		})
	}
}

// The device fetches its queue at west first, so a copy behind a gap would overtake the skipped one.
func TestOldSessionGetsNoCopyAfterASkippedOne(t *testing.T) {
	runShare(t, "devices/+/inbox", func(t *testing.T, w *world, sh *Share, _ *broker) {
		w.carryToEast("e")
		w.west.behave(behaviour{down: true})
		w.west.link().Close()
		pass(2 * time.Second)
		east := w.east.link()
		for i, payload := range []string{"first", "skipped", "third"} {
			east.publish(uint16(i+1), "devices/e/inbox", payload)
			if payload == "skipped" {
				pass(time.Second)
				continue
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			sh.Flush(ctx, []fsm.DeviceKey{"e"})
			cancel()
		}
		w.west.behave(behaviour{})
		pass(3 * time.Second)
		west := w.west.listLinks()[1]
		west.acknowledge(west.expectMessage("first").ID)
		pass(time.Second)
		west.expectSilence()
	})
}

// East has later messages for the device, which it fetches before those at north. Only the copy at west keeps the order.
func TestCopyForAnOldSessionOutlastsASecondMove(t *testing.T) {
	for _, returns := range []bool{true, false} {
		runShare(t, "devices/+/inbox", func(t *testing.T, w *world, sh *Share, north *broker) {
			w.carryToEast("e")
			w.west.behave(behaviour{down: true})
			w.west.link().Close()
			pass(time.Millisecond)
			w.east.link().publish(1, "devices/e/inbox", "on")
			pass(time.Second)
			w.carryThrough("e", "north")
			pass(time.Second)
			north.link().acknowledge(north.link().expectMessage("on").ID)
			w.west.behave(behaviour{down: !returns})
			if pass(8 * time.Second); returns {
				west := w.west.listLinks()[1]
				west.acknowledge(west.expectMessage("on").ID)
			}
			w.east.listLinks()[0].expectAck(mqtt.PUBACK, 1, 0)
			wantEqual(t, "the operator is told", strings.Contains(findMember(sh, "west").Loss, "late or twice"), !returns)
		})
	}
}

func TestDeadMemberHoldsUpOnlyItsOwnCarries(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, w *world, sh *Share, north *broker) {
		w.carryThrough("w", "west", "east")
		w.carryThrough("n", "north", "east")
		north.behave(behaviour{down: true})
		pass(2 * time.Second)
		flush := func(key fsm.DeviceKey) bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
			defer cancel()
			return sh.Flush(ctx, []fsm.DeviceKey{key})
		}
		w.east.link().publish(1, "groups/hall", "on")
		id := w.west.link().expectMessage("on").ID
		wantEqual(t, "before west has it", flush("w"), false)
		w.west.link().acknowledge(id)
		wantEqual(t, "from west", flush("w"), true)
		wantEqual(t, "from north", flush("n"), false)
	})
}

func TestFrozenMemberDoesNotFillTheWindow(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, w *world, sh *Share, north *broker) {
		north.behave(behaviour{frozen: true})
		const window = 32 // of EMQX
		for i := range uint16(window) {
			w.east.link().publish(i+1, "groups/hall", fmt.Sprint(i))
			w.west.link().acknowledge(w.west.link().expectMessage(fmt.Sprint(i)).ID)
		}
		pass(2 * time.Second)
		for i := range uint16(window - smallestWindow) {
			w.east.link().expectAck(mqtt.PUBACK, i+1, 0)
		}
		pass(time.Minute)
		wantEqual(t, "missed by north", findMember(sh, "north").Missed, window)
		wantEqual(t, "missed by west", findMember(sh, "west").Missed, 0)
		stored, _ := w.Topology().SharedTopic("groups/#").Member(findMember(sh, "north").Leg)
		wantEqual(t, "count for the next gateway", stored.Missed, window)
	})
}

// The next gateway would get an older message again without the newer one, and all members would end on it.
func TestOriginIsAcknowledgedInOrderDuringAnOutage(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, w *world, _ *Share, north *broker) {
		east, west := w.east.link(), w.west.link()
		north.behave(behaviour{down: true})
		pass(3 * time.Second)
		const last = 2 * smallestWindow
		for id := uint16(1); id <= last; id++ {
			if id == last {
				pass(8 * time.Second) // it does not wait for north at all
			}
			east.publish(id, "groups/hall", fmt.Sprint(id))
			west.acknowledge(west.expectMessage(fmt.Sprint(id)).ID)
			pass(30 * time.Millisecond)
		}
		for id := range uint16(last) {
			east.expectAck(mqtt.PUBACK, id+1, 0)
		}
	})
}

func TestNextGatewayCountsTheMessagesThatAFailedOneHeld(t *testing.T) {
	for _, fails := range []bool{true, false} {
		runShare(t, "groups/#", func(t *testing.T, w *world, sh *Share, north *broker) {
			const held = 5
			for i := range uint16(held + smallestWindow - 1) {
				w.east.link().publish(i+1, "groups/hall", fmt.Sprint(i))
				w.west.link().acknowledge(w.west.link().expectMessage(fmt.Sprint(i)).ID)
			}
			pass(2 * time.Second)
			for i := range uint16(held) {
				w.east.link().expectAck(mqtt.PUBACK, i+1, 0)
			}
			w.east.link().expectSilence()
			want := uint64(held)
			if !fails { // before north has answered
				for i := range held + smallestWindow - 1 {
					north.link().acknowledge(north.link().expectMessage(fmt.Sprint(i)).ID)
				}
				pass(2 * time.Second)
				want = 0
			}
			sh.end(endTakenOver) // it writes nothing more
			sh.Close()
			next := w.gateways[1].OpenShare(w.Topology().SharedTopic("groups/#"), sh.opts)
			defer next.Close()
			wantEqual(t, "missed by north", findMember(next, "north").Missed, want)
			wantEqual(t, "the operator is told", strings.Contains(findMember(next, "north").Loss, "previous gateway"), fails)
			wantEqual(t, "missed by west", findMember(next, "west").Missed, 0)
		})
	}
}

// A gateway that has just restarted can take a topic before its tables have the last note of the previous one.
func TestLateNoteOfALossIsKept(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, w *world, sh *Share, _ *broker) {
		before := w.Topology().SharedTopic("groups/#")
		lost := findMember(sh, "north").ShareMember
		lost.Missed, lost.LossMillis, lost.Loss = 58, time.Now().UnixMilli(), "missed a message"
		w.Write(&fsm.NoteSharedTopic{ID: before.ID, Members: []fsm.ShareMember{lost}})
		w.Write(&fsm.NoteSharedTopic{ID: before.ID, Members: before.Members})
		pass(2 * time.Second)
		wantEqual(t, "north", findMember(sh, "north").ShareMember, lost)
	})
}

func TestTopicStaysWhileItHoldsCopies(t *testing.T) {
	for _, answers := range []bool{true, false} {
		runShare(t, "groups/#", func(t *testing.T, w *world, sh *Share, north *broker) {
			wantEqual(t, "it stays without copies", sh.MustStay(), false)
			for i := range uint16(smallestWindow) {
				w.east.link().publish(i+1, "groups/hall", "on")
				w.west.link().acknowledge(w.west.link().expectMessage("on").ID)
			}
			pass(2 * time.Second)
			wantEqual(t, "it stays for north", sh.MustStay(), true)
			for range smallestWindow {
				if id := north.link().expectMessage("on").ID; answers {
					north.link().acknowledge(id)
				}
			}
			pass(2 * time.Second)
			wantEqual(t, "it still stays", sh.MustStay(), !answers)
			pass(10 * time.Second)
			wantEqual(t, "it stays for ever", sh.MustStay(), false)
		})
	}
}

func TestTablesKnowOfAHoldBeforeTheOriginIsAcknowledged(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, w *world, sh *Share, north *broker) {
		north.behave(behaviour{down: true})
		pass(2 * time.Second)
		for i := range uint16(smallestWindow) {
			w.east.link().publish(i+1, "groups/hall", fmt.Sprint(i))
			w.west.link().acknowledge(w.west.link().expectMessage(fmt.Sprint(i)).ID)
		}
		w.east.link().expect(mqtt.PUBACK)
		stored, _ := w.Topology().SharedTopic("groups/#").Member(findMember(sh, "north").Leg)
		wantEqual(t, "held", stored.Held, 1)
	})
}

func TestShortOutageAfterAFightLosesNothing(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, w *world, _ *Share, north *broker) {
		origin, listener := w.east.link(), north.link()
		for range 8 { // another gateway keeps taking the session
			w.west.behave(behaviour{down: true})
			w.west.behave(behaviour{})
			pass(2 * time.Second)
		}
		w.west.behave(behaviour{down: true})
		pass(2 * time.Second)
		origin.publish(1, "groups/hall", "on")
		listener.acknowledge(listener.expectMessage("on").ID)
		before := len(w.west.listLinks())
		w.west.behave(behaviour{})
		pass(2 * time.Second)
		w.west.listLinks()[before].expectMessage("on")
	})
}

func TestUnfinishedMessageStaysAtItsOrigin(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, w *world, sh *Share, _ *broker) {
		w.east.link().publish(1, "groups/hall", "on")
		w.west.link().expectMessage("on")
		sh.Close()
		w.east.link().expect(mqtt.DISCONNECT)
	})
}

// The links of a thawed gateway notice one by one that another gateway has taken their sessions.
func TestThawedGatewayRepeatsNoMessage(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, w *world, sh *Share, _ *broker) {
		w.east.link().publish(1, "groups/hall", "on")
		w.west.link().expectMessage("on")
		sh.mu.Lock()
		sh.ticked = sh.ticked.Add(-4 * time.Second)
		sh.mu.Unlock()
		pass(time.Second / 2)
		wantEqual(t, "it goes on while it has its links", sh.IsCurrent(sh.topic), true)
		w.west.link().Close()
		pass(5 * time.Second)
		wantEqual(t, "connections to west", len(w.west.listLinks()), 1)
	})
}

func TestThawedGatewayIsSlowToUseANewLink(t *testing.T) {
	for _, takenOver := range []bool{true, false} {
		runShare(t, "groups/#", func(t *testing.T, w *world, sh *Share, north *broker) {
			north.behave(behaviour{down: true})
			pass(time.Millisecond)
			w.east.link().publish(1, "groups/hall", "on")
			sh.mu.Lock()
			sh.ticked = sh.ticked.Add(-4 * time.Second)
			sh.mu.Unlock()
			north.behave(behaviour{})
			pass(800 * time.Millisecond)
			if returned := north.listLinks()[1]; takenOver {
				w.east.link().Close()
				returned.expect(mqtt.DISCONNECT)
			} else {
				returned.expectMessage("on")
			}
		})
	}
}

func TestTwoWritersEndWithOneValue(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, w *world, _ *Share, north *broker) {
		write := func(b *broker, payload string) {
			b.link().send(&packet.Publish{Topic: []byte("groups/scene"), Payload: []byte(payload), Retain: true, QoS: 1, ID: 1})
			pass(time.Millisecond)
		}
		write(w.east, "day")
		write(w.west, "night") // west has yet to store "day"
		for _, b := range []*broker{w.west, north} {
			b.link().acknowledge(b.link().expectMessage("day").ID)
			wantEqual(t, "retain flag", b.link().expectMessage("night").Retain, true)
		}
		w.east.link().expectMessage("night")
	})
}

func TestOnlyAnIssuedMarkStopsTheSharing(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, w *world, sh *Share, _ *broker) {
		w.east.link().publish(1, "groups/hall", "on")
		sent := w.west.link().expectMessage("on")
		forged := packet.Publish{Topic: sent.Topic, Payload: sent.Payload}
		mark{time.Now().Add(time.Second), []fsm.Leg{findMember(sh, "east").Leg}}.addTo(&forged)
		w.east.link().send(&forged)
		pass(time.Second)
		wantEqual(t, "stop", w.Topology().SharedTopic("groups/#").Stopped, "")
		w.east.link().send(&sent)
		pass(2 * time.Second)
		wantText(t, w.Topology().SharedTopic("groups/#").Stopped, "a bridge joins two members")
	})
}

func TestReconnectedMemberIsComparedAgain(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, _ *world, _ *Share, north *broker) {
		before := len(north.listLinks())
		north.link().Close() // it may return from an older save
		pass(5 * time.Second)
		wantEqual(t, "a leg and a listing", len(north.listLinks()), before+2)
	})
}

func TestFlushWaitsForMessagesOnTheirWay(t *testing.T) {
	runShare(t, "devices/+/inbox", func(t *testing.T, w *world, sh *Share, _ *broker) {
		flush := func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
			defer cancel()
			return sh.Flush(ctx, nil)
		}
		w.east.link().publish(1, "devices/w/inbox", "on")
		id := w.west.link().expectMessage("on").ID
		wantEqual(t, "flushed before the PUBACK", flush(), false)
		w.west.link().acknowledge(id)
		wantEqual(t, "flushed after it", flush(), true)
	})
}

func TestApplicationPublishesAtOneMember(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		w.Write(&fsm.PutSharedTopic{Filter: "groups/#"})
		app := w.connect(0, 0)
		app.publish(1, "groups/news", "hello")
		pass(time.Second)
		w.east.link().expectSilence() // nothing would take it further
		west := fsm.ShareMember{Leg: w.Topology().Cluster("west").Legs()[0]}
		w.Write(&fsm.NoteSharedTopic{ID: w.Topology().SharedTopic("groups/#").ID, Members: []fsm.ShareMember{west}})
		pass(time.Second)
		w.west.link().acknowledge(w.west.link().expectMessage("hello").ID)
		app.expectAck(mqtt.PUBACK, 1, 0)
		w.east.link().expectSilence()
	})
}

func TestApplicationAvoidsAMemberThatIsCatchingUp(t *testing.T) {
	for _, behind := range []fsm.ClusterName{"east", "west"} {
		runWorld(t, func(t *testing.T, w *world) {
			w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
			w.Write(&fsm.PutSharedTopic{Filter: "groups/#"})
			note := &fsm.NoteSharedTopic{ID: w.Topology().SharedTopic("groups/#").ID}
			for _, c := range w.Topology().Clusters {
				if note.Members = append(note.Members, fsm.ShareMember{Leg: c.Legs()[0]}); c.Name == behind {
					note.Members[len(note.Members)-1].AwayMicros = 1
				}
			}
			w.Write(note)
			w.connect(0, 0).publish(1, "groups/news", "hello")
			map[fsm.ClusterName]*broker{"east": w.west, "west": w.east}[behind].link().expectMessage("hello")
		})
	}
}

func TestLeftoversAreNoSourceOfValues(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, _ *world, sh *Share, _ *broker) {
		sh.mu.Lock()
		defer sh.mu.Unlock()
		oldest := sh.chooseSource()
		sh.members[oldest].Outdated, sh.members[oldest].undecided = true, map[string]bool{"groups/gone": true}
		wantEqual(t, "it is the source", sh.chooseSource() == oldest, false)
		wantText(t, sh.members[oldest].describeUndecided(), `"groups/gone"`)
		sh.noteValue(oldest, &packet.Publish{Topic: []byte("groups/gone")})
		wantEqual(t, "it is the source after the deletion", sh.chooseSource() == oldest, true)
	})
}

func TestPlanFill(t *testing.T) {
	const none, written, copied, copiedLater = 0, 1, 2, 3
	build := func(kind int, payload string) values {
		v := storedValue{Publish: packet.Publish{Topic: []byte("t"), Payload: []byte(payload)}}
		if kind >= copied {
			v.copied = time.Unix(int64(kind), 0)
		}
		if kind == none {
			return nil
		}
		return values{"t": v}
	}
	outdated, filled := fsm.ShareMember{Outdated: true}, member{ShareMember: fsm.ShareMember{Filled: true}}
	leftover := member{ShareMember: fsm.ShareMember{Filled: true, Outdated: true}}
	missed := func(topic string) member {
		return member{ShareMember: outdated, missedTopics: map[string]bool{topic: true}}
	}
	for _, c := range []struct {
		name       string
		member     member
		own, other int
		last       lastWrite
		want       string
	}{
		{"lacking", member{}, none, written, lastWrite{}, "gets other"},
		{"first share", member{ShareMember: outdated, fresh: true, founder: true}, written, written, lastWrite{}, "undecided"},
		{"new member", member{ShareMember: outdated, fresh: true}, written, written, lastWrite{}, "gets other"},
		{"only at a new member", member{ShareMember: outdated, fresh: true}, written, none, lastWrite{}, "gives own"},
		{"written after a restart", member{emptied: true}, written, written, lastWrite{queued: true}, "gives own"},
		{"back from an older save", member{}, written, copied, lastWrite{queued: true}, "gets other"},
		{"written here with QoS 0", member{}, written, copied, lastWrite{}, "gives own"},
		{"written there with QoS 0", member{}, copied, written, lastWrite{}, "gets other"},
		{"written at both", member{}, written, written, lastWrite{}, "undecided"},
		{"older copy", member{}, copied, copiedLater, lastWrite{}, "gets other"},
		{"newer copy", member{}, copiedLater, copied, lastWrite{}, "gives own"},
		{"missed", missed("t"), written, written, lastWrite{}, "gets other"},
		{"missed another", missed("u"), written, none, lastWrite{}, "gives own"},
		{"missed deletion", missed("t"), written, none, lastWrite{deletes: true}, "gets "},
		{"no proof of a deletion", member{ShareMember: outdated}, copied, none, lastWrite{}, "undecided"},
		{"left over at the last gateway", leftover, written, none, lastWrite{}, "undecided"},
		{"written beside a leftover", leftover, written, copied, lastWrite{}, "gives own"},
		{"perhaps deleted here", filled, none, copied, lastWrite{}, "undecided"},
		{"perhaps deleted there", filled, copied, none, lastWrite{}, "undecided"},
		{"not stored there", filled, copied, written, lastWrite{sum: crc32.ChecksumIEEE([]byte("own")), queued: true}, "gives own"},
		{"not deleted there", filled, none, written, lastWrite{deletes: true, queued: true}, "undecided"},
		{"lost in a crash", filled, none, copied, lastWrite{queued: true}, "gets other"},
		{"without MQTT 5", member{ShareMember: fsm.ShareMember{OnlyReceives: true}}, written, none, lastWrite{}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			seen := map[string]lastWrite{}
			if c.last != (lastWrite{}) {
				seen["t"] = c.last
			}
			plan := c.member.planFill(build(c.own, "own"), build(c.other, "other"), false, seen)
			got := strings.Repeat("undecided", len(plan.undecided))
			for _, p := range plan.toMember {
				got += "gets " + string(p.Payload)
			}
			for _, p := range plan.toOthers {
				got += "gives " + string(p.Payload)
			}
			wantEqual(t, "plan", got, c.want)
		})
	}
}

func TestValueThatACarryBringsBackIsNoLoop(t *testing.T) {
	for _, retain := range []bool{true, false} {
		runShare(t, "devices/+/inbox", func(t *testing.T, w *world, sh *Share, north *broker) {
			w.carryToEast("e")
			origin, target := north.link(), w.east.link()
			origin.send(&packet.Publish{Topic: []byte("devices/e/inbox"), Payload: []byte("on"), Retain: retain})
			copied := target.expectMessage("on")
			origin.send(&copied)
			pass(time.Millisecond)
			wantEqual(t, "stopped", sh.Status().Stop != "", !retain)
		})
	}
}

func TestCarriedValueDoesNotGoBack(t *testing.T) {
	runShare(t, "devices/+/note", func(t *testing.T, w *world, _ *Share, _ *broker) {
		copied := packet.Publish{Topic: []byte("devices/w/note"), Payload: []byte("old"), Retain: true}
		copied.MarkRetained()
		w.east.link().send(&copied)
		copied.Payload = []byte("new") // from a client that passes properties on
		w.east.link().send(&copied)
		w.west.link().expectMessage("new")
	})
}
