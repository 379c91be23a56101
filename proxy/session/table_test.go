package session

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"
	"unsafe"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

func TestLiveSessionFields(t *testing.T) {
	for _, tc := range []struct {
		key, client, remote string
		want                string // of remote, when it is another
		rare                bool
	}{
		{"dev-1", "dev-1", "192.0.2.1:4711", "", false},
		{"dev-1", "dev-1", "[::ffff:192.0.2.1]:4711", "192.0.2.1:4711", false},
		{"dev-1", "dev-1", "[2001:db8::1]:4711", "", true},
		{"dev-1", "dev-1", "192.0.2.1:0", "", true},
		{"user/dev-1", "dev-1", "192.0.2.1:4711", "", true},
		{"user", "", "[2001:db8::1]:4711", "", true},
		{"", "", "192.0.2.1:4711", "", false},
	} {
		s := addFrom(NewTable(nil), Info{Key: fsm.DeviceKey(tc.key), ClientID: tc.client}, netip.MustParseAddrPort(tc.remote))
		if tc.want == "" {
			tc.want = tc.remote
		}
		if s.ClientID() != tc.client || s.Remote().String() != tc.want || s.details != &noDetails != tc.rare {
			t.Errorf("%+v: client %q, remote %s, rare %v", tc, s.ClientID(), s.Remote(), s.details != &noDetails)
		}
	}
	if s := addIdle(NewTable(nil), Info{}); s.Remote().IsValid() {
		t.Error("an address from nowhere")
	}
}

// TestTableAgainstModel adds and removes at random and compares every listing with a plain map.
func TestTableAgainstModel(t *testing.T) {
	r, rng := NewTable(nil), rand.New(rand.NewPCG(3, 4))
	model := map[uint64]*Session{}
	add := func() {
		info := Info{Place: Place{fsm.ClusterID(rng.IntN(3) + 1), fsm.NodeID(rng.IntN(5) + 1)}, Since: time.Unix(0, int64(rng.IntN(100)))}
		if rng.IntN(10) > 0 {
			info.Key = fsm.DeviceKey(fmt.Sprintf("dev-%d", rng.IntN(300)))
		}
		s := addIdle(r, info)
		if s.ID == 0 || s.ID >= 1<<53 || model[s.ID] != nil {
			t.Fatalf("id %d", s.ID)
		}
		model[s.ID] = s
	}
	remove := func(share int) {
		for _, id := range slices.Sorted(maps.Keys(model)) {
			if rng.IntN(100) < share {
				r.removeSession(model[id])
				delete(model, id)
			}
		}
	}
	for round := range 12 {
		for range 700 {
			add()
		}
		remove([]int{20, 90, 60, 0}[round%4])
		if int(r.total.Load()) != len(model) {
			t.Fatalf("%d sessions, want %d", r.total.Load(), len(model))
		}
		filters := []Filter{
			{}, {Cluster: 2}, {Node: 3}, {Cluster: 1, Node: 1}, {Since: time.Unix(0, 50)}, {Before: time.Unix(0, 50)}, {Since: time.Unix(0, 20), Before: time.Unix(0, 21)},
			{Key: "dev-7"}, {Key: "dev-8", Cluster: 1}, {Key: "nobody"},
		}
		for _, f := range filters {
			var want []uint64
			for id, s := range model {
				if f.matches(s) {
					want = append(want, id)
				}
			}
			slices.Sort(want)
			for _, limit := range []int{-1, 7, 100_000} {
				if got := everyID(t, r, f, limit, nil); !slices.Equal(got, want) {
					t.Fatalf("round %d, %+v by %d: %d sessions listed, want %d", round, f, limit, len(got), len(want))
				}
			}
		}
		counts := map[Place]int{}
		for id, s := range model {
			counts[s.Place]++
			if r.Get(id) != s {
				t.Fatal("not found by its id")
			}
		}
		if !maps.Equal(counts, r.Counts()) {
			t.Fatalf("counts %v, want %v", r.Counts(), counts)
		}
	}
	remove(100)
	for i := range r.shards {
		if sh := &r.shards[i]; len(sh.byKey) != 0 || len(sh.places) != 0 || cap(sh.byID) > 300 {
			t.Errorf("shard %d holds %d keys, %d places and room for %d after all have gone", i, len(sh.byKey), len(sh.places), cap(sh.byID))
		}
	}
	for _, id := range []uint64{0, 1, 63 << idBits, 64 << idBits, ^uint64(0)} {
		if r.Get(id) != nil {
			t.Errorf("a session with id %d", id)
		}
	}
	if page, next := r.List(Filter{}, ^uint64(0), 10); page != nil || next != 0 {
		t.Error("something behind the last id")
	}
}

// everyID lists all pages; between is called after each.
func everyID(t *testing.T, r *Table, f Filter, limit int, between func(page []*Session)) (ids []uint64) {
	t.Helper()
	for after, pages := uint64(0), 0; ; pages++ {
		page, next := r.List(f, after, limit)
		if len(page) > max(limit, 1) || next != 0 && next <= after || pages > 100_000 {
			t.Fatalf("a page of %d by %d, cursor %d after %d", len(page), limit, next, after)
		}
		for _, s := range page {
			ids = append(ids, s.ID)
		}
		if between != nil {
			between(page)
		}
		if next == 0 {
			return ids
		}
		after = next
	}
}

// TestListingWhileSessionsGo ends the very sessions that the cursor stands on.
func TestListingWhileSessionsGo(t *testing.T) {
	for _, f := range []Filter{{}, {Key: "user"}} {
		r := NewTable(nil)
		for range 3000 {
			addIdle(r, Info{Key: "user"})
		}
		ids := everyID(t, r, f, 10, func(page []*Session) {
			for _, s := range page {
				r.removeSession(s)
			}
		})
		if len(ids) != 3000 || !slices.IsSorted(ids) || r.total.Load() != 0 {
			t.Errorf("%+v: %d of 3000 listed, %d left", f, len(ids), r.total.Load())
		}
	}
}

// TestHashesThatMeet has two keys in one ring.
func TestHashesThatMeet(t *testing.T) {
	sh := &shard{byKey: map[uint64]*Session{}}
	var all []*Session
	for i := range 6 {
		s := &Session{Key: fsm.DeviceKey([]string{"a", "b"}[i%2]), ID: uint64(i + 1)}
		sh.byID = append(sh.byID, entry{s.ID, s})
		sh.linkKey(1, s)
		all = append(all, s)
	}
	r := &Table{}
	f := Filter{Key: "a"}
	r.shardOf(KeyHash("a")).byID = sh.byID
	r.shardOf(KeyHash("a")).byKey = map[uint64]*Session{KeyHash("a"): all[0]}
	if got := everyID(t, r, f, 1, nil); !slices.Equal(got, []uint64{1, 3, 5}) {
		t.Errorf("%v", got)
	}
	sh.unlinkKey(1, all[0])
	if sh.byKey[1] != all[1] {
		t.Error("the ring begins with what is gone")
	}
	for _, s := range all[1:] {
		sh.unlinkKey(1, s)
	}
	if len(sh.byKey) != 0 {
		t.Error("an empty ring is kept")
	}
}

func TestTableConcurrently(t *testing.T) {
	r := NewTable(nil)
	var wg sync.WaitGroup
	for worker := range 4 {
		wg.Go(func() {
			var mine []*Session
			for i := range 3000 {
				s := addIdle(r, Info{Key: fsm.DeviceKey(fmt.Sprint(i % 50)), Place: Place{1, fsm.NodeID(worker + 1)}})
				if mine = append(mine, s); i%3 > 0 {
					r.removeSession(mine[0])
					mine = mine[1:]
				}
			}
			for _, s := range mine {
				r.removeSession(s)
			}
		})
	}
	wg.Go(func() {
		for range 50 {
			everyID(t, r, Filter{Key: "7"}, 20, nil)
			page, _ := r.List(Filter{}, 0, 1000)
			for _, i := range page {
				if i.ClientID() != string(i.Key) || i.Place.Cluster != 1 {
					t.Errorf("%+v", i)
				}
				r.Get(i.ID)
			}
			r.Counts()
		}
	})
	wg.Wait()
	if r.total.Load() != 0 || len(r.Counts()) != 0 {
		t.Errorf("%d sessions left, %v", r.total.Load(), r.Counts())
	}
}

// TestSessionsAreSmall holds what one session takes beyond the relay's own, indexes and a key of 24 bytes included.
func TestSessionsAreSmall(t *testing.T) {
	const sessions = 100_000
	all := make([]*Session, 0, sessions)
	r := NewTable(nil)
	before := liveBytes()
	for i := range sessions {
		info := Info{Key: fsm.DeviceKey(fmt.Sprintf("plant-%07d-device-m0417", i)), Place: Place{1, fsm.NodeID(i % 3)}}
		info.Username, info.KeepAlive = fmt.Sprint([]any{info.Key, "acme"}[i%2]), 60
		info.ClientID = string(info.Key)
		s := addFrom(r, info, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)}), 4711))
		all = append(all, s)
	}
	each := float64(liveBytes()-before)/sessions - float64(unsafe.Sizeof(relay.Session{}))
	t.Logf("%.0f bytes each beyond the relay's %d; the struct has %d", each, unsafe.Sizeof(relay.Session{}), unsafe.Sizeof(Session{}))
	if each > 200 {
		t.Errorf("%.0f bytes each, want 200 at most", each)
	}
	runtime.KeepAlive(all)
	runtime.KeepAlive(r)
}

// liveBytes is what the heap holds after a collection.
func liveBytes() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func BenchmarkTable(b *testing.B) {
	r := NewTable(nil)
	const kept = 9000
	var ring [kept]*Session
	keys := make([]fsm.DeviceKey, 4*kept)
	for i := range keys {
		keys[i] = fsm.DeviceKey(fmt.Sprintf("plant-%07d-device-m0417", i))
	}
	b.ReportAllocs()
	i := 0
	for b.Loop() {
		if s := ring[i%kept]; s != nil {
			r.removeSession(s)
		}
		s := addIdle(r, Info{Key: keys[i%len(keys)], Place: Place{1, 1}})
		ring[i%kept] = s
		i++
	}
}

func BenchmarkListSessions(b *testing.B) {
	r := NewTable(nil)
	for i := range 100_000 {
		addIdle(r, Info{Key: fsm.DeviceKey(fmt.Sprintf("dev-%d", i)), Place: Place{1, fsm.NodeID(i % 100)}})
	}
	for name, f := range map[string]Filter{"all": {}, "key": {Key: "dev-4711"}, "node": {Node: 7}} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				r.List(f, 0, 100)
			}
		})
	}
}

// addIdle adds a session without connections, whose client identifier is its key.
func addIdle(t *Table, info Info) *Session {
	info.ClientID = string(info.Key)
	return t.Adopt(info, relay.Pair{})
}

func addFrom(t *Table, info Info, remote netip.AddrPort) *Session {
	facts := fsm.TenantFacts{Source: remote.Addr().Unmap()}
	info.Remote, info.Tenant = remote, facts.Tenant(nil)
	return t.Adopt(info, relay.Pair{})
}

// Sessions of one device end in any order, and the newest one that is left is found.
func TestNewest(t *testing.T) {
	for _, clientID := range []string{"key", "other"} {
		for first := range 3 {
			r := NewTable(nil)
			hash, _ := HashDevice("key", clientID)
			var all []*Session
			for range 3 {
				all = append(all, r.Adopt(Info{Key: "key", ClientID: clientID}, relay.Pair{}))
			}
			r.Adopt(Info{Key: "key", ClientID: "stranger"}, relay.Pair{})
			for len(all) > 0 {
				newest, isOldest := all[len(all)-1], func(s *Session) bool { return s == all[0] }
				if r.Newest("key", clientID, nil) != newest || r.NewestOfHash(hash, nil) != newest || r.NewestOfHash(hash, isOldest) != all[0] {
					t.Errorf("%s: the wrong one of %d sessions", clientID, len(all))
				}
				i := first % len(all)
				r.removeSession(all[i])
				all = slices.Delete(all, i, i+1)
			}
			if r.NewestOfHash(hash, nil) != nil {
				t.Errorf("%s: a session that has ended is found", clientID)
			}
		}
	}
}

// A drain is over when the table is empty, so an end must be reported before that.
func TestEndsAreCountedFirst(t *testing.T) {
	held := 0
	r := NewTable(func(s *Session, _ relay.Stats, _ *Ending) { held = s.table.Len() })
	s := addIdle(r, Info{Key: "a"})
	if s.SessionEnded(nil, relay.Stats{}); held != 1 || r.Len() != 0 || s.Close(&Ending{}) {
		t.Errorf("%d sessions at the report, %d after it", held, r.Len())
	}
}

// A gateway whose host is an hour behind orders its sessions after those that it has heard of.
func TestClockFollowsTheFastest(t *testing.T) {
	fast, slow := newClock(), newClock()
	slow.ahead.Store(-time.Hour.Microseconds())
	earlier := fast.Next()
	if slow.Observe(fast.Next()); slow.Next() <= earlier {
		t.Error("a later session counts as the older one")
	}
}
