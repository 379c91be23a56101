package carry

import (
	"sync"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// The earlier session at west is deleted, but an election delays that outcome. The present one is from a connection
// that broke off, so it has only the end of east's queue.
func TestLateOutcomeEndsTheBacklog(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil)
	w.slowPrepare.Lock()
	finishPrepare := sync.OnceFunc(w.slowPrepare.Unlock)
	defer finishPrepare()
	device, west := w.arrive("west", true)
	west.send(w.message(1, 1, "second"))
	w.resume("east").send(w.connack(true, 0), w.message(0, 0, "first"))
	await.True(t, "both queues", func() bool {
		return w.inspect(func(t *transfer) bool { return len(t.layer.target.queue) > 0 && len(t.holder.feed.queue) > 0 })
	})
	w.Note(fsm.SessionChange{Owner: pump, Left: w.place("west"), Outcome: fsm.CarryDone}, nil)
	finishPrepare()
	west.grant(1)
	device.expect(w.connack(true, 0), w.message(0, 0, "first"))
}

// West has restarted empty. The session that the carry creates there must not count as a backlog when the device returns.
func TestSessionThatACarryCreatedDoesNotWait(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil)
	w.unconfirmed.Store(true)
	device, _ := w.arrive("east", true)
	w.resume("west").send(w.connack(false, 0))
	device.expect(w.connack(true, 0))
	device.close()
	w.expectOutcome("west", fsm.CarryDone)
}

// A frozen gateway writes the switch of the last connection after this one has begun.
func TestLateSwitchEndsTheBacklog(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil)
	device, west := w.arrive("west", true)
	w.resume("east").send(w.connack(true, 0), w.message(0, 0, "first"))
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("west"), Connect: true}, nil)
	west.send(w.message(1, 1, "second"))
	west.grant(1)
	device.expect(w.connack(true, 0), w.message(0, 0, "first"))
}

// West is back from an outage, and the device returns there before the shared topic does.
func TestBacklogWaitsForSharedMessages(t *testing.T) {
	for _, crosses := range []bool{true, false} {
		w := newWorld(t, mqtt.V5, 1)
		w.carrier.timing.pause = soon
		w.tables.Write(&fsm.PutSharedTopic{Filter: commands})
		w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil)
		w.kept.Store(true)
		device, west := w.arrive("west", true)
		w.resume("east").send(w.connack(true, 0), w.message(0, 0, "second"))
		west.grant(1)
		device.expect(w.connack(true, 0))
		await.True(t, "repeated questions", func() bool { return w.confirmations.Load() > 3 })
		device.expectNothing()
		west.send(w.message(0, 0, "first"))
		if w.kept.Store(!crosses); !crosses {
			w.shorten(&w.carrier.timing.outage)
		}
		device.expect(w.message(0, 0, "first"), w.message(0, 0, "second"))
	}
}

// No switch comes before the backlog, so a device with short connections would wait for west for ever.
func TestBacklogFollowsABrokerThatWasDown(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.carrier.timing.pause = soon
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true, Left: w.place("west"), Outcome: fsm.CarryUnreachable}, nil)
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("north"), Connect: true}, nil)
	w.kept.Store(true)
	device, east := w.arrive("east", true)
	east.send(w.message(0, 0, "second"))
	west := w.resume("west")
	west.send(w.connack(true, 0))
	w.resume("north").send(w.connack(true, 0))
	east.grant(1)
	device.expect(w.connack(true, 0))
	w.awaitProof("an empty queue", func(p *proof) bool { return p.caughtUp })
	device.expectNothing()
	west.send(w.message(0, 0, "first"))
	w.kept.Store(false)
	device.expect(w.message(0, 0, "first"), w.message(0, 0, "second"))
}
