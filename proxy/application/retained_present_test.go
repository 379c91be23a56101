package application

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const stateOfE = "devices/e/state" // its home is east

func (p *peer) sendRetained(topic, payload string) {
	p.send(&packet.Publish{Topic: []byte(topic), Payload: []byte(payload), Retain: true})
}

// connectDevice connects a device whose will is "Offline" on its topic "state".
func (w *world) connectDevice(key fsm.DeviceKey, at fsm.ClusterName, retainWill bool) {
	will := fsm.DigestWill([]byte("devices/"+key+"/state"), []byte("Offline"), retainWill)
	w.connections.Store(key, latest{w.Topology().Cluster(at).Legs(), will})
}

func (w *world) listen(filter string, edits ...func(*mqtt.Connect)) *peer {
	app := w.connect(0, 0, edits...)
	app.subscribe(filter, 1)
	return app
}

func TestValueAtTheLatestPlaceCounts(t *testing.T) {
	for _, fellBack := range []bool{false, true} {
		for _, formerFirst := range []bool{false, true} {
			runWorld(t, func(t *testing.T, w *world) {
				former, present := w.west, w.east
				if fellBack {
					former, present = present, former
					w.connectDevice("e", "west", true)
				}
				app := w.listen("devices/#")
				if formerFirst {
					former.link().sendRetained(stateOfE, "old")
					pass(listingPause / 2)
				}
				present.link().sendRetained(stateOfE, "new")
				app.expectMessage("new")
				former.link().sendRetained(stateOfE, "old")
				app.expectSilence()
				wantEqual(t, "other gateways were asked", w.questions.Load() > 0, fellBack)
			})
		}
	}
}

func TestOnlyCopyIsNotHidden(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.listen("devices/#")
		w.east.link().publish(0, "devices/e/config", "not retained")
		app.expectMessage("not retained")
		w.west.link().send(&packet.Publish{ID: 1, QoS: 1, Topic: []byte("devices/e/config"), Payload: []byte("only"), Retain: true})
		w.west.link().expectAck(mqtt.PUBACK, 1, 0)
		wantEqual(t, "retain", app.expectMessage("only").Retain, true)

		w.west.link().sendRetained("devices/unknown/state", "first")
		app.expectMessage("first")
		w.east.link().sendRetained("devices/unknown/state", "second")
		app.expectMessage("second")

		w.east.behave(behaviour{down: true})
		w.west.link().sendRetained(stateOfE, "all that is known")
		app.expectMessage("all that is known")
	})
}

func TestUnknownPlaceHidesNothing(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.listen("devices/#")
		w.connectDevice("e", "west", true)
		w.cut.Store(true)
		w.east.link().sendRetained(stateOfE, "east")
		app.expectMessage("east")
		w.west.link().sendRetained(stateOfE, "west")
		app.expectMessage("west")
	})
}

func TestSharedValueAtTheRecordedPlaceCountsWhileAGatewayIsSilent(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.Write(&fsm.PutSharedTopic{Filter: "devices/+/state"})
		app := w.listen("devices/#")
		w.connectDevice("e", "west", true)
		w.cut.Store(true)
		w.east.link().sendRetained(stateOfE, "has crossed")
		app.expectMessage("has crossed")
		w.west.link().sendRetained(stateOfE, "left by an earlier publisher")
		pass(10 * time.Second)
		app.expectSilence()
	})
}

func TestHiddenValueArrivesWhenItHasCrossed(t *testing.T) {
	for _, overtaken := range []bool{false, true} {
		runWorld(t, func(t *testing.T, w *world) {
			w.Write(&fsm.PutSharedTopic{Filter: "devices/+/state"})
			app := w.listen("devices/#")
			w.east.link().sendRetained(stateOfE, "old")
			app.expectMessage("old")
			w.west.link().sendRetained(stateOfE, "new")
			pass(5 * time.Second)
			if app.expectSilence(); overtaken {
				w.west.link().publish(0, stateOfE, "newest")
				app.expectMessage("newest")
			}
			copied := &packet.Publish{Topic: []byte(stateOfE), Payload: []byte("new")}
			mark{time.Now(), w.Topology().Cluster("west").Legs()}.addTo(copied)
			if w.east.link().send(copied); !overtaken {
				app.expectMessage("new")
			}
			w.east.link().send(copied)
			app.expectSilence()
		})
	}
}

func TestFormerValueWaitsForALongListing(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.listen("devices/#")
		w.west.link().sendRetained(stateOfE, "old")
		for i := range 10 {
			w.east.link().sendRetained(fmt.Sprint("devices/e/", i), "other")
			app.expectMessage("other")
			pass(listingPause / 2)
		}
		w.east.link().sendRetained(stateOfE, "new")
		app.expectMessage("new")
		app.expectSilence()
	})
}

func TestValueAsideGoesBeforeALaterMessage(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.listen("devices/#")
		w.west.link().sendRetained(stateOfE, "stored")
		w.west.link().publish(0, stateOfE, "live")
		app.expectMessage("stored")
		app.expectMessage("live")
		app.expectSilence()
	})
}

func TestValuesAsideAreBounded(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app, large := w.listen("devices/#"), strings.Repeat("x", maxAsideBytes/8)
		for i := range 8 {
			w.west.link().sendRetained(fmt.Sprint("devices/e/", i), large)
		}
		wantEqual(t, "the first to arrive", string(app.expectMessage(large).Topic), "devices/e/7")
		for range 7 {
			app.expectMessage(large)
		}
	})
}

// The broker comes back with what it had stored before the device fell back.
func TestReturningBrokerBringsNoOldValue(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.listen("devices/#")
		w.east.behave(behaviour{down: true})
		w.connectDevice("e", "west", false)
		w.west.link().publish(0, stateOfE, "Online")
		app.expectMessage("Online")
		w.east.behave(behaviour{})
		pass(5 * time.Second)
		w.east.link().sendRetained(stateOfE, "Asleep")
		w.east.link().sendRetained("devices/e/config", "only")
		app.expectMessage("only")
		app.expectSilence()
	})
}

func TestResumedSessionGetsNoStoredWillOfAFormerPlace(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.listen("devices/#", persistent).Close()
		w.connectDevice("e", "west", true)
		pass(time.Second)
		app := w.connect(0, 0, persistent)
		w.east.link().sendRetained(stateOfE, "Offline")
		app.expectSilence()
	})
}

func TestLateWill(t *testing.T) {
	for _, retained := range []bool{false, true} {
		for _, atHome := range []bool{false, true} {
			runWorld(t, func(t *testing.T, w *world) {
				app, former, present, name := w.listen("devices/#"), w.east, w.west, fsm.ClusterName("west")
				if atHome {
					former, present, name = present, former, "east"
				}
				w.connectDevice("e", name, retained)
				former.link().publish(0, stateOfE, "Offline") // in time, as at one broker
				app.expectMessage("Offline")
				present.link().publish(0, stateOfE, "Online")
				app.expectMessage("Online")
				present.link().publish(0, "devices/e/up", "2")
				app.expectMessage("2")

				former.link().publish(1, stateOfE, "Offline")
				former.link().publish(0, "devices/e/up", "1")
				former.link().expectAck(mqtt.PUBACK, 1, 0)
				app.expectMessage("1") // it is late too, but no value replaces it
				present.link().publish(0, stateOfE, "Offline")
				app.expectMessage("Offline")
			})
		}
	}
}

func TestLateWillBehindAQueue(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.listen("devices/#")
		w.connectDevice("e", "west", false)
		w.west.link().publish(0, stateOfE, "Online")
		app.expectMessage("Online")
		w.east.link().publish(0, stateOfE, "Busy")
		w.east.link().publish(0, stateOfE, "Offline")
		app.expectMessage("Busy")
		app.expectSilence()
	})
}

func TestMessagesKeepTheirOrderWhileDevicesAreLocated(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.listen("devices/#")
		for _, at := range []*broker{w.east, w.west} {
			for i := range 600 {
				at.link().publish(0, fmt.Sprintf("devices/%d/up", i%300), fmt.Sprint(i))
			}
			for i := range 600 {
				app.expectMessage(fmt.Sprint(i))
				w.connectDevice(fsm.DeviceKey(fmt.Sprint(i)), "west", true)
			}
		}
		wantEqual(t, "questions", w.questions.Load(), 300)
	})
}

func TestSystemValuesOfBrokersStayApart(t *testing.T) {
	const clients = "$SYS/broker/clients/connected"
	runWorld(t, func(t *testing.T, w *world) {
		app := w.listen(clients)
		w.west.link().sendRetained(clients, "5")
		w.east.link().sendRetained(clients, "3")
		app.expectMessage("3")
		w.west.link().publish(0, clients, "6")
		app.expectSilence()

		app.subscribe("$SYS/#", 1)
		for sent, want := range map[string]string{
			clients: "$SYS/broker@west:west/clients/connected", "$SYS/brokers": "$SYS/brokers@west:west",
			"$SYS/brokers/emqx@a/uptime": "$SYS/brokers/emqx@a/uptime", "$SYS/broker/connection/b/state": "$SYS/broker/connection/b/state",
		} {
			w.west.link().publish(0, sent, "west")
			wantEqual(t, "topic", string(app.expectMessage("west").Topic), want)
			w.east.link().publish(0, sent, "east")
			wantEqual(t, "topic", string(app.expectMessage("east").Topic), sent)
		}
	})
}

// The message went to both brokers before the device had a record.
func TestCopiesOfOneValueComeOnceForEachSubscription(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		value := packet.Publish{Topic: []byte(stateOfE), Payload: []byte("v"), Retain: true}
		mark{sent: time.Now()}.addTo(&value)
		for range 2 {
			app.subscribe("devices/#", 1)
			w.west.link().send(&value)
			pass(0)
			w.east.link().send(&value)
			wantEqual(t, "properties", len(app.expectMessage("v").Properties), 0)
			app.expectSilence()
		}
	})
}

func TestBridgeThatResumesGetsThePresentValue(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		asBridge := func(c *mqtt.Connect) { c.Version, c.Bridge, c.CleanStart = mqtt.V311, true, false }
		w.connectDevice("e", "east", true)
		w.listen("devices/#", asBridge).Close()
		pass(2 * time.Second)
		app := w.listen("devices/#", asBridge)
		w.east.link().sendRetained("devices/e/status", "online")
		app.expectMessage("online")
		w.west.link().sendRetained("devices/e/status", "offline")
		app.expectSilence()
	})
}
