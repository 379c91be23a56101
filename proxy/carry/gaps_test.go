package carry

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

func TestQueueWithAGapIsReported(t *testing.T) {
	for name, tc := range map[string]struct {
		missedAt      fsm.ClusterName
		age           time.Duration
		outcome       fsm.CarryOutcome
		topic         string
		resumed, want bool
	}{
		"two queues":               {"west", time.Minute, 0, "rooms/all", true, true},
		"the target missed":        {"east", time.Minute, 0, "rooms/all", true, true},
		"one queue":                {"west", time.Minute, 0, "rooms/all", false, false},
		"another broker missed":    {"north", time.Minute, 0, "rooms/all", true, false},
		"another topic":            {"west", time.Minute, 0, "halls/all", true, false},
		"an old loss":              {"west", 2 * gapAge, 0, "rooms/all", true, false},
		"asleep since that outage": {"west", 2 * gapAge, fsm.CarryUnreachable, "rooms/all", true, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, mqtt.V311, 1)
			w.tables.Write(&fsm.PutSharedTopic{Filter: "rooms/#"})
			topo := w.tables.Topology()
			id, leg := topo.SharedTopics[0].ID, topo.Cluster(tc.missedAt).Legs()[0]
			member := fsm.ShareMember{Leg: leg, Missed: 1, LossMillis: time.Now().Add(-tc.age).UnixMilli()}
			w.tables.Write(&fsm.NoteSharedTopic{ID: id, Members: []fsm.ShareMember{member}})
			if tc.outcome != 0 {
				w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil)
				w.Note(fsm.SessionChange{Owner: pump, Left: w.place("west"), Outcome: tc.outcome}, nil)
			}
			device, east := w.arrive("east", tc.resumed)
			message := mqtt.AppendPublish(nil, mqtt.V311, mqtt.Publish{Topic: []byte(tc.topic), QoS: 1, ID: 1})
			w.resume("west").send(w.connack(true, 0), message)
			if tc.outcome == 0 {
				east.grant(1)
			}
			device.expect(w.connack(true, 0), message)
			if got, _ := w.carrier.ListReordered(id); slices.Contains(got, pump.Key) != tc.want {
				t.Errorf("reported devices: %v", got)
			}
		})
	}
}

// West stays down, so the shared topic gives up on it and repeats the messages at east.
func TestLossAfterTheMessagesIsReported(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.carrier.timing.outage = soon
	w.tables.Write(&fsm.PutSharedTopic{Filter: commands})
	device, east := w.arrive("east", false)
	w.resume("west").close()
	east.grant(1)
	east.send(w.message(0, 0, "second"))
	device.expect(w.connack(true, 0), w.message(0, 0, "second"))
	topo := w.tables.Topology()
	id, member := topo.SharedTopics[0].ID, fsm.ShareMember{Leg: topo.Cluster("west").Legs()[0], LossMillis: time.Now().UnixMilli()}
	w.tables.Write(&fsm.NoteSharedTopic{ID: id, Members: []fsm.ShareMember{member}})
	await.True(t, "the report", func() bool {
		got, _ := w.carrier.ListReordered(id)
		return slices.Contains(got, pump.Key)
	})
}

func TestGapsNameTheLatestDevicesForAWhile(t *testing.T) {
	var g gaps
	began := time.Now()
	for i, key := range "abcdefghijklml" {
		g.add(began.Add(time.Duration(i)*time.Second), 1, fsm.DeviceKey(key))
	}
	for age, want := range map[time.Duration]string{
		time.Minute: "[l m k j i h g f e d] true", gapMemory + 10*time.Second: "[l m] false", 2 * gapMemory: "[] false",
	} {
		if got := fmt.Sprint(g.list(began.Add(age), 1)); got != want {
			t.Errorf("after %s: %s, want %s", age, got, want)
		}
	}
}
