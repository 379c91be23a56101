package events

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

func refused(keys ...string) (batch []connlog.Entry) {
	for _, key := range keys {
		batch = append(batch, connlog.Entry{Event: connlog.Refused, Key: key, Reason: "blocked", Last: time.Now()})
	}
	return batch
}

func TestRingStaysWithinItsBounds(t *testing.T) {
	for _, key := range []string{"", strings.Repeat("k", 4000)} {
		now := time.Now()
		r := newEventRing(now)
		r.after(0, now, nil)
		r.addConnections(refused(slices.Repeat([]string{key}, maxRingEvents+1)...), 0, now)
		if len(r.kept) == 0 || len(r.kept) > maxRingEvents || r.bytes > maxRingBytes {
			t.Errorf("%d events in %d bytes", len(r.kept), r.bytes)
		}
	}
}

// TestEventRing counts without keeping anything while nobody asks, and recognizes numbers of another process.
func TestEventRing(t *testing.T) {
	now := time.Unix(1000, 0)
	r := newEventRing(now)
	take := func(n *int) func(*event) bool { return func(*event) bool { *n++; return true } }
	r.addConnections(refused("a", "b"), 0, now)
	var n int
	begin := r.after(0, now, take(&n))
	if n != 0 || len(r.kept) != 0 || begin.last != r.first+2 {
		t.Fatalf("%d events, %+v", n, begin)
	}
	r.addConnections(refused("c", "d"), 0, now)
	if p := r.after(begin.last, now, take(&n)); n != 2 || p != (page{last: begin.last + 2}) {
		t.Errorf("%d events, %+v", n, p)
	}
	if p := r.after(begin.last-1, now, take(&n)); n != 4 || p.missed != 1 {
		t.Errorf("%d events, %+v", n, p)
	}
	if p := r.after(17, now, take(&n)); n != 6 || !p.restarted {
		t.Errorf("%d events, %+v", n, p)
	}
	later := now.Add(keepEvents + time.Second)
	r.addConnections(refused("e"), 0, later)
	if p := r.after(begin.last+2, later, take(&n)); n != 6 || p.missed != 1 || r.kept != nil {
		t.Errorf("%d events, %+v", n, p)
	}
}
