package fsm

func (t *Tables) applyMoveDevices(index uint64, c *MoveDevices) Result {
	topo, m := t.topo.Load(), t.moves.find(c.Move)
	switch {
	case m == nil:
		return refusal(NewError(CodeNotFound, "move", "no such move"))
	case m.State != MoveRunning || m.After != c.From:
		return refusal(NewError(CodeConflict, "state", "the move has changed since"))
	}
	to := topo.Cluster(m.Spec.To)
	if !m.Reverting {
		switch {
		case to == nil:
			return refusal(NewError(CodeNotFound, "to", "no such cluster"))
		case !m.Spec.Rebalance && to.Spec.MaxDevices > 0 && t.devices.counts.of(to.ID)+len(c.Keys) > int(to.Spec.MaxDevices):
			return refusal(NewError(CodeInUse, "to", "the cluster has no room for more devices: its max_devices is %d", to.Spec.MaxDevices))
		}
	}
	batch := moveBatch{move: m, topo: topo, open: map[MoveID]bool{}, counts: t.counts, index: index}
	for _, m := range t.moves.open() {
		batch.open[m.ID] = true
	}
	if from := topo.Cluster(m.Spec.From); from != nil {
		batch.from = from.ID
		if n, ok := from.NodeByName(m.Spec.FromNode); ok {
			batch.fromNode = n.ID
		}
	}
	touched, revert := 0, MoveID(0)
	if m.Reverting {
		revert = m.ID
	}
	for i, key := range c.Keys {
		old, known := t.devices.get(key)
		r, ok := old, false
		live := i/8 < len(c.Live) && c.Live[i/8]&(1<<(i%8)) != 0
		if m.Reverting {
			ok = known && batch.back(&r, live && c.Track)
		} else {
			ok = known && batch.give(&r, to.ID, live)
		}
		t.counts.add(m.ID, func(p *MoveProgress) {
			if ok && !live && c.Partial {
				p.Unchecked++
			}
			switch {
			case !ok:
				p.Skipped++
			case m.Reverting:
				p.Reverted++
				if r.moved.Stage == StageBackLive {
					p.BackLive++
				}
			default:
				p.Moved++
				if r.moved.Stage == StageLive {
					p.Live++
				}
			}
		})
		if ok {
			touched++
			topo.noteStep(&old, &r, m)
			topo.keepSessions(&old, &r, revert)
			t.devices.put(key, r)
		}
	}
	recent := RecentBatch{Move: m.ID, Index: index, Millis: c.Millis, Keys: c.Keys, OrdersBefore: t.closeOrders}
	if touched > 0 && m.Spec.Close != CloseNextConnect {
		t.noteCloseOrder(index)
	}
	recent.OrdersAfter = t.closeOrders
	t.batches.addBatch(recent)
	next := *m
	next.After, next.Last, next.Tracked = c.To, c.Millis, m.Tracked || c.Track
	t.moves = t.moves.with(&next)
	return Result{Touched: touched}
}

// moveBatch judges and changes the rows of one batch.
type moveBatch struct {
	move     *Move
	topo     *Topology
	open     map[MoveID]bool
	from     ClusterID // 0: any
	fromNode NodeID    // 0: any
	counts   moveCounts
	index    uint64
}

// takes reports whether a move takes a device now, as far as the tables decide it: pattern, share and prefix are those of the plan.
func (b *moveBatch) takes(r *row, to ClusterID) bool {
	s := &b.move.Spec
	switch {
	case r.moved.By == b.move.ID && r.moved.Stage != StageListed, s.Listed && r.moved.By != b.move.ID: // it had its turn, or somebody has changed it
		return false
	case r.moved.By != b.move.ID && b.open[r.moved.By]: // another move has it
		return false
	case r.pin != 0, r.cluster == 0, s.From != "" && r.cluster != b.from, b.fromNode != 0 && r.binding != b.fromNode:
		return false
	case s.PlacedOnly && !r.isPlaced():
		return false
	case s.Rebalance:
		return r.binding != 0
	}
	return r.cluster != to
}

// give changes a row, unless the device is to stay.
func (b *moveBatch) give(r *row, to ClusterID, live bool) bool {
	if !b.takes(r, to) {
		return false
	}
	mark := MoveMark{By: b.move.ID, Cluster: r.cluster, Node: r.binding, Stage: StageIdle}
	if live {
		mark.Stage = StageLive
	}
	b.counts.leave(r) // an earlier move
	r.setMoved(mark)
	r.cluster, r.binding, r.version = to, 0, b.index // seen stays: a device that never comes back expires as before
	r.setClose(CloseOrder{Mode: b.move.Spec.Close.returning()})
	return true
}

// back returns a row to where the move found it, unless somebody has changed it since. A node that has left is no home any more.
func (b *moveBatch) back(r *row, await bool) bool {
	mark := r.moved
	if mark.By != b.move.ID || mark.Stage == StageListed || mark.Stage.Returning() || b.topo.ClusterByID(mark.Cluster) == nil {
		return false
	}
	b.counts.leave(r)
	if await {
		r.setMoved(MoveMark{By: mark.By, Cluster: r.cluster, Node: r.binding, Stage: StageBackLive})
	}
	r.cluster, r.binding, r.version = mark.Cluster, mark.Node, b.index
	if r.binding != 0 {
		r.setSeen(b.topo.Day)
	}
	r.setClose(CloseOrder{Mode: b.move.Spec.Close.returning()})
	return true
}

func (t *Tables) applyMarkMoveDevices(c *MarkMoveDevices) Result {
	m := t.moves.find(c.Move)
	switch {
	case m == nil:
		return refusal(NewError(CodeNotFound, "move", "no such move"))
	case c.Stage == StageListed && m.State != MoveListing:
		return refusal(NewError(CodeConflict, "state", "the list of the move is complete"))
	case c.Stage == StageListed:
		if i := t.taken(c); i >= 0 {
			return refuseItem(i, CodeInUse, "keys", "another move has this device and has not ended")
		}
	}
	var res Result
	for _, key := range c.Keys {
		r, ok := t.devices.get(key)
		switch {
		case !ok:
			continue
		case c.Stage == StageListed:
			if r.moved.By == m.ID {
				continue
			}
			t.counts.leave(&r)
			r.setMoved(MoveMark{By: m.ID, Stage: StageListed})
		case r.moved.By != m.ID || !t.counts.settle(&r, c.Stage):
			continue
		}
		res.Touched++
		t.devices.put(key, r) // and no new version: nothing that an operator wrote has changed
	}
	return res
}

// taken returns the position of a device that another open move has, -1 if there is none.
func (t *Tables) taken(c *MarkMoveDevices) int {
	for i, key := range c.Keys {
		r, _ := t.devices.get(key)
		if r.moved.By == 0 || r.moved.By == c.Move {
			continue
		}
		if m := t.moves.find(r.moved.By); m != nil && m.State.Open() {
			return i
		}
	}
	return -1
}

// bindMoved looks after the mark of a device that gets a binding. was is the cluster of its record before.
func (t *Tables) bindMoved(r *row, was ClusterID) {
	switch {
	case r.cluster != was, t.moves.find(r.moved.By) == nil: // a routing rule led it elsewhere, or the move is forgotten
		t.counts.leave(r)
	default:
		t.counts.settle(r, StageArrived)
	}
}
