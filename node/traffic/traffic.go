// Package traffic finds the busiest sessions of one gateway. The relay counts only each session's bytes since its
// CONNECT, so a [Meter] reads all counters twice and ranks the differences. That costs nothing between measurements.
package traffic

import (
	"cmp"
	"context"
	"encoding/binary"
	"iter"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/session"
)

// maxMeasurements bounds the memory of a Meter: each measurement keeps about 8 bytes for each session.
const maxMeasurements = 8

// Direction says which bytes decide the rank. Gateways send these numbers to each other.
type Direction uint8

// The values of Direction.
const (
	Both       Direction = 0
	FromDevice Direction = 1
	ToDevice   Direction = 2
)

// Weigh returns the part of a session's traffic that decides its rank.
func (d Direction) Weigh(fromDevice, toDevice uint64) uint64 {
	switch d {
	case FromDevice:
		return fromDevice
	case ToDevice:
		return toDevice
	}
	return fromDevice + toDevice
}

// Reading is the bytes of one session.
type Reading struct {
	ID                   uint64
	Place                session.Place
	Since                time.Time
	FromDevice, ToDevice uint64
	Messages             [2]uint64 // from the device, and to it
}

// ReadTable yields the counters of connected devices in the order of session ids.
func ReadTable(t *session.Table) iter.Seq[Reading] {
	return func(yield func(Reading) bool) {
		for s := range t.Scan(0, false) {
			r := Reading{ID: s.ID, Place: s.Place, Since: s.Since()}
			r.Messages[0], r.Messages[1] = s.Messages()
			if r.FromDevice, r.ToDevice = s.Bytes(); !yield(r) {
				return
			}
		}
	}
}

// Query describes one ranking.
type Query struct {
	Place  session.Place // a zero field selects all
	By     Direction
	Window time.Duration // how long to measure; 0 ranks the bytes since each CONNECT
	Limit  int           // at least 1
	// Messages puts the message counts in the place of all bytes of the Ranking.
	Messages bool
}

func (q *Query) chooseCounters(r *Reading) {
	if q.Messages {
		r.FromDevice, r.ToDevice = r.Messages[0], r.Messages[1]
	}
}

func (q *Query) matches(at session.Place) bool {
	return (q.Place.Cluster == 0 || q.Place.Cluster == at.Cluster) && (q.Place.Node == 0 || q.Place.Node == at.Node)
}

// Ranking is the result of a Query. Its bytes are those of the window.
type Ranking struct {
	Top      []Reading     // the busiest first, without idle sessions
	Sessions int           // all that match the query
	Bytes    uint64        // of all those sessions, in the query's direction
	Elapsed  time.Duration // the real length of the window
}

// Meter ranks sessions. Any goroutine may use it.
type Meter struct {
	readings iter.Seq[Reading]
	slots    chan struct{}
}

// NewMeter returns a Meter. Each pass over readings must yield the current counters in the order of ids.
func NewMeter(readings iter.Seq[Reading]) *Meter {
	return &Meter{readings: readings, slots: make(chan struct{}, maxMeasurements)}
}

// Rank measures for q.Window, and waits first if too many measurements run. It misses sessions that end within the
// window. The error is that of ctx.
func (m *Meter) Rank(ctx context.Context, q Query) (Ranking, error) {
	select {
	case m.slots <- struct{}{}:
		defer func() { <-m.slots }()
	case <-ctx.Done():
		return Ranking{}, ctx.Err()
	}
	if q.Window == 0 {
		return m.rankAgainst(&baseline{}, &q), nil
	}
	windowEnd := time.After(q.Window)
	before := m.readBaseline(&q)
	select {
	case <-windowEnd:
	case <-ctx.Done():
		return Ranking{}, ctx.Err()
	}
	elapsed := time.Since(before.at)
	out := m.rankAgainst(before, &q)
	out.Elapsed = elapsed
	return out, nil
}

func (m *Meter) rankAgainst(before *baseline, q *Query) (out Ranking) {
	weigh := func(r Reading) uint64 { return q.By.Weigh(r.FromDevice, r.ToDevice) }
	var threshold uint64 // a session needs more bytes than this to enter the ranking
	keepBusiest := func() {
		slices.SortFunc(out.Top, func(a, b Reading) int {
			return cmp.Or(cmp.Compare(weigh(b), weigh(a)), cmp.Compare(a.ID, b.ID))
		})
		if len(out.Top) >= q.Limit {
			out.Top, threshold = out.Top[:q.Limit], weigh(out.Top[q.Limit-1])
		}
	}
	for r := range m.readings {
		if !q.matches(r.Place) {
			continue
		}
		q.chooseCounters(&r)
		before.subtractFrom(&r)
		out.Sessions++
		out.Bytes += weigh(r)
		if weigh(r) > threshold {
			if out.Top = append(out.Top, r); len(out.Top) == 2*q.Limit {
				keepBusiest()
			}
		}
	}
	keepBusiest()
	return out
}

// baseline holds the counters at the start of a window. The zero value stands for the time before all sessions.
type baseline struct {
	at      time.Time
	packed  []byte  // three varints for each session: the distance to the previous id, and both counters
	current Reading // the last one that was unpacked
}

func (m *Meter) readBaseline(q *Query) *baseline {
	b, previous := &baseline{at: time.Now()}, uint64(0)
	for r := range m.readings {
		if q.matches(r.Place) {
			q.chooseCounters(&r)
			for _, n := range [...]uint64{r.ID - previous, r.FromDevice, r.ToDevice} {
				b.packed = binary.AppendUvarint(b.packed, n)
			}
			previous = r.ID
		}
	}
	return b
}

// subtractFrom leaves the bytes of the window in r. Call it in the order of ids.
func (b *baseline) subtractFrom(r *Reading) {
	for b.current.ID < r.ID && len(b.packed) > 0 {
		b.current.ID += b.unpackNumber()
		b.current.FromDevice, b.current.ToDevice = b.unpackNumber(), b.unpackNumber()
	}
	switch {
	case b.current.ID == r.ID:
		r.FromDevice -= b.current.FromDevice
		r.ToDevice -= b.current.ToDevice
	case r.Since.Before(b.at):
		// The session entered the table late, for example in an upgrade. Its bytes may be days old.
		r.FromDevice, r.ToDevice = 0, 0
	}
}

func (b *baseline) unpackNumber() uint64 {
	n, size := binary.Uvarint(b.packed)
	b.packed = b.packed[size:]
	return n
}
