package fsm

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// PutApplication writes the record of an application. The tables set its Version.
type PutApplication struct {
	Application Application `cbor:"1,keyasint"`
	IfVersion   *uint64     `cbor:"2,keyasint,omitempty"` // nil: any; 0: must not exist; otherwise: must equal
	// Amend keeps the stored filters, except those that Application replaces and Removed names. Both are sorted. Level7.
	Amend   bool     `cbor:"3,keyasint,omitempty"`
	Removed []string `cbor:"4,keyasint,omitempty"`
}

// RemoveApplication deletes the record of an application. Its sessions at the brokers stay.
type RemoveApplication struct {
	ID        ApplicationID `cbor:"1,keyasint"`
	IfVersion *uint64       `cbor:"2,keyasint,omitempty"`
}

// Kind implements Command.
func (*PutApplication) Kind() Kind { return KindPutApplication }

// Kind implements Command.
func (*RemoveApplication) Kind() Kind { return KindRemoveApplication }

func (c *PutApplication) features() Features {
	isNewer := func(l ApplicationLeg) bool { return l.At != 0 || l.Leftover || l.MoreSlots != 0 || l.GroupsSince != 0 }
	if c.Amend || c.Application.Reordered != 0 || slices.ContainsFunc(c.Application.Legs, isNewer) {
		return Level7
	}
	return FeaturesFourth
}

func (*RemoveApplication) features() Features { return FeaturesFourth }

// Validate implements Command.
func (c *RemoveApplication) Validate() error { return c.ID.validate() }

// Validate implements Command.
func (c *PutApplication) Validate() error {
	a := &c.Application
	switch {
	case len(a.Clusters) > MaxClusters,
		slices.ContainsFunc(a.Clusters, func(n ClusterName) bool { return n != AllClusters && !n.Valid() }):
		return invalid("clusters", "must be at most %d names of clusters, or %q", MaxClusters, AllClusters)
	case c.Amend && !(slices.IsSortedFunc(a.Filters, compareFilters) && slices.IsSorted(c.Removed)), !c.Amend && len(c.Removed) > 0:
		return invalid("filters", "an amendment must be sorted, and only an amendment removes any")
	case !c.Amend && len(a.Filters) > MaxApplicationFilters:
		return invalid("filters", "at most %d for one application", MaxApplicationFilters)
	case len(a.Legs) > MaxApplicationLegs:
		return invalid("legs", "at most %d for one application", MaxApplicationLegs)
	case !c.Amend && a.countBytes() > maxApplicationBytes:
		return invalid("filters", "at most %d KiB for one application", maxApplicationBytes>>10)
	case !validMQTTString(a.BrokerClientID, math.MaxUint16):
		return invalid("client_id", "must be UTF-8")
	case a.Gateway != "" && !validText(string(a.Gateway), 64):
		return invalid("gateway", "must be at most 64 bytes")
	}
	badFilter := func(filter string) bool { return filter == "" || !validMQTTString(filter, math.MaxUint16) }
	for _, f := range a.Filters {
		if badFilter(f.Filter) || f.QoS > 2 || f.RetainHandling > 2 || f.Identifier >= 1<<28 {
			return invalid("filters", "must be subscriptions that MQTT allows")
		}
	}
	slots, legs := map[uint16]bool{}, map[Leg]bool{}
	for _, l := range a.Legs {
		if slots[l.Slot] || legs[l.Leg] {
			return invalid("legs", "no leg and no slot may occur twice")
		}
		if len(l.OwesUnsubscribe) > maxArrayElements || slices.ContainsFunc(l.OwesUnsubscribe, badFilter) {
			return invalid("legs", "must owe only topic filters that MQTT allows")
		}
		slots[l.Slot], legs[l.Leg] = true, true
	}
	return a.ID.validate()
}

func (id ApplicationID) validate() error {
	switch {
	case !validText(id.Listener, MaxNameBytes):
		return invalid("listener", "must be 1 to %d bytes of printable UTF-8", MaxNameBytes)
	case !validMQTTString(id.User, MaxApplicationNameBytes):
		return invalid("user", "must be at most %d bytes of UTF-8", MaxApplicationNameBytes)
	case id.ClientID == "" || !validMQTTString(id.ClientID, MaxApplicationNameBytes):
		return invalid("client_id", "must be 1 to %d bytes of UTF-8", MaxApplicationNameBytes)
	}
	return nil
}

func validMQTTString(s string, most int) bool {
	return len(s) <= most && utf8.ValidString(s) && !strings.Contains(s, "\x00")
}

func (t *Tables) applyPutApplication(index uint64, c *PutApplication) Result {
	topo := t.topo.Load()
	old := cmp.Or(topo.Application(c.Application.ID), &Application{})
	if stale(c.IfVersion, old.Version) {
		return conflict(c.IfVersion, -1)
	}
	a := c.Application
	if a.Version = index; c.Amend {
		a.Filters = AmendFilters(old.Filters, a.Filters, c.Removed)
	}
	next := topo.edit(index)
	if err := next.setApplication(&a); err != nil {
		return refusal(err)
	}
	t.topo.Store(next)
	return Result{Version: index}
}

// setApplication puts or replaces a record, unless that exceeds a limit. Earlier topologies keep their list.
func (t *Topology) setApplication(a *Application) error {
	if err := t.checkHub(a); err != nil {
		return err
	}
	list := slices.Clone(t.Applications)
	if i, found := t.searchApplication(a.ID); found {
		list[i] = a
	} else {
		list = slices.Insert(list, i, a)
	}
	size := 0
	for _, a := range list {
		size += a.countBytes()
	}
	if len(list) > MaxApplications || size > t.limitApplicationBytes() {
		return invalid("", "no more than %d persistent applications with %d MiB of filters; remove unused ones",
			MaxApplications, t.limitApplicationBytes()>>20)
	}
	t.Applications = list
	return nil
}

func (t *Tables) applyRemoveApplication(index uint64, c *RemoveApplication) Result {
	topo := t.topo.Load()
	i, found := topo.searchApplication(c.ID)
	if !found {
		return refusal(NewError(CodeNotFound, "client_id", "no such application"))
	}
	if stale(c.IfVersion, topo.Applications[i].Version) {
		return conflict(c.IfVersion, -1)
	}
	next := topo.edit(index)
	next.Applications = slices.Concat(topo.Applications[:i], topo.Applications[i+1:])
	t.topo.Store(next)
	return Result{}
}

func (c *RemoveApplication) describe(before, after *Topology) Change {
	if before == after {
		return Change{}
	}
	out := Change{Operation: "remove application", Name: shorten(c.ID.ClientID)}
	var d differ
	d.add("listener", c.ID.Listener, "")
	d.add("filters", strconv.Itoa(len(before.Application(c.ID).Filters)), "")
	d.fill(&out)
	return out
}

// readApplications reads the n records of a snapshot.
func (t *Topology) readApplications(n int, next func(v any) error) error {
	if n < 0 || n > MaxApplications {
		return NewError(CodeInvalid, "", "snapshot counts more applications than there can be")
	}
	size := 0
	for i := range n {
		a := new(Application)
		if err := next(a); err != nil {
			return err
		}
		if size += a.countBytes(); size > t.limitApplicationBytes() || i > 0 && t.Applications[i-1].ID.Compare(a.ID) >= 0 {
			return NewError(CodeInvalid, "", "snapshot holds applications that are too large or out of order")
		}
		t.Applications = append(t.Applications, a)
	}
	return nil
}

// mergeApplications combines the records of a backup, which t has, with the running ones. A restore does not take the
// brokers back in time. So a running record wins, and no broker is known to have the filters of any other.
func (t *Topology) mergeApplications(running []*Application) {
	saved := t.Applications
	t.Applications = nil
	for i, old := range slices.Concat(running, saved) {
		if t.Application(old.ID) != nil {
			continue
		}
		a := old.Clone()
		a.Version = t.Index
		for j := range a.Legs {
			a.Legs[j].Leftover = t.Features >= Level7 && (a.Legs[j].Leftover || i >= len(running) && a.HasQueue(&a.Legs[j]))
			a.Legs[j].Subscribed = a.Legs[j].Subscribed && i < len(running)
			if i >= len(running) || t.Features < Level7 {
				a.Legs[j].At = 0
			}
			if t.Features < Level7 {
				a.Legs[j].MoreSlots, a.Legs[j].GroupsSince = 0, 0
			}
		}
		_ = t.setApplication(a) // beyond the limits, the application is told that it has no session, and subscribes
	}
}
