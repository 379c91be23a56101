package application

import (
	"strconv"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// sendNumbers makes a broker send messages whose payload is their packet identifier.
func sendNumbers(link *peer, first, last int) {
	for n := first; n <= last; n++ {
		link.publish(uint16(n), "devices/e/up", strconv.Itoa(n))
	}
}

// takeNumbers makes an application read and acknowledge those messages.
func takeNumbers(app *peer, first, last int) {
	app.t.Helper()
	for n := first; n <= last; n++ {
		app.acknowledge(app.expectMessage(strconv.Itoa(n)).ID)
	}
}

func TestBehindUntilTheQueueIsWorkedOff(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		const window = 32
		app := w.connect(0, 0, persistent)
		wantEqual(t, "behind in a new session", w.findLeg("east").Behind, false)
		link := w.east.link()
		sendNumbers(link, 1, window)
		for n := 1; n <= 100; n++ { // each PUBACK releases a queued message
			pass(33 * time.Millisecond)
			takeNumbers(app, n, n)
			link.expectAck(mqtt.PUBACK, uint16(n), 0)
			sendNumbers(link, n+window, n+window)
			wantEqual(t, "behind", w.findLeg("east").Behind, n > 30)
			wantEqual(t, "unacknowledged", w.findLeg("east").Unacknowledged, true)
		}
		wantEqual(t, "behind at the other broker", w.findLeg("west").Behind, false)
		takeNumbers(app, 101, 100+window)
		pass(time.Second)
		wantEqual(t, "behind after the last message", w.findLeg("east").Behind, false)
		wantEqual(t, "unacknowledged after the last message", w.findLeg("east").Unacknowledged, false)

		sendNumbers(link, 200, 200)
		pass(10 * time.Second)
		wantEqual(t, "behind with an old unacknowledged message", w.findLeg("east").Behind, true)
		takeNumbers(app, 200, 200)
		wantEqual(t, "behind after its PUBACK", w.findLeg("east").Behind, false)
		w.east.behave(behaviour{down: true})
		wantEqual(t, "behind without a link", w.findLeg("east").Behind, true)
	})
}

func TestSteadyTrafficIsNotBehind(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, persistent)
		link := w.east.link()
		sendNumbers(link, 1, 20)
		takeNumbers(app, 1, 5)
		for n := 6; n < 200; n++ { // the application always has 15 messages in its hands
			sendNumbers(link, n+15, n+15)
			takeNumbers(app, n, n)
			pass(100 * time.Millisecond)
			wantEqual(t, "behind", w.findLeg("east").Behind, false)
		}
	})
}

func TestResumedSessionIsBehindUntilProven(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.east.behave(behaviour{only311: true})
		w.connect(0, 0, persistent)
		wantEqual(t, "behind at once", w.findLeg("east").Behind, true)
		pass(time.Second)
		wantEqual(t, "behind after some pings", w.findLeg("east").Behind, false)

		w.connect(0, 0, func(c *mqtt.Connect) { c.CleanStart = true })
		w.east.behave(behaviour{down: true})
		pass(time.Second)
		wantEqual(t, "behind without a persistent session", w.findLeg("east").Behind, false)
	})
}

// addSharingCluster adds the cluster "north", whose two nodes share the sessions of one broker.
func (w *world) addSharingCluster() *broker {
	b, first := w.addNode("n1", behaviour{})
	_, second := w.addNode("n2", behaviour{})
	w.brokers.Store("n2:1883", b)
	w.AddCluster("north", 1, first, second)
	spec := w.Topology().Cluster("north").Spec
	spec.Sharing = fsm.SharingCluster
	w.Write(&fsm.PutCluster{Name: "north", Spec: spec})
	return b
}

func TestRecordNamesTheNodeFromLevel7(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.addSharingCluster()
		w.connect(0, 0, persistent)
		leg := w.findLeg("north")
		wantEqual(t, "stored node below level 7", w.readRecord().Leg(leg.Leg).At, 0)
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		wantEqual(t, "stored node", w.readRecord().Leg(leg.Leg).At, leg.At)
		wantEqual(t, "level of that write", fsm.FeaturesOf(&fsm.PutApplication{Application: *w.readRecord()}), fsm.Level7)
	})
}
