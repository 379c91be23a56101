package application

import (
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func oneAtATime(c *mqtt.Connect) { c.Properties = append(c.Properties, 0x21, 0, 1) }

// replyBehindABacklog lets an application reply to its first message, while the broker's PUBACK stands behind 200 others.
func replyBehindABacklog(w *world, app *peer) (payload string, first uint16) {
	link := w.east.link()
	payload, sent := flood(link)
	first = app.expectMessage(payload).ID
	pass(time.Second)
	app.publish(1, "devices/e/cmd", "reply")
	id := link.expectMessage("reply").ID
	pass(time.Second)
	wantEqual(w.t, "messages that the gateway has read", sent.Load(), 200)
	link.acknowledge(id)
	app.expectAck(mqtt.PUBACK, 1, 0)
	return payload, first
}

func TestAcknowledgementsPassABacklog(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, oneAtATime)
		payload, id := replyBehindABacklog(w, app)
		for range 20 {
			app.acknowledge(id)
			id = app.expectMessage(payload).ID
		}
		wantEqual(t, "links", len(w.east.listLinks()), 1)
		app.Close()
		pass(time.Minute)
		wantEqual(t, "reserve after the end", w.gateways[0].reserve.Load(), defaultReserve)
	})
}

func TestShedMessagesComeAgain(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.gateways[0].reserve.Store(0)
		app := w.connect(0, 0, persistent, oneAtATime)
		link := w.east.link()
		payload, id := replyBehindABacklog(w, app)
		acked := uint16(0)
		for more := true; more; {
			app.acknowledge(id)
			acked++
			link.expectAck(mqtt.PUBACK, acked, 0)
			pass(0)
			if more = len(app.got) > 0; more {
				id = app.expectMessage(payload).ID
			}
		}
		wantEqual(t, "the gateway has kept only some", acked < 150, true)
		link.expectDisconnect(0) // and no PUBACK for the others
		pass(time.Second)
		wantEqual(t, "clean start of the next link", w.east.link().connect.CleanStart, false)
		w.east.link().publish(acked+1, "up", "again")
		app.expectMessage("again")
	})
}

func TestShedMessagesWithQoS0AreReported(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.gateways[0].reserve.Store(0)
		app, link := w.connect(0, 0, oneAtATime), w.east.link()
		link.publish(1, "up", "first")
		link.publish(2, "up", "second")
		app.expectMessage("first")
		app.publish(1, "devices/e/cmd", "reply")
		id := link.expectMessage("reply").ID
		for range 200 {
			link.publish(0, "up", strings.Repeat("x", 64<<10))
		}
		link.acknowledge(id)
		app.expectAck(mqtt.PUBACK, 1, 0)
		wantText(t, w.gateways[0].Statuses()[0].LastRefusal, "too far behind")
	})
}
