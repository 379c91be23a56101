package events

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

const (
	// lookPause is the time between two looks at alarms and at broker nodes that this gateway cannot use.
	lookPause = time.Second
	// maxTableEvents is how many events about the tables are kept.
	maxTableEvents = 1000
)

// tableEvents are events about the replicated tables. They are the same on all gateways, so a reader gets them from the gateway that it asks. Their number
// is the Raft index of a change. Several may have the same.
type tableEvents struct {
	mu     sync.Mutex // guards what follows
	from   uint64     // everything after this index is kept
	index  uint64     // of the latest topology
	events []tableEvent
}

type tableEvent struct {
	index uint64
	event
}

func (t *tableEvents) add(topo *fsm.Topology, events []event, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.index = topo.Index
	for _, e := range events {
		e.Last = now
		t.events = append(t.events, tableEvent{topo.Index, e})
	}
	if more := len(t.events) - maxTableEvents; more > 0 {
		t.from = t.events[more-1].index
		t.events = slices.Clone(t.events[more:])
	}
}

// begin forgets what was before this topology.
func (t *tableEvents) begin(topo *fsm.Topology) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.from, t.index, t.events = topo.Index, topo.Index, nil
}

// after returns the events after an index, and whether some are gone.
func (t *tableEvents) after(index uint64) (found []tableEvent, last uint64, gone bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.events {
		if t.events[i].index > index {
			found = append(found, t.events[i])
		}
	}
	return found, t.index, index < t.from
}

// Run notes changes of the tables, of alarms and of broker nodes until ctx ends.
func (h *Hub) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { h.watchTables(ctx) })
	var before map[condition]event // nil: nobody was interested
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-time.After(sleep.UntilRound(lookPause)):
			if !h.ring.wanted(now) {
				before = nil
				continue
			}
			next := h.listConditions()
			if before != nil {
				h.ring.add(now, changedConditions(before, next)...)
			}
			before = next
		}
	}
}

func (h *Hub) watchTables(ctx context.Context) {
	topo := h.tables.Topology()
	h.tableEvents.begin(topo)
	for {
		next, err := h.tables.WaitTopology(ctx, topo)
		if err != nil {
			return
		}
		if next.Index < topo.Index { // a backup was restored
			h.tableEvents.begin(next)
		} else {
			h.tableEvents.add(next, compareTopologies(topo.Replicated(), next.Replicated()), time.Now())
		}
		topo = next
	}
}

// condition is something that is so at this gateway until it ends: an alarm or a failing node.
type condition struct {
	kind, name string
	node       fsm.NodeID
}

func (h *Hub) listConditions() map[condition]event {
	out := map[condition]event{}
	for _, a := range h.alarms() {
		out[condition{kind: "alarm", name: a.Name}] = event{kind: "alarm", state: "on", Entry: connlog.Entry{Reason: a.Name, Text: a.Text}}
	}
	topo := h.tables.Topology()
	for _, x := range h.failures() {
		if c := topo.ClusterOfNode(x.Node); c != nil {
			n, _ := c.Node(x.Node)
			out[condition{kind: "node", node: x.Node}] = event{kind: "node", state: "failing", Entry: connlog.Entry{
				Cluster: string(c.Name), Node: string(n.Name), Reason: string(x.Cause.Reason), Text: x.Cause.Text,
			}}
		}
	}
	return out
}

// changedConditions returns what began and what ended.
func changedConditions(before, after map[condition]event) (out []event) {
	for k, e := range after {
		if _, was := before[k]; !was {
			out = append(out, e)
		}
	}
	for k, e := range before {
		if _, is := after[k]; is {
			continue
		}
		e.state = "off"
		if e.kind == "node" {
			e.state, e.Reason, e.Text = "serving", "", ""
		}
		out = append(out, e)
	}
	return out
}

// compareTopologies returns what changed among broker nodes and gateways.
func compareTopologies(before, after *fsm.Topology) (out []event) {
	for _, c := range after.Clusters {
		if old := before.ClusterByID(c.ID); old != c {
			out = append(out, compareNodes(old, c)...)
			if was := old != nil && old.OnStandby; was != c.OnStandby {
				out = append(out, event{kind: "cluster", state: map[bool]string{true: "standby", false: "back"}[c.OnStandby], Entry: connlog.Entry{Cluster: string(c.Name)}})
			}
		}
	}
	for i := range after.Gateways {
		if _, was := before.Gateway(after.Gateways[i].ID); !was {
			out = append(out, event{kind: "gateway", state: "joined", gateway: &after.Gateways[i]})
		}
	}
	for i := range before.Gateways {
		if _, is := after.Gateway(before.Gateways[i].ID); !is {
			out = append(out, event{kind: "gateway", state: "left", gateway: &before.Gateways[i]})
		}
	}
	return out
}

// compareNodes returns what changed among the nodes of a cluster. before is nil for a new one.
func compareNodes(before, after *fsm.Cluster) (out []event) {
	add := func(n *fsm.Node, state string) {
		out = append(out, event{kind: "node", state: state, Entry: connlog.Entry{Cluster: string(after.Name), Node: string(n.Name)}})
	}
	for i := range after.Nodes {
		n := &after.Nodes[i]
		var old fsm.Node
		was := false
		if before != nil {
			old, was = before.Node(n.ID)
		}
		if !was {
			add(n, "added")
			continue
		}
		if old.State != n.State {
			add(n, n.State.String())
		}
		if old.Draining != n.Draining {
			add(n, map[bool]string{true: "draining", false: "undrained"}[n.Draining])
		}
	}
	if before == nil {
		return out
	}
	for i := range before.Nodes {
		if _, is := after.Node(before.Nodes[i].ID); !is {
			add(&before.Nodes[i], "removed")
		}
	}
	return out
}
