package connlog

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

// Filter chooses entries. Zero fields match all.
type Filter struct {
	Device   string // device key or client identifier
	Event    Event
	Reason   string
	ClientID string
	Username string
	Source   netip.Prefix
	Cluster  string
	Since    time.Time // earlier times are neither listed nor counted
}

// Match reports whether an entry matches.
func (f *Filter) Match(e *Entry) bool {
	return (f.Device == "" || e.Key == f.Device || e.ClientID == f.Device) &&
		(f.Event == 0 || e.Event == f.Event) &&
		(f.Reason == "" || e.Reason == f.Reason) &&
		(f.ClientID == "" || e.ClientID == f.ClientID) &&
		(f.Username == "" || e.Username == f.Username) &&
		(f.Cluster == "" || e.Cluster == f.Cluster) &&
		(!f.Source.IsValid() || f.Source.Contains(e.Source.Addr().Unmap())) &&
		!e.Last.Before(f.Since)
}

// List returns the latest entries that match, the newest first, and whether there are more than limit.
func (l *Log) List(f Filter, limit int) (found []Entry, more bool) {
	newest := func(a, b Entry) int { return b.Last.Compare(a.Last) }
	l.each(f, func(e *Entry) {
		if found = append(found, *e); len(found) >= 2*limit+2 {
			slices.SortStableFunc(found, newest)
			found, more = found[:limit], true
		}
	})
	slices.SortStableFunc(found, newest)
	if len(found) > limit {
		found, more = found[:limit], true
	}
	return found, more
}

// Group is how often something happened to the devices that have something in common.
type Group struct {
	Value   string // what they have in common
	Count   uint64
	Devices int
	Last    time.Time
}

// Count counts the entries that match by what value returns. The groups with the highest counts come first, at most limit.
func (l *Log) Count(f Filter, value func(*Entry) string, limit int) []Group {
	groups := map[string]*Group{}
	type member struct {
		value  string
		device uint64
	}
	counted := map[member]bool{}
	l.each(f, func(e *Entry) {
		v := value(e)
		g := groups[v]
		if g == nil {
			g = &Group{Value: v}
			groups[v] = g
		}
		g.Count += uint64(e.Count)
		if m := (member{v, e.DeviceHash()}); !counted[m] {
			counted[m] = true
			g.Devices++
		}
		if e.Last.After(g.Last) {
			g.Last = e.Last
		}
	})
	out := make([]Group, 0, len(groups))
	for _, g := range groups {
		out = append(out, *g)
	}
	slices.SortFunc(out, func(a, b Group) int { return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Value, b.Value)) })
	return out[:min(len(out), limit)]
}

// each calls do for each entry that matches. do must not keep the pointer.
func (l *Log) each(f Filter, do func(*Entry)) {
	var e Entry // one for all, because it escapes
	for _, s := range []*store{&l.refusals, &l.sessions} {
		if s == &l.refusals && f.Event > Refused || s == &l.sessions && f.Event == Refused {
			continue
		}
		s.mu.Lock()
		for _, c := range s.all {
			if c.last < f.Since.Unix() {
				continue
			}
			d := c.device
			for i := range d.entries {
				if e = d.entries[i].entry(); f.Match(&e) {
					d.entries[i].clipEntry(&e, f.Since)
					do(&e)
				}
			}
		}
		s.mu.Unlock()
	}
}
