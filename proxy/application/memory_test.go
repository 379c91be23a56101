package application

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/internal/memory"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func (w *world) limitMemory() *memory.Budget {
	w.gateways[0].opts.Memory = memory.New(memory.Limits{Configured: memory.MinBudget})
	return w.gateways[0].opts.Memory
}

func withNumber(i int) func(*mqtt.Connect) {
	return func(c *mqtt.Connect) { c.ClientID = fmt.Append(nil, "app-", i) }
}

func TestStalledApplicationGivesWay(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		budget, large := w.limitMemory(), strings.Repeat("x", 1_000_000)
		for i := range 5 {
			w.sendConnect(0, withNumber(i)) // and never reads
			pass(time.Millisecond)
			w.east.link().publish(1, "up", large)
		}
		app := w.connect(0, 0)
		w.east.link().publish(1, "up", "small")
		app.expectMessage("small")
		wantEqual(t, "shortage after a small message", budget.TakeShortage(), "")
		w.east.link().publish(2, "up", large)
		app.expectMessage(large)
		wantText(t, budget.TakeShortage(), "messages")
		pass(time.Second)
		wantEqual(t, "applications", len(w.gateways[0].Statuses()), 5)
		w.east.listLinks()[0].expect(0) // and no PUBACK
		app.Close()
		pass(2 * time.Minute)
		wantEqual(t, "bytes in use", budget.Messages.Used()+budget.Applications.Used(), 0)
	})
}

func TestUnfinishedPublishGivesWay(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		budget, large := w.limitMemory(), strings.Repeat("x", 1_000_000)
		var stalled []*peer
		for i := range 2 {
			stalled = append(stalled, w.connect(0, 0, withNumber(i)))
			_, _ = stalled[i].Write(packet.Header{First: 0x32, Length: len(large)}.Append(nil))
			pass(time.Millisecond)
		}
		app := w.connect(0, 0)
		app.publish(1, "devices/e/cmd", large)
		w.east.link().acknowledge(w.east.link().expectMessage(large).ID)
		app.expectAck(mqtt.PUBACK, 1, 0)
		wantText(t, budget.TakeShortage(), "messages")
		stalled[0].expect(0)
		stalled[1].expectSilence()
	})
}

func TestBacklogsShrinkBeforeAnybodyIsDisconnected(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		budget, app := w.limitMemory(), w.connect(0, 0, oneAtATime)
		payload, _ := flood(w.east.link()) // more than the pool has
		pass(10 * time.Second)
		for range 200 {
			app.acknowledge(app.expectMessage(payload).ID)
		}
		wantEqual(t, "shortage", budget.TakeShortage(), "")
	})
}

func TestApplicationsBeyondTheBudgetAreRefused(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		budget := w.limitMemory()
		for i := range 20 {
			w.sendConnect(0, withNumber(i))
		}
		pass(time.Second)
		wantEqual(t, "connections at the broker", len(w.east.listLinks()), 13)
		wantText(t, budget.TakeShortage(), "applications")
	})
}
