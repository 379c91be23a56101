package fsm

import (
	"maps"
	"testing"
)

func (o operator) pickPlace() Place {
	c := o.pickCluster()
	return Place{c.ID, o.pickNode(c).ID}
}

func (o operator) makeNoteSessions() Command {
	note := &NoteSessions{}
	for _, key := range o.pickKeys() {
		facts := TenantFacts{Listener: orZero(o, "a", "b"), Username: orZero(o, "ana"), Rule: orZero(o, o.pickRuleName())}
		filter := func() string { return pick(o.generator, "all/#", "to/"+string(key), "id/c1/+", "sn/A17/+") }
		note.Changes = append(note.Changes, SessionChange{
			Owner: SessionOwner{key, orZero(o, facts.Tenant(nil)), orZero(o, "c1")}, At: o.pickPlace(),
			Connect: !o.oneIn(3), Clean: o.oneIn(6), Reset: o.oneIn(3), Incomplete: o.oneIn(6),
			Subscribe:   orZero(o, []Subscription{{filter(), byte(o.IntN(3)), o.Uint32N(2)}}),
			Unsubscribe: orZero(o, []string{filter()}),
			Left:        o.pickPlace(), Outcome: orZero(o, CarryDone, CarryRefused), Retained: orZero(o, RetainedFailed),
			Outdated: orZero(o, []byte("\xff123")),
		})
		if c := &note.Changes[len(note.Changes)-1]; o.tables.Topology().Features >= Level7 {
			c.From, c.Copied = orZero(o, c.Left), orZero(o, o.pickPlace())
			c.Login, c.Marker = orZero(o, DigestLogin(nil), DigestLogin([]byte("ana"))), orZero(o, o.Uint32())
			c.Crossed = c.Marker%2 == 1
		}
	}
	return note
}

// sessionState is what a restore must keep of a session.
type sessionState struct {
	At              Place
	Clean, Complete bool
	Gap, NotesOnly  bool
	Login           LoginDigest
	Left            []LeftPlace
	Set             subscriptionSet
}

func listSessionStates(t *Tables) (states []sessionState) {
	for _, d := range all(t, DeviceFilter{}, 100) {
		r, _ := t.devices.get(d.Key)
		for _, s := range r.sessions.decode() {
			set := t.devices.sessions.sets[s.set].set.withSerials(s.serials)
			states = append(states, sessionState{s.At, s.Clean, s.Complete, s.gap, s.notesOnly, s.Login, s.Left, set})
		}
	}
	return states
}

// checkSessionIndex compares the running counts with new ones, and returns the index's share of the checksum.
func checkSessionIndex(tb testing.TB, t *Tables) uint64 {
	x, fresh, users := t.devices.sessions, newSessionIndex(), map[setID]int{}
	t.eachRow(func(_ DeviceKey, r row) bool {
		fresh.countRow(&r, 1)
		for _, s := range r.sessions.decode() {
			users[s.set]++
		}
		return true
	})
	delete(users, 0)
	if !maps.Equal(x.held, fresh.held) || !maps.Equal(x.byMove, fresh.byMove) || len(users) != len(x.sets) {
		tb.Fatalf("the index counts %v, %v and %d sets; the rows have %v, %v and %d",
			x.held, x.byMove, len(x.sets), fresh.held, fresh.byMove, len(users))
	}
	sum := uint64(x.last)
	for id, n := range users {
		if used := x.sets[id]; used.users != n || x.ids[used.set] != id {
			tb.Fatalf("set %d counts %d users and has %d", id, used.users, n)
		}
		sum += hashSet(id, x.sets[id].set)
		fresh.countFilters(x.sets[id].set, 1)
	}
	if !maps.Equal(x.filters, fresh.filters) {
		tb.Fatalf("the index counts %d filters; the sets have %d", len(x.filters), len(fresh.filters))
	}
	return sum
}
