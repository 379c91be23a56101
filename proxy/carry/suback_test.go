package carry

import (
	"slices"
	"sync"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// delaySwitch keeps the gateways from confirming a switch until the returned function is called.
func (w *world) delaySwitch() (confirm func()) {
	w.slowSwitch.Lock()
	confirm = sync.OnceFunc(w.slowSwitch.Unlock)
	w.Cleanup(confirm)
	return confirm
}

// subscribeAt has the target grant a filter of the device, and returns the SUBACK.
func (p *peer) subscribeAt(target *peer, filter string) []byte {
	p.w.Helper()
	p.send(mqtt.AppendSubscribe(nil, p.w.connect.Version, 1, []byte(filter), 1))
	target.grant(1)
	return p.w.packet(0x90, []byte{0, 1}, 1)
}

func TestSubackWaitsForTheSwitch(t *testing.T) {
	for name, tc := range map[string]struct {
		filter                     string
		incomplete, atWest, atEast bool // the notes; which brokers have a session
	}{
		"unknown subscriptions": {filter: commands, incomplete: true, atWest: true},
		"no old session":        {filter: commands, atEast: true},
		"new filter":            {filter: "other", atWest: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, mqtt.V5, 1)
			w.Note(fsm.SessionChange{Owner: pump, At: w.place("west"), Incomplete: tc.incomplete}, nil)
			confirm := w.delaySwitch()
			device, east := w.arrive("east", tc.atEast)
			w.resume("west").send(w.connack(tc.atWest, 0))
			east.grant(1)
			device.expect(w.connack(!tc.incomplete, 0))
			suback := device.subscribeAt(east, tc.filter)
			device.expectNothing()
			subs, _ := w.tables.Subscriptions(pump)
			if !w.isSessionAt("east") || !slices.Contains(subs, fsm.Subscription{Filter: tc.filter, Options: 1}) {
				t.Errorf("the notes wait too: %v", subs)
			}
			confirm()
			device.expect(suback)
		})
	}
}

func TestSubackForAFilterOfTheOldSessionDoesNotWait(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		w.delaySwitch()
		device, east, _ := w.beginMove()
		device.expect(device.subscribeAt(east, commands))
	})
}

func TestSubackDoesNotWaitForASilentGateway(t *testing.T) {
	for _, fails := range []bool{false, true} {
		w := newWorld(t, mqtt.V311, 1)
		confirm := w.delaySwitch()
		device, east, _ := w.beginMove()
		suback := device.subscribeAt(east, "other")
		device.expectNothing()
		if w.unconfirmed.Store(true); fails {
			confirm()
		} else {
			w.shorten(&w.carrier.timing.slow)
		}
		device.expect(suback)
	}
}
