package carry

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/await"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

func (w *world) stopWest() {
	w.tables.Write(&fsm.UpdateNodes{Cluster: "west", Upsert: []fsm.NodeChange{tables.Up("n", "127.0.0.1:1")}})
}

func (w *world) numberMessages(first, last uint16) (packets [][]byte) {
	for id := first; id <= last; id++ {
		packets = append(packets, w.message(1, id, fmt.Sprint(id)))
	}
	return packets
}

func TestFullWindowEndsTheWaitForADeadBroker(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		w.tables.Write(&fsm.PutSharedTopic{Filter: commands})
		w.stopWest()
		w.shorten(&w.carrier.timing.blind)
		device, east := w.arrive("east", false)
		east.grant(1)
		device.expect(w.connack(true, 0))
		east.send(w.numberMessages(1, 19)...)
		time.Sleep(4 * soon)
		device.expectNothing()
		east.send(w.numberMessages(20, 20)...)
		device.expect(w.numberMessages(1, 20)...)
		w.awaitOrderReport()
	})
}

// The old broker works, but a silent gateway could still give it an older message.
func TestFullWindowBeforeTheSwitchIsReported(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		w.tables.Write(&fsm.PutSharedTopic{Filter: commands})
		w.undecided.Store(true)
		device, east, _ := w.beginMove()
		w.shorten(&w.carrier.timing.blind)
		east.send(w.numberMessages(1, 20)...)
		device.expect(w.numberMessages(1, 20)...)
		w.awaitOrderReport()
	})
}

func (w *world) awaitOrderReport() {
	await.True(w, "the report of the device", func() bool {
		got, _ := w.carrier.ListReordered(w.tables.Topology().SharedTopics[0].ID)
		return slices.Contains(got, pump.Key)
	})
}

// A slow device would fill its queue at one broker too.
func TestFullWindowDoesNotOvertakeAQueueThatFlows(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		device, east, west := w.beginMove()
		west.send(w.message(1, 99, "old"))
		device.expect(w.message(1, 99, "old"))
		w.shorten(&w.carrier.timing.blind)
		east.send(w.numberMessages(1, 20)...)
		time.Sleep(20 * soon)
		device.expectNothing()
	})
}

// Under steady traffic, the pause before the marker never comes, and the device always owes an acknowledgement.
func TestFullWindowHurriesTheProof(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		w.carrier.timing.pause = never
		device, east, west := w.beginMove()
		west.send(w.numberMessages(101, 102)...)
		device.expect(w.numberMessages(101, 102)...)
		device.send(acked(mqtt.PUBACK, 101))
		west.expect(acked(mqtt.PUBACK, 101))
		w.shorten(&w.carrier.timing.blind)
		east.send(w.numberMessages(1, 20)...)
		west.returnMarker(west.takeMarker())
		device.expect(w.numberMessages(1, 20)...)
	})
}

func TestWhichCountsMayFillAWindow(t *testing.T) {
	const none = math.MaxUint16
	for _, tc := range []struct {
		device, broker uint16
		full, open     []int
	}{
		{none, none, []int{10, 20, 32, 100, 1000}, []int{0, 1, 8, 19, 33}},
		{none, 1, []int{1, 2}, []int{0}},
		{none, 5000, []int{5000}, []int{20, 32, 1000}},
		{5, 20, []int{5}, []int{4}},
		{1000, 20, []int{20, 1000}, []int{10, 21, 100}},
	} {
		tr := &transfer{carrier: &Carrier{}, connect: mqtt.Connect{ReceiveMaximum: tc.device}}
		tr.carrier.places.noteWindow(tr.arrival.At, &tr.connect, &mqtt.Connack{ReceiveMaximum: tc.broker})
		for _, count := range slices.Concat(tc.full, tc.open) {
			if got := tr.mayFillWindow(count); got != slices.Contains(tc.full, count) {
				t.Errorf("limits %d and %d, %d messages: %t", tc.device, tc.broker, count, got)
			}
		}
	}
}

func TestOnlyATinyWindowWaitsLonger(t *testing.T) {
	for _, tc := range []struct {
		window, perSecond int
		want              time.Duration
	}{{20, 5000, time.Second}, {20, 5, time.Second}, {1, 500, 3 * time.Second}, {1, 10, 50 * time.Second}} {
		tr := &transfer{carrier: &Carrier{timing: defaultTiming()}, layer: &layer{}, subscribed: time.Now()}
		filled := tr.subscribed.Add(time.Duration(tc.window) * time.Second / time.Duration(tc.perSecond))
		tr.layer.lastHeld, tr.layer.target.numbered = filled, tc.window
		if got := tr.limitBlindWait(); got != tc.want {
			t.Errorf("window %d at %d a second: %s, want %s", tc.window, tc.perSecond, got, tc.want)
		}
	}
}
