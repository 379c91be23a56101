package locate

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// CallName is the name under which other gateways reach [Strays.Answer].
const CallName = "strays"

const (
	pollWait = 500 * time.Millisecond // how long a poll without news is held
	idleTime = time.Minute            // without use, after which filters are neither kept nor followed
	// The pause between two scans is at least scanPause, and scanRest times the duration of the last one.
	scanPause = time.Second
	scanRest  = 50
	// headBytes is two numbers. A poll has the generation and the bytes of it that the follower knows. The answer has
	// the generation and its Raft index, and then two bytes for each further bucket.
	headBytes = 16
)

// filter is a Bloom filter of device keys with one hash function.
type filter struct {
	generation uint64 // random; 0: no filter
	index      uint64 // of the tables that it holds for
	bits       [1 << 16 / 64]uint64
	buckets    []byte // the bits in the order in which they were set
}

func bucketOf(key fsm.DeviceKey) uint16 { return uint16(session.KeyHash(key)) }

func (f *filter) contains(bucket uint16) bool { return f.bits[bucket/64]&(1<<(bucket%64)) != 0 }

func (f *filter) addBucket(bucket uint16) (added bool) {
	if f.contains(bucket) {
		return false
	}
	f.bits[bucket/64] |= 1 << (bucket % 64)
	f.buckets = binary.BigEndian.AppendUint16(f.buckets, bucket)
	return true
}

// vouchesFor reports whether all sessions of a key on the filter's gateway are at its recorded leg.
func (f *filter) vouchesFor(r *record) bool {
	return f != nil && f.generation != 0 && r.version <= f.index && f.index <= r.index && !f.contains(r.bucket)
}

// record is what the tables say about a device key.
type record struct {
	bucket  uint16
	home    locator.Home
	leg     fsm.Leg // zero: the tables do not name one
	version uint64  // Raft index of the last change that may have affected leg
	index   uint64  // the tables had reached it before they were read
}

func readRecord(tables *fsm.Tables, key fsm.DeviceKey) record {
	r := record{bucket: bucketOf(key), index: tables.Index()}
	device, _ := tables.Device(key)
	topo := tables.Topology()
	r.home = locator.FindHome(topo, &device)
	if c := r.home.Cluster; c != nil {
		r.version = max(device.Version, c.Version, topo.Settings.Version) // a restore changes the last one
		if r.home.Node != 0 || c.Spec.NodesShare() {
			r.leg = c.LegOf(r.home.Node)
		}
	}
	return r
}

// isAtHome reports whether a session at a place is at the recorded leg.
func (r *record) isAtHome(cluster fsm.ClusterID, node fsm.NodeID) bool {
	return r.home.Cluster != nil && r.home.Cluster.ID == cluster && r.home.Cluster.LegOf(node) == r.leg
}

// Strays keeps the filter of this gateway while somebody follows it.
type Strays struct {
	tables *fsm.Tables
	active atomic.Bool   // new sessions must be noted
	wanted chan struct{} // wakes Run

	mu      sync.Mutex // guards the rest; event loops wait for it
	current *filter    // nil while nobody follows
	next    *filter    // being filled by a scan; may be nil
	changed chan struct{}
	polled  time.Time
}

// NewStrays returns a Strays that has no filter before [Strays.Run].
func NewStrays(tables *fsm.Tables) *Strays {
	return &Strays{tables: tables, wanted: make(chan struct{}, 1), changed: make(chan struct{})}
}

// NoteSession must be called for each new session, once its table lists it. It does not wait.
func (s *Strays) NoteSession(one *session.Session) {
	if !s.active.Load() || one.Key == "" {
		return
	}
	r := readRecord(s.tables, one.Key)
	away := !r.isAtHome(one.Place.Cluster, one.Place.Node)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range [...]*filter{s.current, s.next} {
		if f != nil && (away || r.version > f.index) && f.addBucket(r.bucket) && f == s.current {
			s.wakePolls()
		}
	}
}

func (s *Strays) wakePolls() {
	close(s.changed)
	s.changed = make(chan struct{})
}

func (s *Strays) vouchesFor(r *record) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current.vouchesFor(r)
}

// Run renews the filter from the table of sessions until ctx ends.
func (s *Strays) Run(ctx context.Context, sessions *session.Table) {
	for ctx.Err() == nil {
		began := time.Now()
		if s.beginScan() {
			for one := range sessions.Scan(0, false) {
				s.NoteSession(one)
			}
			s.mu.Lock()
			s.current, s.next = s.next, nil
			s.wakePolls()
			s.mu.Unlock()
		}
		if s.active.Load() {
			sleep.For(ctx, max(scanPause, scanRest*time.Since(began)))
			continue
		}
		select {
		case <-s.wanted:
		case <-ctx.Done():
		}
	}
}

// beginScan starts the next filter, if somebody follows and it could differ from the current one.
func (s *Strays) beginScan() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active.Store(time.Since(s.polled) < idleTime)
	if !s.active.Load() {
		s.current = nil
	} else if index := s.tables.Index(); s.current == nil || s.current.index != index || len(s.current.buckets) > 0 {
		s.next = &filter{generation: rand.Uint64() | 1, index: index}
	}
	return s.next != nil
}

// Answer returns what a follower does not know of the filter. It waits a moment for news.
func (s *Strays) Answer(ctx context.Context, poll []byte) ([]byte, error) {
	if len(poll) < headBytes {
		return nil, fsm.NewError(fsm.CodeInvalid, "", "the request cannot be decoded")
	}
	generation, known := binary.BigEndian.Uint64(poll), binary.BigEndian.Uint64(poll[8:])
	s.mu.Lock()
	s.polled = time.Now()
	f, changed := s.current, s.changed
	news := f == nil && generation != 0 || f != nil && (f.generation != generation || uint64(len(f.buckets)) > known)
	s.mu.Unlock()
	select {
	case s.wanted <- struct{}{}:
	default:
	}
	if !news {
		select {
		case <-changed:
		case <-ctx.Done():
		case <-time.After(pollWait):
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if f = s.current; f == nil {
		return encodeHead(0, 0), nil
	}
	if f.generation != generation || known > uint64(len(f.buckets)) {
		known = 0
	}
	return append(encodeHead(f.generation, f.index), f.buckets[known:]...), nil
}

func encodeHead(a, b uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, a), b)
}
