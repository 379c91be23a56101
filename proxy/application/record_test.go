package application

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestResumeSettlesWhatALegOwes(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, persistent)
		wantEqual(t, "session present", app.connack.SessionPresent, false)
		app.subscribe("old", 1)
		w.west.behave(behaviour{down: true})
		app.subscribe("new", 1)
		app.send(packet.Request{Type: mqtt.UNSUBSCRIBE, ID: 2, Filters: []packet.Filter{{Text: "old"}}})
		app.expectAck(mqtt.UNSUBACK, 2, 0)
		app.Close()
		w.west.behave(behaviour{})
		wantEqual(t, "session present", w.connect(1, 0, persistent).connack.SessionPresent, true)
		wantEqual(t, "has the old filter", w.west.has("old"), false)
		wantEqual(t, "has the new filter", w.west.has("new"), true)
	})
}

func TestCleanStartReachesALegThatWasDown(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.connect(0, 0, persistent).subscribe("old", 1)
		w.west.behave(behaviour{down: true})
		w.connect(0, 0, persistent, func(c *mqtt.Connect) { c.CleanStart = true }).Close()
		w.west.behave(behaviour{only311: true})
		app := w.connect(1, 0, persistent)
		wantEqual(t, "has the old filter", w.west.has("old"), false)
		wantEqual(t, "clean session", w.west.link().connect.CleanStart, false)

		app.subscribe("new", 1)
		app.send(packet.Disconnect{SessionExpiry: new(uint32(0))})
		app.expect(0)
		wantEqual(t, "the session outlives an expiry of 0", w.west.has("new"), false)
		wantEqual(t, "record", w.readRecord(), nil)
	})
}

func TestSessionExpires(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.connect(0, 0, persistent).Close()
		pass(5 * time.Minute)
		wantEqual(t, "session present", w.connect(1, 0, persistent).connack.SessionPresent, false)
	})
}

func TestWithoutALeader(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.connect(0, 0, persistent).subscribe("up", 1)
		w.Refuse(fsm.ErrNoLeader)
		app := w.connect(1, 0, persistent)
		app.subscribe("up", 1)
		wantText(t, app.subscribe("new", 0x80).Reason, "cannot be stored")
		wantEqual(t, "subscribed", w.east.has("new"), false)
		other := func(c *mqtt.Connect) { c.ClientID = []byte("other") }
		w.expectNoConnack(0, persistent, other)
		w.connect(0, 0, other).subscribe("new", 1)

		newer := w.readRecord().Clone() // as if this gateway had lagged
		newer.Filters = append(newer.Filters, fsm.ApplicationFilter{Filter: "z"})
		w.Write(&fsm.PutApplication{Application: *newer})
		w.Refuse(nil)
		app.expect(0)
		wantEqual(t, "stored filters", len(w.readRecord().Filters), 2)
	})
}

func TestRemovedRecordEndsTheConnection(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, persistent)
		w.Write(&fsm.RemoveApplication{ID: w.readRecord().ID})
		app.expectDisconnect(mqtt.CodeAdministrativeAction)
		wantEqual(t, "record", w.readRecord(), nil)
	})
}

func TestTakeover(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		old := w.connect(0, 0)
		w.west.behave(behaviour{frozen: true}) // the old instance has seconds in which it could take east back
		app := w.connect(1, 0, persistent)
		old.expectDisconnect(mqtt.CodeSessionTakenOver)
		app.expectSilence()
		wantEqual(t, "connections", len(w.east.listLinks()), 2)
	})
}

func TestTakeoverAfterAPartition(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		old := w.connect(0, 0)
		w.cut.Store(true)
		pass(time.Second)
		app := w.connect(1, 0)
		pass(5 * time.Second)
		w.cut.Store(false)
		old.expectDisconnect(mqtt.CodeSessionTakenOver)
		app.expectSilence()
	})
}

func TestUsersDoNotShareSessions(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		guest := func(c *mqtt.Connect) { c.Username = []byte("guest") }
		app := w.connect(0, 0, persistent)
		app.subscribe("up", 1)
		wantEqual(t, "session present", w.connect(1, 0, persistent, guest).connack.SessionPresent, false)
		id := string(w.east.link().connect.ClientID)
		wantText(t, id, "app-")
		app.expectSilence()
		wantEqual(t, "connections", len(w.east.listLinks()), 2)
		app.send(packet.Disconnect{SessionExpiry: new(uint32(0))})
		app.expect(0)
		w.connect(0, 0, persistent, guest)
		wantEqual(t, "identifier at the broker", string(w.east.link().connect.ClientID), id)
	})
}

func TestRecordKnowsWhereMessagesMayWait(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		wantQueue := func(what string, want bool) {
			t.Helper()
			pass(3 * time.Second)
			wantEqual(t, what, w.Topology().MayQueue(w.readRecord(), w.Topology().Cluster("east").Legs()[0]), want)
		}
		app := w.connect(0, 0, persistent)
		wantQueue("without a filter", false)
		app.subscribe("up", 1)
		w.east.behave(behaviour{down: true})
		app.subscribe("more", 1)
		wantQueue("at a broker that lacks one filter", true)
		w.east.behave(behaviour{})
		pass(2 * time.Second)
		w.east.link().publish(1, "up", "m")
		id := app.expectMessage("m").ID
		app.send(packet.Request{Type: mqtt.UNSUBSCRIBE, ID: 2, Filters: []packet.Filter{{Text: "up"}, {Text: "more"}}})
		app.expect(mqtt.UNSUBACK)
		wantQueue("after the last UNSUBSCRIBE", true)
		app.acknowledge(id)
		wantQueue("after the last PUBACK", false)
	})
}
