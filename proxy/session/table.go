package session

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

const (
	// Sessions are spread over shards, so that event loops seldom wait for each other. A key has one shard.
	shardBits = 6
	// An id is the number of the shard, followed by idBits for the session. So the shards in order give all sessions
	// by id. Ids stay below 2^53, which every JSON parser can read exactly.
	idBits = 42
	// ScanBatch is the largest number of entries that a search looks at under one lock, which event loops wait for.
	ScanBatch = 512
)

// Table holds sessions. Several may have the same key. Ids are never reused. Any goroutine may call the methods.
type Table struct {
	Clock *Clock
	// EndRelay passes an ending to the relay. Tests without connections replace it.
	EndRelay func(*Session, relay.Ending)
	// NoteLeft is called once for each session, as soon as its device is no longer connected. It returns the reason
	// for the Watcher. It may be nil.
	NoteLeft func(*Session, relay.Stats, *Ending) string
	// KeepNode may take over the connection to a node that is slow to close after a DISCONNECT. It may be nil.
	KeepNode func(relay.SlowNode) bool
	// NoteAdopted is called on the loop of each new session, once the table lists it. It may be nil.
	NoteAdopted func(*Session)
	// NoteInherited and NoteReleased take the Watcher's place for a session that came from the previous process or went
	// to the next one. They run on its loop, while the table lists it. Both may be nil.
	NoteInherited, NoteReleased func(*Session)

	watcher   atomic.Pointer[Watcher]
	ended     func(*Session, relay.Stats, *Ending)
	total     atomic.Int64
	connected atomic.Int64                 // of these, sessions whose device has not left
	keyless   atomic.Uint32                // spreads sessions without a key over the shards
	skipped   uint64                       // see SkipIDs
	profiles  [256]atomic.Pointer[profile] // recently used ones, by hash
	shards    [1 << shardBits]shard
}

type shard struct {
	mu     sync.Mutex
	lastID uint64
	byID   []entry             // sorted; only inherited sessions are inserted before its end
	holes  int                 // entries of byID whose session has ended
	byKey  map[uint64]*Session // KeyHash → first session of its list
	// byClient finds devices whose client identifier differs from their key, because very many may share that key.
	byClient map[uint64]*Session // DeviceHash.Client → newest session
	places   map[Place]int
	endings  map[*Session]*Ending  // see Session.Close
	waiters  map[*Session][]func() // see Session.AfterDeviceLeft
}

type entry struct {
	id      uint64
	session *Session // nil: it has ended
}

// NewTable returns an empty table. It calls ended on the loop of each session that has ended, with the argument of
// [Session.Close] or nil.
func NewTable(ended func(*Session, relay.Stats, *Ending)) *Table {
	t := &Table{Clock: newClock(), EndRelay: (*Session).End, ended: ended}
	for i := range t.shards {
		t.shards[i] = shard{
			lastID: uint64(i) << idBits, byKey: map[uint64]*Session{}, byClient: map[uint64]*Session{},
			places: map[Place]int{}, endings: map[*Session]*Ending{}, waiters: map[*Session][]func(){},
		}
	}
	return t
}

// KeyHash is the hash under which a table files a device key.
func KeyHash(key fsm.DeviceKey) uint64 { return xxhash.Sum64String(string(key)) }

// shardOf uses the top bits of a KeyHash, because the map byKey uses those below.
func (t *Table) shardOf(hash uint64) *shard { return &t.shards[hash>>(64-shardBits)] }

func (s *Session) lockShard() *shard {
	sh := &s.table.shards[s.ID>>idBits]
	sh.mu.Lock()
	return sh
}

// Adopt makes a session of two connections, which the relay owns and closes from now on. Call it on their event loop,
// and call Start in the same turn.
func (t *Table) Adopt(info Info, pair relay.Pair) *Session {
	s := newSession(t, &info)
	pair.Owner = s
	s.Adopt(pair)
	hash := KeyHash(s.Key)
	sh := t.shardOf(hash)
	if s.Key == "" {
		sh = &t.shards[t.keyless.Add(1)%(1<<shardBits)]
	}
	t.addSession(sh, hash, s)
	if t.NoteAdopted != nil {
		t.NoteAdopted(s)
	}
	t.tellWatcher(s, "")
	return s
}

// addSession files a session whose key has this hash, and gives it an id unless it has one.
func (t *Table) addSession(sh *shard, hash uint64, s *Session) {
	client, filed := clientHash(s.Key, s.ClientID())
	t.total.Add(1)
	t.connected.Add(1)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	at := len(sh.byID)
	if s.ID == 0 {
		sh.lastID++
		s.ID = sh.lastID
	} else {
		at = sh.positionAfter(s.ID - 1)
	}
	sh.byID = slices.Insert(sh.byID, at, entry{s.ID, s})
	sh.places[s.Place]++
	if s.Key != "" {
		sh.linkKey(hash, s)
	}
	if filed {
		sh.linkClient(client, s)
	}
}

// clientHash returns the key in shard.byClient. filed is false for a device that does not belong there.
func clientHash(key fsm.DeviceKey, clientID string) (hash uint64, filed bool) {
	if clientID == string(key) {
		return 0, false
	}
	d, ok := HashDevice(key, clientID)
	return d.Client, ok
}

// removeSession returns what the table kept for the session.
func (t *Table) removeSession(s *Session) (ending *Ending, waiters []func()) {
	client, filed := clientHash(s.Key, s.ClientID())
	sh := s.lockShard()
	defer sh.mu.Unlock()
	if filed {
		sh.unlinkClient(client, s)
	}
	if s.Key != "" {
		sh.unlinkKey(KeyHash(s.Key), s)
	}
	if !s.left {
		sh.uncountPlace(s)
		t.connected.Add(-1)
	}
	ending, waiters = sh.endings[s], sh.waiters[s]
	delete(sh.endings, s)
	delete(sh.waiters, s)
	sh.byID[sh.positionAfter(s.ID)-1].session = nil
	if sh.holes++; sh.holes > 32 && sh.holes > len(sh.byID)/2 {
		sh.dropHoles()
	}
	t.total.Add(-1)
	return ending, waiters
}

// Len returns the number of sessions, including those whose device has left.
func (t *Table) Len() int { return int(t.total.Load()) }

// Connected returns the number of connected devices.
func (t *Table) Connected() int { return int(t.connected.Load()) }

// Get returns the session with this id, nil when it has ended.
func (t *Table) Get(id uint64) *Session {
	sh := &t.shards[id>>idBits%(1<<shardBits)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return sh.lookUp(id)
}

// Counts returns the number of connected devices by place.
func (t *Table) Counts() map[Place]int {
	sum := map[Place]int{}
	for i := range t.shards {
		sh := &t.shards[i]
		sh.mu.Lock()
		for p, n := range sh.places {
			sum[p] += n
		}
		sh.mu.Unlock()
	}
	return sum
}

// The callers of the following methods hold shard.mu.

// positionAfter returns the position in byID of the first entry with a higher id.
func (sh *shard) positionAfter(id uint64) int {
	i, found := slices.BinarySearchFunc(sh.byID, id, func(e entry, id uint64) int { return cmp.Compare(e.id, id) })
	if found {
		i++
	}
	return i
}

func (sh *shard) lookUp(id uint64) *Session {
	if i := sh.positionAfter(id) - 1; i >= 0 && sh.byID[i].id == id {
		return sh.byID[i].session
	}
	return nil
}

func (sh *shard) uncountPlace(s *Session) {
	if sh.places[s.Place]--; sh.places[s.Place] == 0 {
		delete(sh.places, s.Place)
	}
}

func (sh *shard) linkKey(hash uint64, s *Session) {
	first := sh.byKey[hash]
	if first == nil {
		s.next, s.prev, sh.byKey[hash] = s, s, s
		return
	}
	before := first.prev
	if s.ID < first.ID {
		sh.byKey[hash] = s
	} else if s.ID < before.ID {
		// Only an inherited session has to search. If very many share its key, byID has a neighbour sooner than the list.
		for at := sh.positionAfter(s.ID) - 1; before.ID > s.ID; {
			before, at = before.prev, max(at-1, 0)
			if near := sh.byID[at].session; near != nil && near.Key == s.Key {
				before = near
			}
		}
	}
	s.next, s.prev = before.next, before
	s.prev.next, s.next.prev = s, s
}

func (sh *shard) linkClient(hash uint64, s *Session) {
	newest := sh.byClient[hash]
	link := &newest
	for *link != nil && (*link).ID > s.ID {
		link = &(*link).details.older
	}
	s.details.older, *link = *link, s
	sh.byClient[hash] = newest
}

func (sh *shard) unlinkKey(hash uint64, s *Session) {
	s.prev.next, s.next.prev = s.next, s.prev
	if s.next == s {
		delete(sh.byKey, hash)
	} else if sh.byKey[hash] == s {
		sh.byKey[hash] = s.next
	}
	s.next, s.prev = nil, nil
}

func (sh *shard) unlinkClient(hash uint64, s *Session) {
	newest := sh.byClient[hash]
	link := &newest
	for *link != s {
		link = &(*link).details.older
	}
	*link, s.details.older = s.details.older, nil
	if sh.byClient[hash] = newest; newest == nil {
		delete(sh.byClient, hash)
	}
}

// dropHoles removes the entries of sessions that have ended, and frees memory that only a storm needed.
func (sh *shard) dropHoles() {
	sh.byID, sh.holes = slices.DeleteFunc(sh.byID, func(e entry) bool { return e.session == nil }), 0
	if cap(sh.byID) > 4*len(sh.byID)+64 {
		sh.byID, sh.endings = slices.Clone(sh.byID), maps.Collect(maps.All(sh.endings))
	}
}
