package fsm

import (
	"slices"
	"strings"
)

// moveAt returns the position of a move, -1 if it is not known.
func (m *model) moveAt(id MoveID) int {
	return slices.IndexFunc(m.moves, func(v Move) bool { return v.ID == id })
}

// count changes the progress of a move, if it is still known.
func (m *model) count(id MoveID, change func(*MoveProgress)) {
	if at := m.moveAt(id); at >= 0 {
		change(&m.moves[at].Progress)
	}
}

// leave is a device that a move does not concern any more.
func (m *model) leave(d *Device) {
	stage := d.Moved.Stage
	m.count(d.Moved.By, func(p *MoveProgress) {
		if stage == StageLive || stage == StageMissing {
			p.Live--
		}
		if stage == StageMissing {
			p.Missing--
		}
	})
	d.Moved = MoveMark{}
}

// settle notes that a device arrived, or did not.
func (m *model) settle(d *Device, to MoveStage) bool {
	was := d.Moved.Stage
	if was != StageLive && was != StageMissing || was == to {
		return false
	}
	d.Moved.Stage = to
	m.count(d.Moved.By, func(p *MoveProgress) {
		if was == StageMissing {
			p.Missing--
		}
		if to == StageMissing {
			p.Missing++
		} else {
			p.Arrived++
		}
	})
	return true
}

func (m *model) open(id MoveID) bool {
	at := m.moveAt(id)
	return at >= 0 && m.moves[at].State <= MoveStopped
}

func (m *model) opened() (open []MoveID) {
	for _, v := range m.moves {
		if m.open(v.ID) {
			open = append(open, v.ID)
		}
	}
	return open
}

// takes is why a cluster takes no devices, CodeOK if it does.
func (m *model) takes(name ClusterName) Code {
	c, ok := m.clusters[name]
	if !ok {
		return CodeInvalid
	}
	if _, ok := c.node(func(n Node) bool { return n.State == NodeUp && !n.Draining && n.Address != "" }); !ok {
		return CodeConflict
	}
	return CodeOK
}

// disputed reports whether an open move, other than self, may have devices of a new one.
func (m *model) disputed(s *MoveSpec, self MoveID) bool {
	for _, id := range m.opened() {
		o := m.moves[m.moveAt(id)].Spec
		touching := o.From == s.From && (o.FromNode == s.FromNode || o.FromNode == "" || s.FromNode == "") || o.From != s.From && (o.From == s.To || o.To == s.From)
		if id != self && !o.Listed && !s.Listed && touching {
			return true
		}
	}
	return false
}

// changeMoves is the model of the four commands that are about moves.
func (m *model) changeMoves(index uint64, c Command) (res Result) {
	refused := func(code Code) Result { return Result{Code: code, Item: -1} }
	switch c := c.(type) {
	case *StartMove:
		from, ok := m.clusters[c.Spec.From]
		_, member := from.node(func(n Node) bool { return n.Name == c.Spec.FromNode })
		switch {
		case c.Spec.From != "" && !ok || c.Spec.FromNode != "" && !member:
			return refused(CodeInvalid)
		case m.takes(c.Spec.To) != CodeOK:
			return refused(m.takes(c.Spec.To))
		case len(m.opened()) >= MaxOpenMoves || m.disputed(&c.Spec, 0):
			return refused(CodeInUse)
		}
		v := Move{ID: MoveID(1), Spec: c.Spec, State: MoveRunning, Started: c.Millis, Last: c.Millis, Version: index, Progress: MoveProgress{Total: c.Total}}
		if len(m.moves) > 0 {
			v.ID = m.moves[len(m.moves)-1].ID + 1
		}
		v.Traced = m.level >= Level7
		if c.Spec.Listed {
			v.State = MoveListing
		}
		m.moves = append(m.moves, v)
		return Result{Version: index, Move: v.ID}
	case *ChangeMove:
		return m.changeMove(index, c)
	case *MoveDevices:
		return m.moveDevices(index, c)
	}
	mark := c.(*MarkMoveDevices)
	at := m.moveAt(mark.Move)
	if at < 0 {
		return refused(CodeNotFound)
	}
	if mark.Stage == StageListed {
		if m.moves[at].State != MoveListing {
			return refused(CodeConflict)
		}
		for i, key := range mark.Keys {
			if by := m.rows[key].Moved.By; by != mark.Move && m.open(by) {
				return Result{Code: CodeInUse, Item: i}
			}
		}
	}
	for _, key := range mark.Keys {
		d, ok := m.rows[key]
		if mark.Stage == StageListed {
			if !ok || d.Moved.By == mark.Move {
				continue
			}
			m.leave(&d)
			d.Moved = MoveMark{By: mark.Move, Stage: StageListed}
		} else if !ok || d.Moved.By != mark.Move || !m.settle(&d, mark.Stage) {
			continue
		}
		m.rows[key] = d
		res.Touched++
	}
	return res
}

func (m *model) changeMove(index uint64, c *ChangeMove) Result {
	at := m.moveAt(c.Move)
	if at < 0 {
		return Result{Code: CodeNotFound, Item: -1}
	}
	v := &m.moves[at]
	old := *v
	may := map[MoveAction]string{ // by the numbers of the states
		MovePause: "23", MoveResume: "234", MoveCancel: "12345", MoveRevert: "234567", MoveBegin: "12", MoveWait: "2", MoveGoOn: "2", MoveStop: "12", MoveFinish: "2",
	}
	if c.IfVersion != nil && *c.IfVersion != v.Version || !strings.Contains(may[c.Action], string(rune('0'+v.State))) {
		return Result{Code: CodeConflict, Item: -1}
	}
	home := v.Spec.To
	if v.Reverting || c.Action == MoveRevert {
		home = v.Spec.From
	}
	returning := v.Reverting && v.State <= MoveStopped || v.State == MoveReverted
	if c.Action == MoveResume || c.Action == MoveRevert && !returning {
		if code := m.takes(home); code != CodeOK && home != "" {
			return Result{Code: code, Item: -1}
		}
	}
	switch c.Action {
	case MovePause:
		v.State, v.Reason, v.Until = MovePaused, "", 0
	case MoveResume:
		if v.State != MoveRunning {
			v.Judged = v.Progress
		}
		v.State, v.Reason, v.Until, v.Last = MoveRunning, "", 0, c.Millis
	case MoveCancel:
		if v.State != MoveCancelled {
			v.State, v.Reason, v.Until, v.Ended = MoveCancelled, c.Reason, 0, c.Millis
		}
	case MoveRevert:
		if returning {
			break
		}
		if m.disputed(&v.Spec, v.ID) {
			return Result{Code: CodeInUse, Item: -1}
		}
		v.State, v.Reverting, v.Reason, v.Until, v.After, v.Last, v.Ended = MoveRunning, true, "", 0, "", c.Millis, 0
	case MoveBegin:
		v.State, v.Last = MoveRunning, c.Millis
	case MoveWait:
		v.Until, v.Reason, v.Wave = c.Until, c.Reason, max(v.Wave, c.Wave)
	case MoveGoOn:
		v.Until, v.Reason, v.Last = 0, "", c.Millis
	case MoveStop:
		v.State, v.Reason, v.Until = MoveStopped, c.Reason, 0
	case MoveFinish:
		v.State, v.Reason, v.Until, v.Ended = MoveDone, "", 0, c.Millis
		if v.Reverting {
			v.State = MoveReverted
		}
	}
	if v.State == old.State && v.Reverting == old.Reverting && v.Reason == old.Reason && v.Until == old.Until && v.Wave == old.Wave {
		*v = old
	} else if c.Action != MoveWait && c.Action != MoveGoOn {
		v.Version = index
	}
	return Result{Version: v.Version}
}

func (m *model) noteStep(key DeviceKey, v *Move) {
	if m.level < Level7 {
		return
	}
	steps := append(slices.Clone(m.trails[key]), v.ID)
	if v.Reverting {
		steps[len(steps)-1] = 0
	}
	if m.trails == nil {
		m.trails = map[DeviceKey][]MoveID{}
	}
	m.trails[key] = steps[max(0, len(steps)-4):]
}

func (m *model) moveDevices(index uint64, c *MoveDevices) (res Result) {
	at := m.moveAt(c.Move)
	switch {
	case at < 0:
		return Result{Code: CodeNotFound, Item: -1}
	case m.moves[at].State != MoveRunning || m.moves[at].After != c.From:
		return Result{Code: CodeConflict, Item: -1}
	}
	v := m.moves[at]
	to, from := m.clusters[v.Spec.To], m.clusters[v.Spec.From]
	if !v.Reverting && !v.Spec.Rebalance && to.most > 0 && m.in(to.id)+len(c.Keys) > to.most {
		return Result{Code: CodeInUse, Item: -1}
	}
	for i, key := range c.Keys {
		d, ok := m.rows[key]
		mine := d.Moved.By == v.ID
		node, member := from.node(func(n Node) bool { return n.Name == v.Spec.FromNode })
		var goes bool
		if v.Reverting {
			_, exists := m.byID(d.Moved.Cluster)
			goes = mine && d.Moved.Stage != StageListed && exists
		} else {
			goes = d.Cluster != 0 && d.Pin == 0 && (mine && d.Moved.Stage == StageListed || !mine && !v.Spec.Listed && !m.open(d.Moved.By)) &&
				(v.Spec.From == "" || d.Cluster == from.id) && (!member || d.Binding == node.ID)
			if v.Spec.Rebalance {
				goes = goes && d.Binding != 0
			} else {
				goes = goes && d.Cluster != to.id
			}
		}
		if !ok || !goes {
			m.moves[at].Progress.Skipped++
			continue
		}
		was := d
		m.leave(&d)
		m.noteStep(key, &v)
		if p := &m.moves[at].Progress; v.Reverting {
			d.Cluster, d.Binding = was.Moved.Cluster, was.Moved.Node
			if d.Binding != 0 {
				d.Seen = m.day
			}
			p.Reverted++
		} else {
			d.Moved = MoveMark{By: v.ID, Cluster: d.Cluster, Node: d.Binding, Stage: StageIdle}
			p.Moved++
			if c.Live[i/8]>>(i%8)&1 == 1 {
				d.Moved.Stage = StageLive
				p.Live++
			}
			d.Cluster, d.Binding = to.id, 0
		}
		if d.Enforce, d.Pace, d.Version = v.Spec.Close, 0, index; d.Enforce == CloseDisconnect {
			d.Enforce = CloseReturn // devices of a move have to come back
		}
		m.rows[key] = d
		res.Touched++
	}
	m.moves[at].After, m.moves[at].Last = c.To, c.Millis
	return res
}

// move is a random command about moves.
func (h history) move(m *model, index uint64) Command {
	if len(m.moves) == 0 || h.IntN(12) == 0 {
		s := MoveSpec{From: h.clusterName(), To: h.clusterName(), Rate: 1, Arrive: 1, Close: pick(h.generator, CloseNextConnect, CloseDisconnect)}
		switch s.Rebalance = s.From == s.To; {
		case s.Rebalance:
		case h.IntN(2) == 0:
			s.Listed, s.From = true, pick(h.generator, "", s.From)
		case h.IntN(3) == 0:
			s.FromNode = h.nodeName()
		}
		return &StartMove{Spec: s, Total: h.Uint32N(100), Millis: h.Int64N(9)}
	}
	v := m.moves[len(m.moves)-1-h.IntN(min(4, len(m.moves)))]
	if v.State == MoveListing && h.IntN(3) > 0 {
		return &MarkMoveDevices{Move: v.ID, Stage: StageListed, Keys: h.some(60)}
	}
	switch h.IntN(9) {
	case 0:
		action := pick(h.generator, MovePause, MoveResume, MoveResume, MoveCancel, MoveRevert, MoveRevert, MoveBegin, MoveWait, MoveGoOn, MoveStop, MoveFinish)
		return &ChangeMove{Move: v.ID + MoveID(h.IntN(20)/19), Action: action, Millis: h.Int64N(9), Reason: pick(h.generator, "", "because"), Until: h.Int64N(3), Wave: h.Uint32N(3), IfVersion: pick(h.generator, nil, nil, nil, ptr(v.Version), h.guard(index))}
	case 1:
		if v.State == MoveListing {
			return &ChangeMove{Move: v.ID, Action: MoveBegin, Millis: h.Int64N(9)}
		}
		return &MarkMoveDevices{Move: v.ID, Stage: pick(h.generator, StageArrived, StageMissing), Keys: h.some(200)}
	case 2, 3:
		return &MarkMoveDevices{Move: v.ID, Stage: pick(h.generator, StageListed, StageArrived, StageMissing), Keys: h.some(100)}
	}
	c := &MoveDevices{Move: v.ID, From: v.After, To: h.keys[h.IntN(len(h.keys))], Keys: h.some(150), Millis: h.Int64N(9)}
	if h.IntN(20) == 0 {
		c.From = "elsewhere"
	}
	for range (len(c.Keys) + 7) / 8 {
		c.Live = append(c.Live, uint8(h.Uint32()))
	}
	return c
}
