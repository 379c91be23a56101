package health

import (
	"maps"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	// Memory is how long an outcome counts. It exceeds the longest backoff of common clients, two minutes.
	Memory = 3 * time.Minute
	// maxSampled is the most devices of a cluster whose outcomes a gateway keeps.
	maxSampled = 1024
)

// Outcome is what last happened to a device. Gateways send these numbers to each other.
type Outcome uint8

// The outcomes.
const (
	Accepted Outcome = 1
	Refused  Outcome = 2 // the brokers refused the device or did not answer it
	Lost     Outcome = 3 // its session ended without a DISCONNECT from the device or an order from a gateway
)

// Sample has the outcomes of one in 2^Level devices: those whose hash ends in Level zero bits. All gateways pick the
// same devices, so their samples merge without counting a device twice.
type Sample struct {
	Level   int                     `cbor:"1,keyasint,omitempty"`
	Devices map[uint64]DeviceRecord `cbor:"2,keyasint,omitempty"`
}

// DeviceRecord is the last outcome of a device.
type DeviceRecord struct {
	Outcome Outcome       `cbor:"1,keyasint"`
	Age     time.Duration `cbor:"2,keyasint"` // not a time, because the clocks of gateways differ
}

// Merge adds the sample of another gateway. The newer outcome of a device wins.
func (s *Sample) Merge(other Sample) {
	if s.Devices == nil {
		s.Devices = map[uint64]DeviceRecord{}
	}
	for device, r := range other.Devices {
		if have, ok := s.Devices[device]; !ok || r.Age < have.Age {
			s.Devices[device] = r
		}
	}
	s.Level = max(s.Level, other.Level)
	maps.DeleteFunc(s.Devices, func(device uint64, _ DeviceRecord) bool { return !isSampled(device, s.Level) })
}

// Count estimates how many devices have this outcome, no older than maxAge. It is exact at level 0.
func (s *Sample) Count(o Outcome, maxAge time.Duration) (n int) {
	for _, r := range s.Devices {
		if r.Outcome == o && r.Age <= maxAge {
			n++
		}
	}
	return n << s.Level
}

func isSampled(device uint64, level int) bool { return bits.TrailingZeros64(device) >= level }

// Summary is a cluster as one gateway sees it.
type Summary struct {
	Sessions int `cbor:"1,keyasint,omitempty"`
	Peak     int `cbor:"2,keyasint,omitempty"` // most sessions within Memory
	Unserved int `cbor:"3,keyasint,omitempty"` // devices whose last outcome is Refused or Lost
}

// clusterOutcomes is the live sample of one cluster. The more devices connect, the fewer of them take its lock.
type clusterOutcomes struct {
	level atomic.Int32 // written under mu

	mu      sync.Mutex
	devices map[uint64]timedOutcome
	peaks   []sessionCount // falling counts, the oldest first
	summary Summary
}

type timedOutcome struct {
	outcome Outcome
	at      time.Time
}

type sessionCount struct {
	sessions int
	at       time.Time
}

// recordOutcome ignores a stranger, unless the brokers have accepted it lately.
func (c *clusterOutcomes) recordOutcome(device uint64, o Outcome, stranger bool) {
	if !isSampled(device, int(c.level.Load())) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, seen := c.devices[device]; stranger && !seen {
		return
	}
	c.devices[device] = timedOutcome{o, time.Now()}
	for len(c.devices) > maxSampled {
		level := int(c.level.Add(1))
		maps.DeleteFunc(c.devices, func(device uint64, _ timedOutcome) bool { return !isSampled(device, level) })
	}
}

// updateSummary also forgets what is older than Memory.
func (c *clusterOutcomes) updateSummary(now time.Time, sessions int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.peaks) > 0 && c.peaks[len(c.peaks)-1].sessions <= sessions {
		c.peaks = c.peaks[:len(c.peaks)-1]
	}
	c.peaks = append(c.peaks, sessionCount{sessions, now})
	for now.Sub(c.peaks[0].at) > Memory {
		c.peaks = c.peaks[1:]
	}
	c.summary = Summary{Sessions: sessions, Peak: c.peaks[0].sessions}
	level := c.level.Load()
	for device, o := range c.devices {
		if now.Sub(o.at) > Memory {
			delete(c.devices, device)
		} else if o.outcome != Accepted {
			c.summary.Unserved += 1 << level
		}
	}
	if level > 0 && len(c.devices) < maxSampled/8 {
		c.level.Add(-1)
	}
}

func (c *clusterOutcomes) readSummary() Summary {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.summary
}

func (c *clusterOutcomes) copySample() Sample {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := Sample{Level: int(c.level.Load()), Devices: make(map[uint64]DeviceRecord, len(c.devices))}
	for device, o := range c.devices {
		s.Devices[device] = DeviceRecord{o.outcome, time.Since(o.at)}
	}
	return s
}

// NoteAccepted records that a node accepted a device. device is a hash that all gateways agree on.
func (m *Monitor) NoteAccepted(cluster fsm.ClusterID, node fsm.NodeID, device uint64) {
	m.nodes.noteServed(node)
	m.outcomesOf(cluster).recordOutcome(device, Accepted, false)
}

// NoteRefused records that a cluster did not accept a device. known is whether the device has a record.
func (m *Monitor) NoteRefused(cluster fsm.ClusterID, device uint64, known bool) {
	m.outcomesOf(cluster).recordOutcome(device, Refused, !known)
}

// NoteLost records that a session ended although neither the device nor a gateway asked for that.
func (m *Monitor) NoteLost(cluster fsm.ClusterID, device uint64) {
	m.outcomesOf(cluster).recordOutcome(device, Lost, false)
}

func (m *Monitor) outcomesOf(id fsm.ClusterID) *clusterOutcomes {
	c, ok := m.clusters.Load(id)
	if !ok {
		c, _ = m.clusters.LoadOrStore(id, &clusterOutcomes{devices: map[uint64]timedOutcome{}})
	}
	return c.(*clusterOutcomes)
}
