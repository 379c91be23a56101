package fleet

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy"
)

func TestPlanDuplicates(t *testing.T) {
	at := func(gateway fsm.GatewayID, id uint64, who string, cluster fsm.ClusterID, since int64) found {
		return found{
			sessionID{gateway: gateway, number: id}, session{ID: id, Key: []byte(who[:1]), ClientID: []byte(who[1:]), Cluster: cluster, Since: since * 1000},
		}
	}
	on := func(node fsm.NodeID, s found) found { s.Node = node; return s }
	for name, tc := range map[string]struct {
		found []found
		older []uint64 // ids of sessions to end
	}{
		"none":                        {nil, nil},
		"one":                         {[]found{at("a", 1, "kx", 1, 5)}, nil},
		"two in one cluster":          {[]found{at("a", 1, "kx", 1, 5), at("b", 2, "kx", 1, 6)}, nil},
		"two in two clusters":         {[]found{at("a", 1, "kx", 1, 5), at("b", 2, "kx", 2, 6)}, []uint64{1}},
		"the other way round":         {[]found{at("b", 2, "kx", 2, 6), at("a", 1, "kx", 1, 5)}, []uint64{1}},
		"two at two nodes":            {[]found{at("a", 1, "kx", 1, 5), on(9, at("b", 2, "kx", 1, 6))}, []uint64{1}},
		"another key":                 {[]found{at("a", 1, "kx", 1, 5), at("b", 2, "lx", 2, 6)}, nil},
		"another client identifier":   {[]found{at("a", 1, "kx", 1, 5), at("b", 2, "ky", 2, 6)}, nil},
		"at the same time":            {[]found{at("a", 7, "kx", 1, 5), at("b", 2, "kx", 2, 5)}, []uint64{7}},
		"at the same time on one":     {[]found{at("a", 7, "kx", 1, 5), at("a", 2, "kx", 2, 5)}, []uint64{2}},
		"three clusters":              {[]found{at("a", 1, "kx", 1, 5), at("b", 2, "kx", 2, 6), at("c", 3, "kx", 3, 7)}, []uint64{1, 2}},
		"older in the newest's own":   {[]found{at("a", 1, "kx", 1, 5), at("b", 2, "kx", 2, 6), at("c", 3, "kx", 1, 7)}, []uint64{2}},
		"two devices, sorted by name": {[]found{at("a", 1, "lx", 1, 5), at("b", 2, "lx", 2, 6), at("a", 3, "ky", 1, 5), at("b", 4, "ky", 2, 4)}, []uint64{4, 1}},
	} {
		var older []uint64
		for _, p := range planDuplicates(fsm.New().Topology(), tc.found) {
			older = append(older, p.older.id.number)
			if !bytes.Equal(p.newer.Key, p.older.Key) || !bytes.Equal(p.newer.ClientID, p.older.ClientID) || p.newer.Cluster == p.older.Cluster && p.newer.Node == p.older.Node || byAge(&p.newer, &p.older) <= 0 {
				t.Errorf("%s: %+v", name, p)
			}
		}
		if !slices.Equal(older, tc.older) {
			t.Errorf("%s: %v, want %v", name, older, tc.older)
		}
	}
}

// duplicateTown has 30 devices that are connected once, 10 in two clusters, and some that only look like duplicates.
func duplicateTown(t *testing.T) *town {
	w := newTown(t, "a", "b", "c")
	for n := range 30 {
		w.halls[[]fsm.GatewayID{"a", "b", "c"}[n%3]].add(fmt.Sprintf("once%02d", n), "x", fsm.ClusterID(1+n%2), n)
	}
	for n := range 10 {
		key := fmt.Sprintf("twice%d", n)
		w.halls["a"].add(key, "x", 1, 100)
		w.halls[[]fsm.GatewayID{"a", "b", "c"}[n%3]].add(key, "x", 2, 90+n%5)
	}
	w.halls["a"].add("one-cluster", "x", 1, 1)
	w.halls["b"].add("one-cluster", "x", 1, 2)
	w.halls["a"].add("shared", "x", 1, 1)
	w.halls["b"].add("shared", "y", 2, 2)
	w.halls["a"].add("", "no-key", 1, 1)
	w.halls["b"].add("", "no-key", 2, 2)
	w.halls["a"].add("no-id", "", 1, 1)
	w.halls["b"].add("no-id", "", 2, 2)
	// What two texts joined have in common must not count.
	w.halls["a"].add("ab", "c", 1, 1)
	w.halls["b"].add("a", "bc", 2, 2)
	return w
}

func olders(d client.Duplicates) []string {
	out := []string{}
	for _, p := range d.Pairs {
		out = append(out, p.Older.Key)
	}
	return out
}

func TestDuplicatesInTheFleet(t *testing.T) {
	var want []string
	for n := range 10 {
		want = append(want, fmt.Sprintf("twice%d", n))
	}
	count := func(w *town) (n int) {
		for _, h := range w.halls {
			n += len(h.sessions)
		}
		return n
	}
	for _, digests := range []int{1 << 20, 64, 11, 3} { // kept at once: with few the search goes in parts
		w := duplicateTown(t)
		for _, s := range w.parts {
			s.maxDigests = digests
		}
		before := count(w)
		d := w.of("b").FindDuplicates(t.Context(), api.DuplicateQuery{DryRun: true, Mode: fsm.ClosePlain, Limit: 100})
		if !slices.Equal(olders(d), want) || d.More || len(d.Missing) > 0 || count(w) != before {
			t.Fatalf("%d digests: %q, more %t, missing %q, %d sessions", digests, olders(d), d.More, d.Missing, count(w))
		}
		d = w.of("b").FindDuplicates(t.Context(), api.DuplicateQuery{Mode: fsm.CloseDisconnect, Limit: 100})
		if !slices.Equal(olders(d), want) || count(w) != before-10 || slices.ContainsFunc(d.Pairs, func(p client.Duplicate) bool { return !p.Closed }) {
			t.Errorf("%d digests: closed %+v", digests, d.Pairs)
		}
		for _, p := range d.Pairs {
			id, _ := parseSessionID(p.Older.ID)
			h := w.halls[id.gateway]
			if p.Newer.Cluster != "one" || p.Older.Cluster != "two" || h.modes[id.number] != fsm.CloseDisconnect || h.reasons[id.number] != proxy.CloseDuplicate {
				t.Errorf("%d digests: %+v", digests, p)
			}
		}
		if d = w.of("b").FindDuplicates(t.Context(), api.DuplicateQuery{Limit: 100, Mode: fsm.ClosePlain}); len(d.Pairs) > 0 || d.More {
			t.Errorf("%d digests: still %+v", digests, d)
		}
	}

	// Bounded by the limit, and said so; repeating it comes to the end.
	for _, digests := range []int{1 << 20, 11} {
		w := duplicateTown(t)
		for _, s := range w.parts {
			s.maxDigests = digests
		}
		found := 0
		for range 6 { // the last part of a search may be an empty one
			d := w.of("c").FindDuplicates(t.Context(), api.DuplicateQuery{Mode: fsm.ClosePlain, Limit: 3})
			found += len(d.Pairs)
			if len(d.Pairs) > 3 || found < 10 && !d.More || len(d.Pairs) < 3 && d.More {
				t.Errorf("%d digests, after %d pairs: %d now, more %t", digests, found, len(d.Pairs), d.More)
			}
		}
		if found != 10 {
			t.Errorf("%d digests: %d pairs in all", digests, found)
		}
	}
}

func TestDigest(t *testing.T) {
	seen := map[uint64]string{}
	for _, s := range []struct{ salt, key, id string }{{"s", "ab", "c"}, {"s", "a", "bc"}, {"t", "ab", "c"}, {"s", "c", "ab"}} {
		h, ok := digest([]byte(s.salt), s.key, s.id)
		if other, taken := seen[h]; !ok || taken {
			t.Errorf("%q: %t, as %s", s, ok, other)
		}
		seen[h] = fmt.Sprint(s)
	}
}

// TestDuplicatesWithoutAll: a gateway that is away only makes the search find less.
func TestDuplicatesWithoutAll(t *testing.T) {
	w := duplicateTown(t)
	w.dead["b"] = fmt.Errorf("away")
	d := w.of("a").FindDuplicates(t.Context(), api.DuplicateQuery{Mode: fsm.ClosePlain, Limit: 100})
	if want := []string{"twice0", "twice2", "twice3", "twice5", "twice6", "twice8", "twice9"}; !slices.Equal(olders(d), want) || !slices.Equal(d.Missing, []string{"b"}) {
		t.Errorf("%q, missing %q", olders(d), d.Missing)
	}
}
