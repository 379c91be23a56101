package proxy

import (
	"io"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/health"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestOnlyUnorderedEndsAreLost(t *testing.T) {
	w, _, _ := oneNode(t, func(*fsm.ClusterSpec) {})
	ordered := w.connect(packet3("ordered"), accept3)
	page, _ := w.gw.ListSessions(SessionFilter{}, 0, 1)
	w.gw.CloseSession(page[0].ID, fsm.ClosePlain, CloseAsked)
	_, _ = io.ReadAll(ordered)
	_ = ordered.Close()
	polite := w.connect(packet3("polite"), accept3)
	_, _ = polite.Write(mqtt.ClientDisconnect(mqtt.V311))
	_ = polite.Close()
	_ = w.connect(packet3("vanishes"), accept3).Close()
	eventually(t, "the end of all sessions", func() bool { return w.gw.sessions.Len() == 0 })
	west := w.Topology().Cluster("west").ID
	eventually(t, "one lost session of three", func() bool {
		s := w.gw.Monitor().Answer(health.Question{Samples: []fsm.ClusterID{west}}).Samples[west]
		return s.Count(health.Lost, health.Memory) == 1 && s.Count(health.Accepted, health.Memory) == 2
	})
}

// TestDroppedProbesStartNoStandby has a broker that refuses strangers by closing the connection.
func TestDroppedProbesStartNoStandby(t *testing.T) {
	w, b, _ := oneNode(t, func(*fsm.ClusterSpec) {})
	w.connect(packet3("a"), accept3)
	b.setScript(func(*brokerConn) {})
	west := w.Topology().Cluster("west")
	if !w.gw.probeForStandby(t.Context(), west, west.Nodes[0]) {
		t.Error("a node with a session counts as silent")
	}
	b.stop()
	if w.gw.probeForStandby(t.Context(), west, west.Nodes[0]) {
		t.Error("a stopped node answers")
	}
}
