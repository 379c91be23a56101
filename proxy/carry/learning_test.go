package carry

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func (w *world) setCarrying(on bool) {
	for _, c := range w.tables.Topology().Clusters {
		spec := c.Spec
		spec.CarrySessions = on
		w.tables.Write(&fsm.PutCluster{Name: c.Name, Spec: spec})
	}
}

// subscribe plays a SUBSCRIBE of the device, up to its SUBACK.
func (w *world) subscribe(device, broker *peer, filter string) {
	w.Helper()
	device.send(mqtt.AppendFilter(nil, w.connect.Version, 1, mqtt.Filter{Filter: filter, Options: 1}))
	broker.grant(1)
	if suback := device.next(); mqtt.TypeOf(suback[0]) != mqtt.SUBACK {
		w.Fatalf("the device got %x", suback)
	}
}

func TestSubscriptionsAreNotedWithoutTheSetting(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		w.tables.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		w.setCarrying(false)
		w.tables.Write(&fsm.RemoveDevices{Keys: []fsm.DeviceKey{pump.Key}})
		west := w.place("west")
		if !w.carrier.Wants(pump.Key, pump.Tenant, west.Cluster, true) {
			w.Fatal("a persistent session is not watched")
		}
		if w.carrier.Wants(pump.Key, pump.Tenant, west.Cluster, false) {
			w.Fatal("a clean session is watched")
		}
		device, broker := w.arrive("west", false)
		device.expect(w.connack(false, 0))
		w.subscribe(device, broker, "own")
		w.tables.Write(&fsm.Bind{Bindings: []fsm.Binding{{Key: pump.Key, Cluster: west.Cluster, Node: west.Node}}})
		w.setCarrying(true)
		if subs, complete := w.tables.Subscriptions(pump); !complete || len(subs) != 1 || subs[0].Filter != "own" {
			w.Fatalf("the notes have %v, complete %v", subs, complete)
		}

		w.setCarrying(false)
		if !w.carrier.Wants(pump.Key, pump.Tenant, west.Cluster, false) {
			w.Fatal("a clean session would leave outdated notes")
		}
		w.connect.CleanStart, w.connect.Properties = true, nil
		w.arrive("west", false)
		if at, _ := w.tables.NotedSession(pump.Key, pump.Tenant); at != (fsm.Place{}) {
			w.Fatal("the notes outlast a clean session")
		}
	})
}

func TestDeviceConfirmsIncompleteNotes(t *testing.T) {
	for name, filters := range map[string][]string{
		"the same": {"b", commands}, "fewer": {"b", "b"}, "more": {"b", commands, "c"},
	} {
		t.Run(name, func(t *testing.T) {
			forVersions(t, 1, func(w *world) {
				more := []fsm.Subscription{{Filter: "b", Options: 1}}
				w.Note(fsm.SessionChange{Owner: pump, At: w.place("west"), Subscribe: more, Incomplete: true}, nil)
				device, east := w.arrive("east", false)
				west := w.resume("west")
				west.send(w.connack(true, 0))
				east.grant(1)
				east.grant(1)
				device.expect(w.connack(false, 0))
				for _, filter := range filters {
					w.subscribe(device, east, filter)
				}
				w.finishDrain(west)
				if name == "the same" {
					w.expectOutcome("west", fsm.CarryDone)
				} else {
					w.expectOutcome("west", fsm.CarryUnknownSubscriptions)
				}
			})
		})
	}
}
