package fsm

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"
)

// sessionIndex holds the subscription sets of a device table, and counts that follow from its rows. The writer of the
// table reads it without the lock.
type sessionIndex struct {
	mu      sync.RWMutex
	sets    map[setID]usedSet
	ids     map[subscriptionSet]setID
	filters map[uint64]int32 // hash of a filter → sets that have it
	last    setID
	bytes   int               // of all sets
	sum     uint64            // of all sets, and last
	held    map[ClusterID]int // devices that have something to fetch from a cluster
	byMove  map[moveOutcome]int
}

type usedSet struct {
	set   subscriptionSet
	users int
}

type moveOutcome struct {
	move     MoveID
	session  CarryOutcome
	retained RetainedOutcome
}

func newSessionIndex() *sessionIndex {
	return &sessionIndex{
		sets: map[setID]usedSet{}, ids: map[subscriptionSet]setID{}, held: map[ClusterID]int{},
		byMove: map[moveOutcome]int{}, filters: map[uint64]int32{},
	}
}

func (x *sessionIndex) clone() *sessionIndex {
	return &sessionIndex{
		sets: maps.Clone(x.sets), ids: maps.Clone(x.ids), last: x.last, bytes: x.bytes, sum: x.sum,
		held: maps.Clone(x.held), byMove: maps.Clone(x.byMove), filters: maps.Clone(x.filters),
	}
}

func hashSet(id setID, set subscriptionSet) uint64 {
	return xxhash.Sum64(append(binary.BigEndian.AppendUint64(nil, uint64(id)), set...))
}

func (x *sessionIndex) findSet(id setID) (subscriptionSet, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	used, ok := x.sets[id]
	return used.set, ok || id == 0
}

// findID returns the id that a set has, or would get from addSet. ok is false if there is no room for it.
func (x *sessionIndex) findID(set subscriptionSet, level Features) (id setID, ok bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if id, ok := x.ids[set]; ok || set == "" {
		return id, true
	}
	if level < Level7 {
		return x.last + 1, x.hasRoom(set, 1)
	}
	isNew := func(s Subscription) bool { return x.filters[xxhash.Sum64String(s.Filter)] == 0 }
	return x.last + 1, !x.isFull() || x.hasRoom(set, reserveFactor) && !slices.ContainsFunc(set.decode(), isNew)
}

func (x *sessionIndex) hasRoom(set subscriptionSet, factor int) bool {
	return len(x.sets) < factor*MaxSubscriptionSets && x.bytes+len(set) <= factor*MaxSubscriptionSetBytes
}

// isFull reports whether the table lacks room for the largest set.
func (x *sessionIndex) isFull() bool {
	return len(x.sets) >= MaxSubscriptionSets || x.bytes+MaxSubscriptionBytes > MaxSubscriptionSetBytes ||
		len(x.filters) >= maxDistinctFilters
}

func (x *sessionIndex) countFilters(set subscriptionSet, n int32) {
	for _, sub := range set.decode() {
		addCount(x.filters, xxhash.Sum64String(sub.Filter), n)
	}
}

// addSet stores a set whose id is above all others. The caller then writes a row that uses it.
func (x *sessionIndex) addSet(id setID, set subscriptionSet) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.sets[id], x.ids[set] = usedSet{set: set}, id
	x.bytes += len(set)
	x.countFilters(set, 1)
	x.sum += hashSet(id, set)
	x.raiseLast(id)
}

func (x *sessionIndex) raiseLast(id setID) { x.sum, x.last = x.sum+uint64(id-x.last), id }

// replaceRow follows the change of a row. A set goes with its last user.
func (x *sessionIndex) replaceRow(old, now *row) {
	if old.sessions == now.sessions && (old.sessions == "" || old.moved == now.moved) {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.countRow(now, 1)
	x.countRow(old, -1)
}

func (x *sessionIndex) countRow(r *row, n int) {
	for slot, u := 0, uvarints(r.sessions); u != ""; slot++ {
		s := u.nextSession()
		if x.countUser(s.set, n); s.notesOnly {
			continue
		}
		if s.At.Cluster != 0 && (!s.Clean || s.phase == phaseDue) { // a clean device still has its retained messages
			addCount(x.held, s.At.Cluster, n)
		}
		for _, l := range s.Left {
			if l.Outcome.Waiting() {
				addCount(x.held, l.Cluster, n)
			}
		}
		move := s.revert
		if r.moved.Stage > StageListed {
			move = r.moved.By
		}
		if slot == 0 && move != 0 && !s.isEmpty() {
			session, retained := s.Outcome()
			addCount(x.byMove, moveOutcome{move, session, retained}, n)
		}
	}
}

func (x *sessionIndex) countUser(id setID, n int) {
	used, ok := x.sets[id]
	if !ok {
		return
	}
	if used.users += n; used.users > 0 {
		x.sets[id] = used
		return
	}
	delete(x.sets, id)
	delete(x.ids, used.set)
	x.bytes -= len(used.set)
	x.countFilters(used.set, -1)
	x.sum -= hashSet(id, used.set)
}

func addCount[K comparable, N int | int32](counts map[K]N, key K, n N) {
	if counts[key] += n; counts[key] == 0 {
		delete(counts, key)
	}
}

// CarryCount is the number of devices with one result.
type CarryCount struct {
	Session  CarryOutcome
	Retained RetainedOutcome
	Devices  int
}

// CountCarried says what became of the sessions of the devices whose home a move, or its revert, changed last.
func (t *Tables) CountCarried(move MoveID) (counts []CarryCount) {
	x := t.rows.Load().sessions
	x.mu.RLock()
	defer x.mu.RUnlock()
	for key, n := range x.byMove {
		if key.move == move {
			counts = append(counts, CarryCount{key.session, key.retained, n})
		}
	}
	slices.SortFunc(counts, func(a, b CarryCount) int {
		return cmp.Or(cmp.Compare(a.Session, b.Session), cmp.Compare(a.Retained, b.Retained))
	})
	return counts
}

// CountHeld returns how many devices have something to fetch from a cluster. Its removal needs force unless that is 0.
func (t *Tables) CountHeld(cluster ClusterID) int {
	x := t.rows.Load().sessions
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.held[cluster]
}

// CountSubscriptionSets returns the number of distinct subscription sets, and their size in bytes.
func (t *Tables) CountSubscriptionSets() (sets, bytes int) {
	x := t.rows.Load().sessions
	x.mu.RLock()
	defer x.mu.RUnlock()
	return len(x.sets), x.bytes
}

// SubscriptionSetsFull reports whether the table of subscription sets refuses new filters.
func (t *Tables) SubscriptionSetsFull() bool {
	x := t.rows.Load().sessions
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.isFull()
}
