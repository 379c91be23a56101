package connlog

import (
	"maps"
	"testing"
	"time"
)

func TestUpgradesKeepCounts(t *testing.T) {
	now := time.Unix(1e9, 0)
	next := func(event Event, key string) Entry {
		now = now.Add(time.Second)
		return Entry{Event: event, Key: key, First: now, Last: now}
	}
	l, steady, restless := New(1<<20), next(Connected, "steady"), next(Connected, "restless")
	l.AddAll([]Entry{steady, restless, next(Refused, "blocked")})
	for range 3 {
		old := l
		l = New(1 << 20)
		l.AddInherited([]Entry{steady, restless})
		restless = next(Connected, "restless")
		l.AddAll([]Entry{restless, next(Refused, "blocked")})
		l.AddEarlier(old.ListEntries())
	}
	got := map[string]uint32{}
	entries, _ := l.List(Filter{}, 100)
	for _, e := range entries {
		got[e.Key] += e.Count
	}
	if want := map[string]uint32{"steady": 1, "restless": 4, "blocked": 4}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
