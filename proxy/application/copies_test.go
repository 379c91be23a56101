package application

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// broadcast publishes a message for all brokers, and returns the copies that east and west got.
func broadcast(w *world, app *peer, retain bool) (east, west packet.Publish) {
	app.send(&packet.Publish{Topic: []byte("all"), Payload: []byte("m"), Retain: retain, Properties: []byte{0x01, 1}})
	return w.east.link().expectMessage("m"), w.west.link().expectMessage("m")
}

// countArrivals lets brokers send messages, and returns how many the application got.
func countArrivals(app *peer, copies map[*peer]packet.Publish) (n int) {
	for link, p := range copies {
		link.send(&p)
	}
	pass(0)
	for n = 0; len(app.got) > 0; n++ {
		<-app.got
	}
	return n
}

func TestBroadcastIsHeardOnce(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		app.subscribe("all", 1)
		east, west := broadcast(w, app, false)
		for range 2 { // equal messages are normal
			w.west.link().send(&west)
			w.east.link().send(&east)
			wantEqual(t, "properties", string(app.expectMessage("m").Properties), "\x01\x01")
			app.expectSilence()
		}
		for _, reply := range []packet.Publish{east, west} {
			reply.Payload = []byte("a reply with the properties of the request")
			w.west.link().send(&reply)
			app.expectMessage(string(reply.Payload))
		}
	})
}

func TestCopyIsKeptIfTheEarlierLegMissedIt(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		app.subscribe("all", 1)
		_, west := broadcast(w, app, false)
		wantEqual(t, "while both legs hear", countArrivals(app, map[*peer]packet.Publish{w.west.link(): west}), 0)
		w.east.behave(behaviour{down: true})
		wantEqual(t, "while east is down", countArrivals(app, map[*peer]packet.Publish{w.west.link(): west}), 1)
		w.east.behave(behaviour{})
		pass(10 * time.Second)
		wantEqual(t, "from before its return", countArrivals(app, map[*peer]packet.Publish{w.west.link(): west}), 1)
		_, west = broadcast(w, app, false)
		wantEqual(t, "from after its return", countArrivals(app, map[*peer]packet.Publish{w.west.link(): west}), 0)
	})
}

func TestCopiesAreSentAgainIfTheFirstFails(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		app.publish(1, "all", "m")
		w.west.link().acknowledge(w.west.link().expectMessage("m").ID)
		w.east.link().Close() // it may come back before the members of a $share group have subscribed again
		again := w.west.link().expectMessage("m")
		wantEqual(t, "legs before west", countEarlier(again), 0)
		w.west.link().acknowledge(again.ID)
		pass(2 * time.Second)
		wantEqual(t, "legs before east", countEarlier(w.east.link().expectMessage("m")), 1)
	})
}

func TestRetainedBroadcastIsHeardOnceAndNeverHidden(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		east, west := broadcast(w, app, true)
		app.subscribe("all", 1)
		wantEqual(t, "values", countArrivals(app, map[*peer]packet.Publish{w.east.link(): east, w.west.link(): west}), 1)
		app.subscribe("all", 1)
		wantEqual(t, "values after east lost its own", countArrivals(app, map[*peer]packet.Publish{w.west.link(): west}), 1)
	})
}

func TestWillAtAllBrokersIsHeardOnce(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, withWill, func(c *mqtt.Connect) { c.Will.Topic = []byte("all") })
		wills := map[*peer]packet.Publish{}
		for _, link := range []*peer{w.east.link(), w.west.link()} {
			will := link.connect.Will
			wills[link] = packet.Publish{Topic: will.Topic, Payload: will.Payload, Properties: will.Properties}
		}
		wantEqual(t, "wills", countArrivals(app, wills), 1)
	})
}

func TestOverlappingFiltersGiveOneCopy(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app, id := w.connect(0, 0, version311), uint16(0)
		filters := []packet.Filter{{Text: "a/+", QoS: 1}, {Text: "a/#", QoS: 1}, {Text: "#"}}
		app.send(packet.Request{Type: mqtt.SUBSCRIBE, ID: 1, Filters: filters})
		app.expectAck(mqtt.SUBACK, 1, 1)
		s := w.gateways[0].listSessions()[0]
		// Each copy names the filters that the broker sends it for.
		count := func(retain bool, copies ...[]int) (n int) {
			for _, named := range copies {
				id++
				p := packet.Publish{ID: id, Topic: []byte("a/b"), Payload: []byte("m"), Retain: retain}
				for _, i := range named {
					p.QoS = max(p.QoS, filters[i].QoS)
					p.AddSubscriptionID(s.chooseSubscriptionID(fsm.ApplicationFilter{Filter: filters[i].Text}))
				}
				n += countArrivals(app, map[*peer]packet.Publish{w.east.link(): p})
			}
			return n
		}
		wantEqual(t, "the copy with QoS 0", count(false, []int{2}), 0)
		wantEqual(t, "a copy per filter", count(false, []int{0}, []int{1}), 1)
		w.east.link().expectAck(mqtt.PUBACK, 3, 0)
		wantEqual(t, "equal messages, mixed", count(false, []int{0}, []int{0}, []int{1}, []int{1}, []int{1}, []int{0}), 3)
		wantEqual(t, "merged copies", count(false, []int{0, 1, 2}, []int{2, 1, 0}), 2)
		wantEqual(t, "queued without identifiers", count(false, nil, nil), 2)
		wantEqual(t, "retained values", count(true, []int{0}, []int{1}), 2)
	})
}

func countEarlier(p packet.Publish) int {
	m, _ := cutMark(&p)
	return len(m.earlier)
}

func TestNewBrokerGetsTheLastCopy(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		added := w.addBroker("a-first", behaviour{})
		broadcast(w, w.connect(0, 0), false)
		wantEqual(t, "legs before it", countEarlier(added.link().expectMessage("m")), 2)
	})
}

func TestOlderRetainedBroadcastNeverComesLast(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		_, older := broadcast(w, app, true)
		pass(time.Minute)
		newer, _ := broadcast(w, app, true)
		app.subscribe("all", 1)
		wantEqual(t, "newer values", countArrivals(app, map[*peer]packet.Publish{w.east.link(): newer}), 1)
		wantEqual(t, "older values", countArrivals(app, map[*peer]packet.Publish{w.west.link(): older}), 0)
	})
}

func TestGroupDoesNotRelyOnABrokerWithoutSharedSubscriptions(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.east.behave(behaviour{only311: true})
		app := w.connect(0, 0)
		app.subscribe("$share/g/all", 1)
		_, west := broadcast(w, app, false)
		wantEqual(t, "legs before west", countEarlier(west), 1)
		wantEqual(t, "messages", countArrivals(app, map[*peer]packet.Publish{w.west.link(): west}), 1)
	})
}

func TestCopiesAreNoSignOfAMovedDevice(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, persistent)
		p := packet.Publish{ID: 1, QoS: 1, Topic: []byte("devices/e/cmd")}
		mark{sent: time.Now()}.addTo(&p)
		countArrivals(app, map[*peer]packet.Publish{w.east.link(): p, w.west.link(): p})
		wantEqual(t, "applications with another order", len(w.gateways[0].ListReordered()), 0)
	})
}
