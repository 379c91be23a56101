package session

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

// TestInheritedInAnyOrder mixes inherited sessions with new ones. Lists and searches must still follow the ids.
func TestInheritedInAnyOrder(t *testing.T) {
	r, old, next := rand.New(rand.NewPCG(2, 8)), NewTable(nil), NewTable(nil)
	randomInfo := func() Info {
		key := strconv.Itoa(r.IntN(1 << r.IntN(10)))
		return Info{Key: fsm.DeviceKey(key), ClientID: []string{key, "x", "y"}[r.IntN(3)], Version: 4}
	}
	addIdle(old, randomInfo())
	if err := next.SkipIDs(old.IDLimit()); err != nil {
		t.Fatal(err)
	}
	for range 2000 {
		addIdle(old, randomInfo())
	}
	all := slices.Collect(old.Scan(0, true))
	for _, i := range r.Perm(len(all)) {
		id, info := all[i].ID, all[i].Info()
		if err := next.CheckInherited(id, &info); err != nil {
			t.Fatal(err)
		}
		s := newSession(next, &info)
		s.ID = id
		next.addSession(&next.shards[id>>idBits], KeyHash(s.Key), s)
		if next.Get(id) != s || next.CheckInherited(id, &info) == nil {
			t.Fatalf("id %d is not taken", id)
		}
		if r.IntN(4) == 0 {
			next.removeSession(s)
			addIdle(next, randomInfo())
		}
	}
	byKey, newest := map[fsm.DeviceKey][]uint64{}, map[[2]string]*Session{}
	for s := range next.Scan(0, true) {
		byKey[s.Key], newest[[2]string{string(s.Key), s.ClientID()}] = append(byKey[s.Key], s.ID), s
	}
	for key, want := range byKey {
		if got := everyID(t, next, Filter{Key: key}, 7, func([]*Session) {}); !slices.Equal(got, want) {
			t.Fatalf("key %s has %v, want %v", key, got, want)
		}
	}
	for _, s := range newest {
		if next.Newest(s.Key, s.ClientID(), nil) != s {
			t.Fatalf("%d is not the newest session of its device", s.ID)
		}
	}
}
