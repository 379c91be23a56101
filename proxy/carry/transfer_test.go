package carry

import (
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func forVersions(t *testing.T, qos byte, test func(*world)) {
	t.Parallel()
	for _, v := range []mqtt.Version{mqtt.V311, mqtt.V5} {
		t.Run(v.String(), func(t *testing.T) { test(newWorld(t, v, qos)) })
	}
}

func TestQueueComesFirst(t *testing.T) {
	for _, v := range []mqtt.Version{mqtt.V31, mqtt.V311, mqtt.V5} {
		w := newWorld(t, v, 1)
		device, east, west := w.beginMove()
		east.send(w.message(1, 1, "new"))
		marker := west.takeMarker()
		device.send(acked(mqtt.PUBACK, 1)) // left over from its last connection
		device.expectNothing()
		west.send(w.message(1, 1, "old"))
		west.returnMarker(marker)
		device.expect(w.message(1, 1, "old"))
		device.expectNothing() // the identifier is in use
		device.send(acked(mqtt.PUBACK, 1), w.message(0, 0, "up"))
		west.expect(acked(mqtt.PUBACK, 1))
		device.expect(w.message(1, 1, "new"))
		w.expectDeletion(west)
		w.expectOutcome("west", fsm.CarryDone)
		w.awaitPlainRelay()
		device.send(acked(mqtt.PUBACK, 1))
		east.expect(w.message(0, 0, "up"), acked(mqtt.PUBACK, 1))
		if n := w.carrier.Messages(); n != 1 {
			t.Errorf("%d messages counted", n)
		}
	}
}

func TestSubscriptionsComeBeforeTheSwitch(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	sub := fsm.Subscription{Filter: commands, Options: 0x1E, ID: 300}
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("west"), Subscribe: []fsm.Subscription{sub}}, nil)
	device, east := w.arrive("east", false)
	device.send(w.message(0, 0, "early"))
	w.resume("west").send(w.connack(true, 0))
	east.expect([]byte("\x82\x19\xff\xff\x03\x0b\xac\x02\x00\x10" + commands + "\x2e"))
	if w.tables.StoredSession(pump.Key, pump.Tenant).At != w.place("west") {
		t.Error("publishes switched before the SUBACK")
	}
	east.send(w.packet(0x90, []byte{0xFF, 0xFF}, 2))
	east.expect(w.message(0, 0, "early"))
	if subs, complete := w.tables.Subscriptions(pump); !complete || len(subs) != 1 || subs[0] != sub {
		t.Errorf("noted at the target: %v, %v", subs, complete)
	}
}

func TestOldBrokerGetsTheProxyHeader(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	w.tables.EditSpec(func(s *fsm.ClusterSpec) { s.ProxyProtocol = fsm.ProxyV2 })
	w.arrive("east", false)
	w.accept("west").expect(proxyHeader, mqtt.AppendReplay(nil, w.connect, 1))
}

func TestRetainedMessagesAreNotRepeated(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	device, east, west := w.beginMove()
	retained := w.message(2, 1, "config")
	retained[0] |= 1
	east.send(retained, acked(mqtt.PUBREL, 1))
	east.expect(acked(mqtt.PUBREC, 1), acked(mqtt.PUBCOMP, 1))
	device.send(mqtt.AppendSubscribe(nil, mqtt.V311, 1, []byte(commands), 2))
	east.grant(2)
	east.send(retained)
	w.finishDrain(west)
	device.expect(w.packet(0x90, []byte{0, 1}, 2), retained)
}

func TestLongMessages(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	device, east, west := w.beginMove()
	marker := west.takeMarker()
	older, newer := w.message(1, 1, strings.Repeat("o", 1<<20)), w.message(1, 1, strings.Repeat("n", 1<<20))
	device.expectNothing() // east cannot answer a PINGREQ while its write blocks
	go east.send(newer)
	west.send(older)
	device.expect(older)
	w.onLoop(func() {
		if held := w.upstream.Lower().(*layer).target.bytes; held > 2*maxQueuedBytes {
			t.Errorf("%d bytes wait in the gateway", held)
		}
	})
	device.send(older, acked(mqtt.PUBACK, 1))
	east.expect(older)
	west.expect(acked(mqtt.PUBACK, 1))
	west.returnMarker(marker)
	device.expect(newer)
}

func TestReceiveMaximumCoversBothBrokers(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.connect.Properties = append(w.connect.Properties, 0x21, 0, 1)
	device, east, west := w.beginMove()
	marker := west.takeMarker()
	west.send(w.message(1, 3, "older"), w.message(1, 1, "old"))
	west.returnMarker(marker)
	east.send(w.message(1, 2, "new"))
	device.expect(w.message(1, 3, "older"))
	device.expectNothing()
	device.send(acked(mqtt.PUBACK, 3))
	device.expect(w.message(1, 1, "old"))
	device.expectNothing()
	device.send(acked(mqtt.PUBACK, 1))
	device.expect(w.message(1, 2, "new"))
}

func TestQoS2InFlight(t *testing.T) {
	forVersions(t, 2, func(w *world) {
		device, east, west := w.beginMove()
		marker := west.takeMarker()
		device.send(acked(mqtt.PUBREL, 7)) // west has the message
		west.expect(acked(mqtt.PUBREL, 7))
		device.expectNothing()
		west.send(acked(mqtt.PUBCOMP, 7))
		device.expect(acked(mqtt.PUBCOMP, 7))
		device.send(w.message(2, 7, "up"), acked(mqtt.PUBREL, 7))
		east.expect(w.message(2, 7, "up"), acked(mqtt.PUBREL, 7))

		west.send(acked(mqtt.PUBREL, 1), w.message(2, 2, "old"))
		device.expect(acked(mqtt.PUBREL, 1), w.message(2, 2, "old"))
		device.send(acked(mqtt.PUBCOMP, 1), acked(mqtt.PUBREC, 2))
		west.expect(acked(mqtt.PUBCOMP, 1), acked(mqtt.PUBREC, 2))
		west.returnMarker(marker)
		east.send(w.message(2, 2, "new"))
		device.expectNothing()
		west.send(acked(mqtt.PUBREL, 2))
		device.expect(acked(mqtt.PUBREL, 2))
		device.send(acked(mqtt.PUBCOMP, 2))
		west.expect(acked(mqtt.PUBCOMP, 2))
		device.expect(w.message(2, 2, "new"))
	})
}

func TestQoS2IdentifiersAcrossReconnects(t *testing.T) {
	forVersions(t, 2, func(w *world) {
		w.shorten(&w.carrier.timing.lifetime)
		device, east := w.arrive("east", false)
		w.resume("west").close() // the device may hold any identifier for west
		east.grant(2)
		w.expectOutcome("west", fsm.CarryUnreachable)
		east.send(w.message(2, 1, "new"))
		device.expect(w.connack(true, 0), acked(mqtt.PUBREL, 1), w.message(2, 1, "new"))
		device.send(acked(mqtt.PUBCOMP, 1), acked(mqtt.PUBREC, 1))
		east.expect(acked(mqtt.PUBREC, 1))
		device.close() // now it holds 1 for east

		device, east = w.arrive("east", true)
		east.send(acked(mqtt.PUBREL, 1))
		west := w.resume("west")
		west.send(w.connack(true, 0), w.message(2, 1, "old"), w.message(2, 2, "older"))
		device.expect(w.connack(true, 0), acked(mqtt.PUBREL, 1), w.message(2, 1, "old"), w.message(2, 2, "older"))
	})
}

func TestTwoOldSessions(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil)
		device, north := w.arrive("north", false)
		west, east := w.resume("west"), w.resume("east")
		north.send(w.message(0, 0, "third"))
		east.send(w.connack(true, 0), w.message(0, 0, "second"))
		west.send(w.connack(true, 0), w.message(0, 0, "first"))
		north.grant(1)
		w.finishDrain(west)
		w.finishDrain(east)
		device.expect(w.connack(true, 0), w.message(0, 0, "first"), w.message(0, 0, "second"), w.message(0, 0, "third"))
		w.expectOutcome("west", fsm.CarryDone)
		w.expectOutcome("east", fsm.CarryDone)
	})
}

func TestMovesWhileTheDeviceSleeps(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	w.tables.Assign(pump.Key, "north")
	device, _ := w.arrive("west", true) // reverted
	device.expect(w.connack(true, 0))
	w.tables.Assign(pump.Key, "north")
	_, _, west := w.beginMove() // north would never answer
	w.finishDrain(west)
	w.expectOutcome("west", fsm.CarryDone)
}
