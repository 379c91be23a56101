package carry

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

func (w *world) awaitEnd() {
	w.Helper()
	await.True(w, "the end of the transfer", func() bool { return w.carrier.Running() == 0 })
}

// The first connection ends before the device has shown that it got its CONNACK.
func TestSessionPresentTellsOfALoss(t *testing.T) {
	for _, want := range []fsm.CarryOutcome{fsm.CarryUnknownSubscriptions, fsm.CarryFilterDenied} {
		t.Run(want.String(), func(t *testing.T) {
			forVersions(t, 1, func(w *world) {
				w.Note(fsm.SessionChange{Owner: pump, At: w.place("west"), Incomplete: want != fsm.CarryFilterDenied}, nil)
				arrive := func(present bool) (device, east, west *peer) {
					device, east = w.arrive("east", present)
					west = w.resume("west")
					west.send(w.connack(true, 0))
					east.grant(map[fsm.CarryOutcome]byte{fsm.CarryFilterDenied: 0x80}[want])
					device.expect(w.connack(false, 0))
					return device, east, west
				}
				device, east, west := arrive(false)
				device.send(disconnect)
				east.expect(disconnect)
				west.expect(disconnect)
				west.close()
				if w.awaitEnd(); !w.isSessionAt("west") {
					w.Fatal("the session has moved without its subscriptions")
				}
				device, _, west = arrive(true)
				device.expectNothing()
				w.finishDrain(west)
				w.expectOutcome("west", want)
			})
		})
	}
}

func TestExpiredSessionStaysExpired(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		device, east := w.arrive("east", false)
		west := w.resume("west")
		if west.send(w.connack(false, 0)); w.connect.Version == mqtt.V311 {
			w.answerDialect("west", true)
		}
		device.expect(w.connack(false, 0))
		device.send(w.message(0, 0, "up"))
		east.expect(w.message(0, 0, "up")) // and no SUBSCRIBE before it
		w.finishDrain(west)
		w.expectOutcome("west", fsm.CarryNoSession)
		if subs, complete := w.tables.Subscriptions(pump); len(subs) > 0 || !complete {
			w.Errorf("still noted: %v, %v", subs, complete)
		}
	})
}

func TestBrokerThatNeverReportsASession(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	device, east := w.arrive("east", false)
	w.resume("west").send(w.connack(false, 0))
	w.answerDialect("west", false)
	if f := east.grant(1); f.Filter != commands {
		t.Errorf("subscribed to %q", f.Filter)
	}
	device.expect(w.connack(false, 0))
}

func TestRefusedLoginGetsNothing(t *testing.T) {
	for _, clean := range []bool{false, true} {
		w := newWorld(t, mqtt.V311, 1)
		w.connect.CleanStart = clean
		guest, east := w.arrive("east", false)
		w.accept("west").send(w.connack(false, 5))
		guest.expect(w.connack(false, 0))
		guest.send(w.message(0, 0, "up"))
		east.expect(w.message(0, 0, "up")) // and no SUBSCRIBE before it
		w.awaitPlainRelay()
		stored := w.tables.StoredSession(pump.Key, pump.Tenant)
		if outcome, _ := stored.Outcome(); outcome != fsm.CarryRefused || !w.isSessionAt("west") || w.prepared.Load() {
			t.Fatalf("clean start %v: %s, %+v, retained messages copied: %v", clean, outcome, stored, w.prepared.Load())
		}

		w.connect.CleanStart = false
		device, _, west := w.beginMove()
		west.send(w.message(0, 0, "old"))
		device.expect(w.message(0, 0, "old"))
		w.finishDrain(west)
		w.expectOutcome("west", fsm.CarryDone)
	}
}

func TestRefusedLoginThatSubscribesGetsNewMessages(t *testing.T) {
	for _, clean := range []bool{false, true} {
		w := newWorld(t, mqtt.V311, 1)
		w.connect.CleanStart = clean
		guest, east := w.arrive("east", false)
		w.accept("west").send(w.connack(false, 5))
		guest.expect(w.connack(false, 0))
		w.awaitPlainRelay()
		for _, filter := range []string{"other", commands} {
			guest.send(mqtt.AppendSubscribe(nil, mqtt.V311, 1, []byte(filter), 1))
			east.grant(1)
			if guest.next(); w.isSessionAt("east") != (filter == commands) {
				t.Fatalf("clean start %v, %s: %+v", clean, filter, w.tables.StoredSession(pump.Key, pump.Tenant))
			}
		}
		w.expectOutcome("west", fsm.CarryRefused)

		w.connect.CleanStart = false
		device, _ := w.arrive("east", !clean)
		west := w.resume("west")
		west.send(w.connack(true, 0), w.message(0, 0, "old"))
		device.expect(w.connack(false, 0), w.message(0, 0, "old"))
		device.expectNothing()
		w.finishDrain(west)
		w.expectOutcome("west", fsm.CarryUnknownSubscriptions)
	}
}

func TestSessionThatExpiresAtHomeLeavesNoNotes(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		if w.connect.Version == mqtt.V311 {
			w.arrive("west", true) // so it is not ActiveMQ
		}
		w.arrive("west", false)
		if subs, complete := w.tables.Subscriptions(pump); len(subs) > 0 || !complete {
			w.Errorf("still noted: %v, %v", subs, complete)
		}
	})
}

func TestSessionThatExpiresAfterTheSwitchStaysExpired(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil)
	device, east := w.arrive("east", false)
	w.resume("west").send(w.connack(false, 0))
	device.expect(w.connack(false, 0))
	device.send(w.message(0, 0, "up"))
	east.expect(w.message(0, 0, "up")) // and no SUBSCRIBE before it
}

func TestStatedFiltersAloneAreNoSession(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.tables.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
	w.tables.EditSpec(func(s *fsm.ClusterSpec) { s.DeviceSubscriptions = []fsm.SubscriptionTemplate{commands} })
	w.tables.Write(&fsm.RemoveDevices{Keys: []fsm.DeviceKey{pump.Key}})
	w.tables.Assign(pump.Key, "west")
	device, east := w.arrive("east", false)
	w.resume("west").close()
	east.grant(1)
	device.expect(w.connack(false, 0))
}

// newGuestWorld has a session that is known to belong to the user "u", and connects as another one.
func newGuestWorld(t *testing.T, clean bool) *world {
	w := newWorld(t, mqtt.V311, 1)
	w.tables.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
	w.arrive("west", true)
	w.connect.Username, w.connect.CleanStart = []byte("guest"), clean
	return w
}

func TestSilentBrokerAdmitsNoOtherLogin(t *testing.T) {
	for _, tc := range []struct{ clean, down bool }{{true, true}, {true, false}, {false, true}, {false, false}} {
		w := newGuestWorld(t, tc.clean)
		guest, _ := w.arrive("east", false)
		west := w.accept("west")
		if west.next(); tc.down {
			west.close()
		} else {
			w.shorten(&w.carrier.timing.login)
		}
		guest.expect(w.connack(false, 0))
		if w.awaitEnd(); !w.isSessionAt("west") || w.prepared.Load() {
			t.Fatalf("%+v: the guest has the session", tc)
		}

		w.onLoop(func() { w.carrier.timing.login = never })
		w.connect.Username, w.connect.CleanStart = []byte("u"), false
		device, _, west := w.beginMove()
		west.send(w.message(0, 0, "old"))
		device.expect(w.message(0, 0, "old"))
	}
}

func TestOnlyTheSameLoginDiscardsAQueueThatCannotBeReached(t *testing.T) {
	for user, want := range map[string]fsm.CarryOutcome{"u": fsm.CarryCleanStart, "guest": fsm.CarryRefused} {
		w := newGuestWorld(t, true)
		w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true, Login: fsm.DigestLogin([]byte("u"))}, nil)
		w.connect.Username = []byte(user)
		w.arrive("east", false)
		w.accept("west").close()
		w.expectOutcome("west", want)
	}
}

// A restore can make a session wait that is deleted already. Asking for it creates an empty one.
func TestSessionThatACarryCreatedIsNotPresent(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		spec := w.tables.Topology().Cluster("east").Spec
		spec.CarrySessions = false
		w.tables.Write(&fsm.PutCluster{Name: "east", Spec: spec})
		w.tables.Assign(pump.Key, "east")
		subs, _ := w.tables.Subscriptions(pump)
		w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), From: w.place("west"), Connect: true, Reset: true, Subscribe: subs}, nil)

		device, _ := w.arrive("east", true)
		w.resume("west").send(w.connack(false, 0))
		device.expect(w.connack(true, 0))

		device, _ = w.arrive("west", true)
		device.expect(w.connack(false, 0))
	})
}

// A gateway with outdated tables asks for a session that was carried already, and so creates an empty one.
func TestSessionThatWasCarriedAwayIsNotPresent(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		spec := w.tables.Topology().Cluster("east").Spec
		spec.CarrySessions = false
		w.tables.Write(&fsm.PutCluster{Name: "east", Spec: spec})
		w.tables.Assign(pump.Key, "east")
		w.Note(fsm.SessionChange{
			Owner: pump, At: w.place("east"), Connect: true, Left: w.place("west"), Outcome: fsm.CarryDone,
		}, nil)

		device, _ := w.arrive("west", true)
		device.expect(w.connack(false, 0))
	})
}
