package retained

import (
	"hash/crc32"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// A switch at west writes "off" while the pump is at east. If that has crossed, east's "on" is a later write.
func TestSharedValueThatReturnedIsTheLatest(t *testing.T) {
	for name, tc := range map[string]struct {
		filter string
		loss   time.Duration // after the move to east
		want   string
	}{
		"shared":         {"devices/#", -time.Hour, "on"},
		"perhaps missed": {"devices/#", time.Second, "off"},
		"not shared":     {"groups/#", -time.Hour, "off"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, quirks{}, func(w *world) {
				w.Write(&fsm.PutSharedTopic{Filter: tc.filter})
				note := &fsm.NoteSharedTopic{ID: w.Topology().SharedTopics[0].ID}
				for _, at := range []fsm.Place{placeOf(west), placeOf(east)} {
					leg := w.Topology().ClusterByID(at.Cluster).LegOf(at.Node)
					member := fsm.ShareMember{Leg: leg, Filled: true, LossMillis: time.Now().Add(tc.loss).UnixMilli()}
					note.Members = append(note.Members, member)
				}
				w.Write(note)
				w.setValues(west, values{"state": "on"})
				w.finishCopy(west, east, 0)
				time.Sleep(time.Minute)
				w.setValues(west, values{"state": "off"})
				w.finishCopy(east, west, 0)
				w.wantValues(west, values{"state": tc.want})
				w.finishCopy(west, east, 0)
				w.wantValues(east, values{"state": tc.want})
			})
		})
	}
}

// A switch at east has changed the value while west, where the pump slept, was down.
func TestCopyKeepsAValueThatTheSourceHasMissed(t *testing.T) {
	for missed, want := range map[string]string{"off": "off", "another": "on"} {
		simulate(t, quirks{}, func(w *world) {
			w.Write(&fsm.PutSharedTopic{Filter: "devices/#"})
			id, topic, at := w.Topology().SharedTopics[0].ID, "devices/pump/state", placeOf(west)
			w.Write(&fsm.NoteSharedTopic{ID: id, Writes: fsm.SharedWrites{{
				Topic: topic, Sum: crc32.ChecksumIEEE([]byte(missed)),
				Misses: []fsm.SharedMiss{{Leg: w.Topology().ClusterByID(at.Cluster).LegOf(at.Node), Unheard: true}},
			}}})
			w.setValues(west, values{"state": "on"})
			w.setValues(east, values{"state": "off"})
			w.finishCopy(west, east, 0)
			w.wantValues(east, values{"state": want})
			w.Write(&fsm.NoteSharedTopic{ID: id, Settled: []string{topic}})
			w.finishCopy(east, west, 0)
			w.wantValues(west, values{"state": want})
		})
	}
}

// West has been down, and has yet to get the deletion of garden/scene.
func TestCopyLeavesTheValuesOfSharedGroupsAlone(t *testing.T) {
	for _, filter := range []string{"garden/#", "garden/scene"} {
		for onlyReceives, want := range map[bool]string{false: "", true: "old"} {
			simulate(t, quirks{}, func(w *world) {
				at := placeOf(west)
				member := fsm.ShareMember{Leg: w.Topology().ClusterByID(at.Cluster).LegOf(at.Node), OnlyReceives: onlyReceives}
				w.Write(&fsm.PutSharedTopic{Filter: "garden/scene"})
				w.Write(&fsm.NoteSharedTopic{ID: 1, Members: []fsm.ShareMember{member}})
				w.brokers[west].values = values{"garden/scene": "old", "garden/limit": "1"}
				w.copySubscribed(nil, w.store, "pump", filter)
				got := w.brokers[east].listValues("garden/")
				if got["garden/scene"] != want || (got["garden/limit"] == "1") != (filter == "garden/#") {
					w.t.Errorf("with %s, the new broker has %v; want the scene %q", filter, got, want)
				}
			})
		}
	}
}
