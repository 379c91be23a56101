package fsm

import "encoding/binary"

// MoveMark is what the record of a device says about the last move that concerns it. It is the memory of a move: a revert returns the devices that
// still have its mark.
type MoveMark struct {
	By      MoveID    // 0: there is none
	Cluster ClusterID // where the device was before
	Node    NodeID    // its binding before
	Stage   MoveStage
}

// MoveStage is how far a device has come in a move. The numbers are stored: append, never renumber.
type MoveStage uint8

// The stages.
const (
	StageListed  MoveStage = 1 // the list of the move names the device; it waits for its turn
	StageIdle    MoveStage = 2 // moved, and it was not connected then
	StageLive    MoveStage = 3 // moved while it was connected, and it has not arrived yet
	StageArrived MoveStage = 4 // moved while it was connected, and it has connected to its new home since
	StageMissing MoveStage = 5 // moved while it was connected, and it did not arrive in time

	// A revert returned the record of a connected device. The mark goes when the device has arrived.
	StageBackLive    MoveStage = 6
	StageBackMissing MoveStage = 7 // it did not arrive in time
)

// Returning reports whether a revert waits for the device.
func (s MoveStage) Returning() bool { return s == StageBackLive || s == StageBackMissing }

// markBytes is a mark in snapshots and checksums.
const markBytes = 4 + 4 + 4 + 1

func (m MoveMark) append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(m.By))
	dst = binary.BigEndian.AppendUint32(dst, uint32(m.Cluster))
	dst = binary.BigEndian.AppendUint32(dst, uint32(m.Node))
	return append(dst, byte(m.Stage))
}

func markFrom(b *[markBytes]byte) MoveMark {
	return MoveMark{
		By: MoveID(binary.BigEndian.Uint32(b[0:])), Cluster: ClusterID(binary.BigEndian.Uint32(b[4:])), Node: NodeID(binary.BigEndian.Uint32(b[8:])),
		Stage: MoveStage(b[12]),
	}
}

func (r *row) setMoved(m MoveMark) {
	r.moved = m
	r.setFlag(flagMoved, m.By != 0 || r.trail != "")
}

// fits reports whether a mark can stand in a row.
func (m MoveMark) fits(r *row, topo *Topology) bool {
	if m == (MoveMark{}) {
		return (r.flags&flagMoved != 0) == (r.trail != "")
	}
	return m.By != 0 && m.Stage >= StageListed && m.Stage <= StageBackMissing && m.Cluster <= topo.lastCluster && m.Node <= topo.lastNode
}

// moveCounts are changes of the progress of moves, gathered while a command is applied. A number that goes down wraps around.
type moveCounts map[MoveID]MoveProgress

func (m moveCounts) add(id MoveID, change func(*MoveProgress)) {
	p := m[id]
	change(&p)
	m[id] = p
}

// leave takes the mark of a row away, because the device leaves the move.
func (m moveCounts) leave(r *row) {
	if r.moved.By == 0 {
		return
	}
	m.add(r.moved.By, func(p *MoveProgress) {
		switch r.moved.Stage {
		case StageLive:
			p.Live--
			p.Diverted++
		case StageMissing:
			p.Live--
			p.Missing--
			p.Diverted++
		case StageBackLive:
			p.BackDiverted++
		case StageBackMissing:
			p.BackMissing--
			p.BackDiverted++
		}
	})
	r.setMoved(MoveMark{})
}

// settle moves a row on to the stage of a device that arrived, or did not.
func (m moveCounts) settle(r *row, stage MoveStage) bool {
	was := r.moved.Stage
	if was.Returning() {
		return m.settleReturn(r, stage)
	}
	if was != StageLive && (was != StageMissing || stage == StageMissing) {
		return false
	}
	mark := r.moved
	mark.Stage = stage
	r.setMoved(mark)
	m.add(mark.By, func(p *MoveProgress) {
		if was == StageMissing {
			p.Missing--
		}
		if stage == StageMissing {
			p.Missing++
		} else {
			p.Arrived++
		}
	})
	return true
}

// settleReturn is settle for a device that a revert waits for.
func (m moveCounts) settleReturn(r *row, stage MoveStage) bool {
	was := r.moved
	m.add(was.By, func(p *MoveProgress) {
		if was.Stage == StageBackMissing {
			p.BackMissing--
		}
		if stage == StageMissing {
			p.BackMissing++
			r.moved.Stage = StageBackMissing
		} else {
			p.BackArrived++
			r.setMoved(MoveMark{})
		}
	})
	return r.moved != was
}
