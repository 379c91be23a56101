package fsm

import (
	"bufio"
	"encoding/binary"
	"io"
	"math"
)

const (
	// maxTrailSteps is how many moves and reverts a record remembers. A step usually takes five bytes.
	maxTrailSteps = 4
	// withTrail is set in the stored stage of a MoveMark if a trail follows the mark, behind one byte of length.
	withTrail = 0x80
)

// trailStep says that a move, or its revert, gave a device another home.
type trailStep struct {
	move   MoveID
	revert bool
	from   Place
	to     Place // without a node until the device has connected there
}

// trail has the last steps of a device, the oldest first, from Level7 on. Unlike the MoveMark it outlasts other changes
// of the record, and it decides nothing. Each step is five varints. A zero before them says that older steps were cut.
type trail string

func newTrail(steps []trailStep, cut bool) trail {
	var b []byte
	if cut || len(steps) > maxTrailSteps {
		b = append(b, 0)
	}
	for _, s := range steps[max(0, len(steps)-maxTrailSteps):] {
		head := uint64(s.move) << 1
		if s.revert {
			head++
		}
		b = binary.AppendUvarint(b, head)
		for _, p := range []Place{s.from, s.to} {
			b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(p.Cluster)), uint64(p.Node))
		}
	}
	return trail(b)
}

func (t trail) isCut() bool { return t != "" && t[0] == 0 }

// listSteps returns nil for a damaged trail.
func (t trail) listSteps() (steps []trailStep) {
	b := []byte(t)
	if t.isCut() {
		b = b[1:]
	}
	for len(b) > 0 {
		var v [5]uint64
		for i := range v {
			var size int
			if v[i], size = binary.Uvarint(b); size <= 0 || v[i]>>1 > math.MaxUint32 {
				return nil
			}
			b = b[size:]
		}
		steps = append(steps, trailStep{
			MoveID(v[0] >> 1), v[0]&1 != 0, Place{ClusterID(v[1]), NodeID(v[2])}, Place{ClusterID(v[3]), NodeID(v[4])},
		})
	}
	return steps
}

// rewrite returns the trail with each step changed.
func (t trail) rewrite(change func(*trailStep)) trail {
	steps := t.listSteps()
	for i := range steps {
		change(&steps[i])
	}
	return newTrail(steps, t.isCut())
}

// fits reports whether a trail from a snapshot is one that these tables could have written.
func (t trail) fits(topo *Topology) bool {
	if t == "" {
		return true
	}
	steps := t.listSteps()
	for _, s := range steps {
		if s.move == 0 || max(s.from.Cluster, s.to.Cluster) > topo.lastCluster || max(s.from.Node, s.to.Node) > topo.lastNode {
			return false
		}
	}
	return topo.Features >= Level7 && len(steps) > 0 && newTrail(steps, t.isCut()) == t
}

// stageBits returns what the stored stage of a mark says about this trail.
func (t trail) stageBits() byte {
	if t == "" {
		return 0
	}
	return withTrail
}

func (t trail) append(dst []byte) []byte {
	if t == "" {
		return dst
	}
	return append(append(dst, byte(len(t))), t...)
}

// readTrail reads what append wrote, if the row's mark announces it.
func (r *row) readTrail(b *bufio.Reader) error {
	if r.moved.Stage&withTrail == 0 {
		return nil
	}
	r.moved.Stage &^= withTrail
	size, err := b.ReadByte()
	if err != nil {
		return err
	}
	text := make([]byte, size)
	_, err = io.ReadFull(b, text)
	r.trail = trail(text)
	return err
}

// noteStep adds to a row that a move has just taken it from the place of old.
func (t *Topology) noteStep(old, r *row, m *Move) {
	if t.Features >= Level7 {
		step := trailStep{m.ID, m.Reverting, Place{old.cluster, old.binding}, Place{r.cluster, r.binding}}
		r.trail = newTrail(append(r.trail.listSteps(), step), r.trail.isCut())
		r.setFlag(flagMoved, true)
	}
}

// noteArrival completes the last step of a marked row with the first node that has accepted the device.
func (r *row) noteArrival(at Place) {
	steps := r.trail.listSteps()
	if last := len(steps) - 1; last >= 0 && steps[last].move == r.moved.By && steps[last].to == (Place{Cluster: at.Cluster}) {
		steps[last].to = at
		r.trail = newTrail(steps, r.trail.isCut())
	}
}

// noteExpiry tells the moves of a row that its trail is lost without an entry in the history.
func (m moveCounts) noteExpiry(r *row) {
	for _, s := range r.trail.listSteps() {
		if !s.revert {
			m.add(s.move, func(p *MoveProgress) { p.Expired++ })
		}
	}
}
