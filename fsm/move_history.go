package fsm

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// DeviceMove says that a move, a rebalance or a revert gave a device another home.
type DeviceMove struct {
	Move              MoveID
	Rebalance, Revert bool
	From, To          ClusterName
	FromNode, ToNode  NodeName // empty if the device had none, or has not connected since
	// Seq is the entry of the history that started it, 0 if there is none any more. Of Author, only Token and Millis
	// are known then, or nothing.
	Seq    uint64
	Author Author
}

// MoveDoubt is why the tables cannot tell whether a move took a device.
type MoveDoubt string

// The doubts. Each completes the sentence "… because".
const (
	DoubtRestored  MoveDoubt = "a backup was restored since"
	DoubtForgotten MoveDoubt = "the tables keep only the latest moves and changes"
	DoubtUntraced  MoveDoubt = "records kept only their last move before feature level 7"
	DoubtCut       MoveDoubt = "a record keeps only its last four moves and reverts"
	DoubtRemoved   MoveDoubt = "its record may have been removed since"
	DoubtExpired   MoveDoubt = "its record may have expired since"
)

// DeviceHistory is what moves have done to a device.
type DeviceHistory struct {
	Moves  []DeviceMove           // proven ones, the oldest first
	Doubts map[MoveDoubt][]MoveID // moves, or their reverts, that may be missing from Moves
}

// moveEntries are the entries of the history that tell about the moves of one device.
type moveEntries struct {
	starts, reverts             map[MoveID][]Change
	lastRestore, earlierRestore uint64
	removed                     uint64 // the last entry that may have removed the device's record
	full                        bool   // older entries were dropped
}

func (l changeLog) findMoveEntries(key DeviceKey) moveEntries {
	found := moveEntries{starts: map[MoveID][]Change{}, reverts: map[MoveID][]Change{}, full: len(l.entries) >= MaxChanges}
	for _, e := range l.entries {
		// The searches spare the decoding of thousands of entries for each device.
		has := func(text string) bool { return bytes.Contains(e.body, []byte(text)) }
		removes := has("remove device") && (has("remove devices") || has(string(key)))
		if !removes && !has("start move") && !has("revert move") && !has("start rebalance") && !has(restoreOperation) {
			continue
		}
		c := e.change()
		id, _ := strconv.ParseUint(c.Name, 10, 32)
		switch c.Operation {
		case "start move", "start rebalance":
			found.starts[MoveID(id)] = []Change{c}
		case "revert move":
			if slices.ContainsFunc(c.Values, func(v ChangedValue) bool { return v.Name == "state" }) { // not only --force
				found.reverts[MoveID(id)] = append(found.reverts[MoveID(id)], c)
			}
		case restoreOperation:
			found.earlierRestore, found.lastRestore = found.lastRestore, c.Seq
		case "remove device", "remove devices":
			if c.Device == key || c.Devices != nil && c.Devices.First <= key && key <= c.Devices.Last {
				found.removed = c.Seq
			}
		}
	}
	return found
}

// historyReader reads the history of one device.
type historyReader struct {
	moveEntries
	topo  *Topology
	moves moveLog
	key   DeviceKey
	row   row
	known bool // there is a record
}

// DeviceHistory returns the moves that took a device, and those about which the tables cannot tell.
func (t *Tables) DeviceHistory(key DeviceKey) (out DeviceHistory) {
	s := t.state.Load()
	if s.moves.last() == 0 {
		return out
	}
	h := historyReader{moveEntries: s.changes.findMoveEntries(key), topo: s.topo, moves: s.moves, key: key}
	h.row, h.known = t.rows.Load().lookup(bytesOf(key), true)
	moved, returned := map[MoveID]bool{}, map[MoveID]bool{}
	for _, step := range h.listSteps() {
		out.Moves = append(out.Moves, h.describeStep(step))
		moved[step.move], returned[step.move] = true, step.revert
	}
	for id := MoveID(1); id <= s.moves.last(); id++ {
		if doubt := h.findDoubt(id, moved[id]); doubt != "" && !returned[id] {
			if out.Doubts == nil {
				out.Doubts = map[MoveDoubt][]MoveID{}
			}
			out.Doubts[doubt] = append(out.Doubts[doubt], id)
		}
	}
	return out
}

// listSteps returns the trail, and what the mark or a revert proves beyond it.
func (h *historyReader) listSteps() (steps []trailStep) {
	known, mark := h.row.trail.listSteps(), h.row.moved
	if mark.Stage > StageListed && !slices.ContainsFunc(known, func(s trailStep) bool { return s.move == mark.By }) {
		from, to := Place{mark.Cluster, mark.Node}, Place{Cluster: h.row.cluster}
		known = append(known, trailStep{mark.By, mark.Stage.Returning(), from, to})
	}
	for i, s := range known {
		if s.revert && (i == 0 || known[i-1].move != s.move) {
			steps = append(steps, trailStep{s.move, false, s.to, s.from})
		}
		steps = append(steps, s)
	}
	return steps
}

func (h *historyReader) describeStep(s trailStep) DeviceMove {
	out := DeviceMove{Move: s.move, Revert: s.revert, Rebalance: s.from.Cluster == s.to.Cluster}
	var from, to ClusterName // as the move calls them, in case the clusters are gone
	entries := h.starts[s.move]
	if m := h.moves.find(s.move); m != nil {
		from, to, out.Author = m.Spec.From, m.Spec.To, Author{Token: m.By, Millis: m.Started}
	} else if len(entries) > 0 {
		from, to = entries[0].Cluster, entries[0].Cluster
		if v := entries[0].Values; len(v) > 0 && v[0].Name == "cluster" {
			from, to = ClusterName(v[0].Old), ClusterName(v[0].New)
		}
	}
	if s.revert {
		from, to, entries, out.Author = to, from, h.reverts[s.move], Author{}
	}
	// A revert that was cancelled and begun again has several entries. The record does not say which one took it.
	if len(entries) > 0 {
		last := entries[len(entries)-1]
		out.Seq, out.Author = last.Seq, last.Author
	}
	out.From, out.FromNode = h.namePlace(s.from, from)
	out.To, out.ToNode = h.namePlace(s.to, to)
	return out
}

// namePlace names a cluster and a node. It leaves the node of a removed cluster out.
func (h *historyReader) namePlace(p Place, former ClusterName) (ClusterName, NodeName) {
	c := h.topo.ClusterByID(p.Cluster)
	if c == nil {
		return cmp.Or(former, "(removed cluster)"), ""
	}
	if n, ok := c.Node(p.Node); ok || p.Node == 0 {
		return c.Name, n.Name
	}
	if i := slices.IndexFunc(c.Former, func(n FormerNode) bool { return n.ID == p.Node }); i >= 0 {
		return c.Name, c.Former[i].Name
	}
	return c.Name, "(removed node)"
}

// findDoubt says why the record may lack a step of a move, if it may. moved says that it has the step of the way there.
func (h *historyReader) findDoubt(id MoveID, moved bool) MoveDoubt {
	m, start := h.moves.find(id), uint64(0)
	if entries := h.starts[id]; len(entries) > 0 {
		start = entries[0].Seq
	}
	reverts := h.reverts[id]
	switch restored := h.mayBeUndone(m, start); {
	case m != nil && !strings.HasPrefix(string(h.key), string(m.Spec.Prefix)):
		return ""
	case moved && len(reverts) > 0 && reverts[0].Seq < h.lastRestore && (restored || m == nil || m.State != MoveReverted):
		return DoubtRestored
	case moved:
		return ""
	case restored:
		return DoubtRestored
	case h.known && h.row.version < start, m != nil && m.Progress.Moved == 0:
		return ""
	case m == nil, start == 0 && h.full:
		return DoubtForgotten
	case !m.Traced:
		return DoubtUntraced
	case h.row.trail.isCut():
		return DoubtCut
	case h.removed > start:
		return DoubtRemoved
	case m.Progress.Expired > 0:
		return DoubtExpired
	}
	return ""
}

// mayBeUndone reports whether a restore may have taken steps of a move out of the records. m is nil if the move is
// forgotten. A restore notes in each move whether the backup had its end, until the next change of that move.
func (h *historyReader) mayBeUndone(m *Move, start uint64) bool {
	if m != nil && (m.Reason == reasonUndone || m.Reason == reasonInterrupted || m.Reason == reasonRestored) {
		return true
	}
	return start < h.lastRestore && (m == nil || m.Version != h.lastRestore || start < h.earlierRestore)
}
