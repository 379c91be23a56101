package fsm

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/dchest/siphash"
)

// The 64 bits of a key's hash, from the highest: its shard, its place in the shard's directory, and at the other end its tag in the page.
const (
	shardBits  = 8
	shardCount = 1 << shardBits
	shardShift = 64 - shardBits
)

// hashKey is the key of SipHash. Devices choose their keys: with a hash that they could compute, a few of them could fill one page.
type hashKey [2]uint64

// hashKeyOf derives the key from the secret that all gateways share, so that a listing goes on at another gateway. Until there is one the key is fixed.
func hashKeyOf(secret []byte) hashKey {
	if len(secret) == 0 {
		return hashKey{}
	}
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte("turnout device table"))
	sum := mac.Sum(nil)
	return hashKey{binary.LittleEndian.Uint64(sum), binary.LittleEndian.Uint64(sum[8:])}
}

func (k hashKey) of(key []byte) uint64 { return siphash.Hash(k[0], k[1], key) }

// deviceTable is a hash table of pages (page.go), made of shards that each have an extendible directory (Fagin et al. 1979): pages are divided
// one by one, so no write waits for a table to be rehashed.
//
// There is one writer at a time, which the caller sees to; it reads without a lock, and takes a shard's lock only to change in place what
// readers can see. What is large, a new slab or the halves of a page, it makes before. Readers take the read lock of one shard for one
// record, or to copy one page (scan).
//
// A pin keeps the state of a moment: pages and directories carry the generation of the table when they were made, and what is not younger than
// the youngest pin is replaced instead of being changed.
type deviceTable struct {
	key    hashKey
	shards [shardCount]shard

	// The writer's.
	gen uint64
	sum uint64 // of the rows' hashes modulo 2^64: it does not depend on order, and a change costs two hashes
	n   int

	counts   clusterCounts
	blocks   timedBlocks
	sessions *sessionIndex

	pinning sync.Mutex
	pins    []uint64      // generations that are pinned, ascending
	pinned  atomic.Uint64 // the last of them, 0 for none
}

type shard struct {
	mu    sync.RWMutex
	pages []page // directory; a page of fewer bits than depth fills several places in a row
	gen   uint64 // of the directory
	n     int    // records; the writer's
	depth uint8
	_     [7]byte // up to a cache line
}

// clusterCounts counts the rows that name a cluster.
type clusterCounts struct {
	mu sync.Mutex
	n  map[ClusterID]int
}

func (c *clusterCounts) of(id ClusterID) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.n[id]
}

func (c *clusterCounts) move(from, to ClusterID) {
	if from == to {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if from != 0 {
		if c.n[from]--; c.n[from] == 0 {
			delete(c.n, from)
		}
	}
	if to != 0 {
		c.n[to]++
	}
}

func newDeviceTable(key hashKey) *deviceTable {
	t := &deviceTable{key: key, gen: 1, counts: clusterCounts{n: map[ClusterID]int{}}, sessions: newSessionIndex()}
	for i := range t.shards {
		t.shards[i].pages = []page{newPage(t.gen, 0, 0, 0, 0)}
		t.shards[i].gen = t.gen
	}
	return t
}

func bytesOf(key DeviceKey) []byte { return unsafe.Slice(unsafe.StringData(string(key)), len(key)) }

// index returns the place of a hash in a directory of the depth.
func index(h uint64, depth uint8) int { return int(h << shardBits >> (64 - depth)) }

// rekeyed returns a table of the same rows under another key of the hash, t itself if that is its own.
func (t *deviceTable) rekeyed(key hashKey) *deviceTable {
	if key == t.key {
		return t
	}
	next := newDeviceTable(key)
	for s := (scan{table: t}); s.load(); {
		for i := range s.page.n() {
			b := s.page.record(i)
			r, _ := recordRow(b)
			next.put(keyIn(b), r)
		}
	}
	next.sessions = t.sessions
	return next
}

func (t *deviceTable) get(key DeviceKey) (row, bool) { return t.lookup(bytesOf(key), true) }

func (t *deviceTable) len() int { return t.n }

// lookup finds a row, with or without its sessions. It does not keep key.
func (t *deviceTable) lookup(key []byte, sessions bool) (r row, ok bool) {
	h := t.key.of(key)
	s := &t.shards[h>>shardShift]
	s.mu.RLock()
	p := s.pages[index(h, s.depth)]
	if at := p.find(byte(h), key); at >= 0 {
		r, _ = decodeRecord(p.record(at), sessions)
		ok = true
	}
	s.mu.RUnlock()
	return r, ok
}

func (t *deviceTable) put(key DeviceKey, r row) {
	t.write(t.locate(t.key.of(bytesOf(key)), key), key, r)
}

// located is what the writer knows of a key until it changes the table.
type located struct {
	hash uint64
	page page // that the key belongs to
	at   int  // in it; -1: it is not there
	row  row  // zero if it is not there
}

// locate finds a key, of which h is the hash, for the writer alone: without a lock.
func (t *deviceTable) locate(h uint64, key DeviceKey) located {
	s := &t.shards[h>>shardShift]
	l := located{hash: h, page: s.pages[index(h, s.depth)]}
	if l.at = l.page.find(byte(h), bytesOf(key)); l.at >= 0 {
		l.row, _ = recordRow(l.page.record(l.at))
	}
	return l
}

// write puts a row where locate found the key, or its place.
func (t *deviceTable) write(l located, key DeviceKey, r row) {
	var buf [maxRecord]byte
	record := appendRecord(buf[:0], key, r)
	s, p := &t.shards[l.hash>>shardShift], l.page
	if l.at >= 0 {
		t.sum -= l.row.sum(key)
	} else {
		p = t.divide(s, l.hash, p)
		s.n++
		t.n++
	}
	t.sum += r.sum(key)
	t.counts.move(l.row.cluster, r.cluster)
	t.blocks.replaceEnd(key, l.row.blockedUntil, r.blockedUntil)
	if r.sessions != "" && l.at >= 0 && !p.fits(l.at, len(record)) {
		p = p.withLittleRoom(t.gen, len(record))
		t.replace(s, l.hash, p)
	}
	t.place(s, l.hash, p, l.at, record)
	t.sessions.replaceRow(&l.row, &r) // last, so that readers of the old row still find its set
}

// warmGroup is for how many keys warm fetches memory at a time: what it fetches must not push itself out of the cache.
const warmGroup = 32

// warm has the processor fetch what locate and write are about to touch for up to warmGroup hashes. In a large table every key is in a few cache
// lines that nobody touched for long; one key after the other the writer would wait for each of them, here they are on their way at the same time.
// What it returns says nothing; it is there so that no compiler takes the loads away.
//
//go:noinline
func (t *deviceTable) warm(hashes []uint64) (touched byte) {
	const line = 64
	var pages [warmGroup]page
	for i, h := range hashes {
		s := &t.shards[h>>shardShift]
		pages[i] = s.pages[index(h, s.depth)]
	}
	for _, p := range pages[:len(hashes)] { // the head and the tags
		touched ^= p[0] ^ p[min(line, len(p)-1)] ^ p[min(2*line, len(p)-1)]
	}
	for _, p := range pages[:len(hashes)] { // where another record goes
		end := len(p) - len(p.data()) + p.used()
		touched ^= p[min(pageHead+p.number(pageRoom)+p.width()*p.n(), len(p)-1)] ^ p[min(end, len(p)-1)] ^ p[min(end+line/2, len(p)-1)]
	}
	return touched
}

// place writes a record into the page of h, in place if that may be and there is room, otherwise into another page in its stead.
func (t *deviceTable) place(s *shard, h uint64, p page, at int, record []byte) {
	if t.owns(p.gen()) && p.fits(at, len(record)) {
		s.mu.Lock()
		p.place(at, byte(h), record)
		s.mu.Unlock()
		if !p.sparse() {
			return
		}
		t.replace(s, h, p.with(t.gen, 0))
		return
	}
	q := p.with(t.gen, len(record))
	q.place(at, byte(h), record)
	t.replace(s, h, q)
}

func (t *deviceTable) remove(key DeviceKey) {
	h := t.key.of(bytesOf(key))
	s := &t.shards[h>>shardShift]
	p := s.pages[index(h, s.depth)]
	at := p.find(byte(h), bytesOf(key))
	if at < 0 {
		return
	}
	old, _ := recordRow(p.record(at))
	t.sum -= old.sum(key)
	t.counts.move(old.cluster, 0)
	t.blocks.replaceEnd(key, old.blockedUntil, 0)
	t.sessions.replaceRow(&old, &row{})
	s.n--
	t.n--
	if t.owns(p.gen()) {
		s.mu.Lock()
		p.drop(at)
		s.mu.Unlock()
		if !p.sparse() {
			return
		}
		p = p.with(t.gen, 0)
	} else {
		p = p.with(t.gen, 0)
		p.drop(at)
	}
	t.replace(s, h, p)
}

// owns reports whether no pin shares what was made in the generation.
func (t *deviceTable) owns(gen uint64) bool { return gen > t.pinned.Load() }

// places returns which part of a directory of the depth belongs to the page of h.
func (p page) places(h uint64, depth uint8) (from, to int) {
	n := 1 << (depth - p.depth())
	from = index(h, depth) &^ (n - 1)
	return from, from + n
}

// replace puts a page where the page of h was.
func (t *deviceTable) replace(s *shard, h uint64, p page) {
	pages := s.pages
	if !t.owns(s.gen) {
		pages = slices.Clone(pages)
	}
	from, to := p.places(h, s.depth)
	s.mu.Lock()
	for i := from; i < to; i++ {
		pages[i] = p
	}
	s.pages = pages
	s.mu.Unlock()
	s.gen = t.gen
}

// divide makes room for one more record in the page of h, as far as it can, and returns the page that it belongs to.
func (t *deviceTable) divide(s *shard, h uint64, p page) page {
	for p.n() >= pageEntries && (p.depth() < s.depth || s.mayDouble()) {
		low, high := t.halves(p)
		depth, pages := s.depth, s.pages
		if p.depth() == depth {
			depth, pages = depth+1, doubled(pages)
		} else if !t.owns(s.gen) {
			pages = slices.Clone(pages)
		}
		from, to := p.places(h, depth)
		half := (from + to) / 2
		s.mu.Lock()
		for i := from; i < half; i++ {
			pages[i], pages[half+i-from] = low, high
		}
		s.pages, s.depth = pages, depth
		s.mu.Unlock()
		s.gen = t.gen
		p = pages[index(h, depth)]
	}
	return p
}

// mayDouble bounds a directory by the records it is for: keys that were made to collide fill one page instead, which is slower and no larger.
// With keys that were not, pages are divided long before.
func (s *shard) mayDouble() bool { return 16*len(s.pages) <= s.n }

func doubled(pages []page) []page {
	out := make([]page, 0, 2*len(pages))
	for _, p := range pages {
		out = append(out, p, p)
	}
	return out
}

// halves divides the records of a page by the next bit of their hashes.
func (t *deviceTable) halves(p page) (low, high page) {
	bit := uint64(1) << (shardShift - 1 - p.depth())
	hashes, sizes := make([]uint64, p.n()), make([]int, p.n())
	var n, live [2]int
	for i := range p.n() {
		b := p.record(i)
		hashes[i], sizes[i] = t.key.of(recordKey(b)), recordSize(b)
		side := 0
		if hashes[i]&bit != 0 {
			side = 1
		}
		n[side]++
		live[side] += sizes[i]
	}
	low, high = newPage(t.gen, p.depth()+1, n[0], live[0], 0), newPage(t.gen, p.depth()+1, n[1], live[1], 0)
	for i, h := range hashes {
		to := low
		if h&bit != 0 {
			to = high
		}
		to.place(-1, byte(h), p.record(i)[:sizes[i]])
	}
	return low, high
}

// pin returns a table of its own with the rows of this moment, which may be changed without touching t, as t without touching it. The
// caller keeps the writer of t away. Until unpin of the generation, t copies what it changes.
func (t *deviceTable) pin() (fork *deviceTable, gen uint64) {
	t.pinning.Lock()
	defer t.pinning.Unlock()
	gen = t.gen
	t.gen++
	t.pins = append(t.pins, gen)
	t.pinned.Store(gen)
	fork = &deviceTable{key: t.key, gen: t.gen, sum: t.sum, n: t.n, pins: []uint64{gen}}
	fork.pinned.Store(gen) // for ever: what it began with is not its own
	fork.counts.n = maps.Clone(t.counts.n)
	fork.sessions = t.sessions.clone()
	for i := range t.shards {
		s := &t.shards[i]
		fork.shards[i] = shard{pages: s.pages, gen: s.gen, n: s.n, depth: s.depth}
	}
	return fork, gen
}

// unpin ends a pin. Nobody may read its table any more. It may be called beside the writer.
func (t *deviceTable) unpin(gen uint64) {
	t.pinning.Lock()
	defer t.pinning.Unlock()
	t.pins = slices.DeleteFunc(t.pins, func(g uint64) bool { return g == gen })
	last := uint64(0)
	if len(t.pins) > 0 {
		last = t.pins[len(t.pins)-1]
	}
	t.pinned.Store(last)
}
