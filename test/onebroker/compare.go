package onebroker

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Kind says how Turnout differed from the plain broker.
type Kind string

// The kinds of differences.
const (
	Lost          Kind = "lost" // a listening client has not got it in time
	Extra         Kind = "extra"
	FalseWill     Kind = "false will"
	Reordered     Kind = "reordered"
	Repeated      Kind = "repeated" // a probe, or in calm rounds a message between backends or on a shared topic
	WrongRetained Kind = "wrong retained value"
	WrongStatus   Kind = "wrong status"     // of a device, as a hub finds it retained
	NoRetainFlag  Kind = "retain flag lost" // on the way to a bridge
	SmallWindow   Kind = "small window"     // a collector had to flush before it got the rest of a flood
	NoSession     Kind = "Session Present 0"
	FalseSession  Kind = "Session Present 1"
	NoReply       Kind = "reply not shown"
	FalseFinding  Kind = "wrong finding"
)

// Difference is one thing by which a client could tell Turnout from the plain broker.
type Difference struct {
	Kind           Kind
	Client         string
	Topic, Payload string   // of the message
	Found          []string // for WrongRetained and WrongStatus: what the client got
	Round          int
	Excuse         string // empty: there is none

	connection *Connection // for NoSession, FalseWill and WrongStatus
	overtaker  int         // for Reordered: the number of the message that came first
	wanted     []string    // for WrongStatus: what the hub found at the plain broker
}

func (d Difference) isAboutValue() bool { return d.Kind == WrongRetained || d.Kind == WrongStatus }

func (d Difference) String() string {
	text := fmt.Sprintf("round %d: %s: %s", d.Round, d.Client, d.Kind)
	if d.isAboutValue() {
		return fmt.Sprintf("%s on %s: %q", text, d.Topic, d.Found)
	}
	return strings.TrimSpace(text + " " + d.Payload)
}

// Scope says which messages must have arrived.
type Scope struct {
	Before time.Time       // those that were sent earlier
	Absent map[string]bool // but not for these clients, whose messages may still wait
	Round  int             // the current one
}

// Compare returns the differences between the two sides, each with its excuse if it has one.
func Compare(h *History, plain, turnout *Record, scope Scope) (all []Difference) {
	audiences := map[string][]string{}
	for _, c := range h.Clients {
		name := c.ID
		if c.isInPool() {
			name = pool
		}
		audiences[name] = append(audiences[name], c.ID)
		all = append(all, checkSequence(h, c, turnout)...)
		all = append(all, checkSessions(c.ID, turnout)...)
		if c.Acks == InBatches {
			all = append(all, compareBatches(c.ID, plain, turnout)...)
		}
	}
	audiences[guest] = []string{guest}
	for name, members := range audiences {
		if !slices.ContainsFunc(members, func(id string) bool { return scope.Absent[id] }) {
			all = append(all, compareArrivals(h, name, members, plain, turnout, scope)...)
		}
	}
	all = append(all, compareFound(plain, turnout, scope.Round)...)
	all = append(all, compareStatuses(h, plain, turnout, scope.Round)...)
	for _, command := range turnout.Unanswered {
		all = append(all, Difference{Kind: NoReply, Client: "operator", Payload: command, Round: turnout.Sent[command].Round})
	}
	for _, f := range turnout.WrongFindings {
		all = append(all, Difference{Kind: FalseFinding, Client: "operator", Payload: f.Text, Round: f.Round})
	}
	slices.SortFunc(all, func(a, b Difference) int {
		return cmp.Or(cmp.Compare(a.Round, b.Round), cmp.Compare(a.String(), b.String()))
	})
	assignExcuses(h, turnout, all)
	return all
}

// arrivals counts the copies of a message.
type arrivals struct{ live, retained int }

// countArrivals leaves out wills that were not due. checkSequence reports those.
func countArrivals(r *Record, clients []string) map[string]arrivals {
	counts := map[string]arrivals{}
	for _, client := range clients {
		for _, m := range r.Received[client] {
			name := m.Payload
			if c := r.findWill(m.Topic, m.Payload); c != nil {
				name = c.Death
			}
			count := counts[name]
			if m.Retained {
				count.retained++
			} else {
				count.live++
			}
			counts[name] = count
		}
	}
	return counts
}

func compareArrivals(h *History, name string, members []string, plain, turnout *Record, scope Scope) (found []Difference) {
	wanted, arrived := countArrivals(plain, members), countArrivals(turnout, members)
	isBridge := h.findClient(name).Bridge
	for payload, sent := range turnout.Sent {
		want, got, none := wanted[payload], arrived[payload], arrivals{}
		d := Difference{Client: name, Topic: sent.Topic, Payload: payload, Round: sent.Round}
		switch {
		case !sent.At.Before(scope.Before):
		case sent.Do == PublishQoS0 && (name == pool || want == none): // a broker may keep it for an absent client, or not
		case want.live > 0 && got == none:
			d.Kind = Lost
		case want.retained > 0 && got == none && !turnout.isReplaced(sent, func(*Sent) bool { return true }):
			d.Kind = WrongRetained
		case want == none && got.live > 0 && sent.Do != Retain, name == guest && got != none:
			d.Kind = Extra
		case isBridge && sent.Do == Retain && want.live == 0 && got.live > 0:
			d.Kind = NoRetainFlag
		case got.live > want.live && (sent.Probe || isBetweenBackends(sent) && turnout.wasCalm(sent.Round, scope.Round, name, sent.From)):
			d.Kind = Repeated
		case got.live > max(want.live, 1) && h.mustComeOnce(turnout, sent, members, scope.Round):
			d.Kind = Repeated
		}
		if d.Kind != "" {
			found = append(found, d)
		}
	}
	return found
}

func isBetweenBackends(s *Sent) bool {
	return s.Topic == requestTopic || s.Topic == answerTopic || s.Topic == unseenTopic
}

// compareBatches finds a flood that needed more flushes than at the plain broker, in a calm round.
func compareBatches(client string, plain, turnout *Record) []Difference {
	countFlushes := func(r *Record) (_ int, flood *Sent) {
		flushes, seen := map[int]bool{}, map[string]bool{}
		for _, m := range r.Received[client] {
			if sent := r.Sent[m.Payload]; sent != nil && sent.Do == Flood && !seen[m.Payload] {
				flushes[m.Batch], seen[m.Payload], flood = true, true, sent
			}
		}
		return len(flushes), flood
	}
	want, _ := countFlushes(plain)
	got, flood := countFlushes(turnout)
	if got <= max(want, 1) || !turnout.wasCalm(flood.Round, flood.Round, client, flood.From) {
		return nil
	}
	return []Difference{{Kind: SmallWindow, Client: client, Topic: flood.Topic, Round: flood.Round}}
}

// checkSequence finds messages that a later one of their stream has overtaken (MQTT 5, 4.6), outdated retained values,
// and wills of devices that have not died.
func checkSequence(h *History, c Client, r *Record) (found []Difference) {
	seen, latest := map[string]bool{}, map[string]int{}
	for i, m := range r.Received[c.ID] {
		d := Difference{Client: c.ID, Topic: m.Topic, Payload: m.Payload, Round: m.Round}
		if will := r.findWill(m.Topic, m.Payload); will != nil && will.Ending != Died && !seen[m.Payload] {
			d.Kind, d.connection = FalseWill, will
		}
		if sent := r.Sent[m.Payload]; sent != nil {
			overtaken := sent.Number < latest[sent.Stream]
			// A lasting session may have queued the value when it was still the current one.
			outdated := overtaken || c.Session != Lasting && m.Retained &&
				r.isReplaced(sent, func(later *Sent) bool { return later.Acknowledged && later.Round < m.Round })
			if m.Retained && !m.Duplicate && outdated && !h.isReplayedByCarry(r, c, i, latest[sent.Stream]) {
				d.Kind, d.Found = WrongRetained, []string{m.Payload}
			} else if !m.Retained && overtaken && !seen[m.Payload] {
				d.Kind, d.overtaker = Reordered, latest[sent.Stream]
			}
			if !m.Retained || !c.Application && c.Subscribes != Always { // a new SUBSCRIBE may overtake the queue
				latest[sent.Stream] = max(latest[sent.Stream], sent.Number)
			}
		}
		if seen[m.Payload] = true; d.Kind != "" {
			found = append(found, d)
		}
	}
	return found
}

func checkSessions(client string, r *Record) (found []Difference) {
	for _, c := range r.Connections[client] {
		switch {
		case c.Accepted && c.MustResume && !c.Present:
			found = append(found, Difference{Kind: NoSession, Client: client, Round: c.Round, connection: c})
		case c.Accepted && c.MustNotResume && c.Present:
			found = append(found, Difference{Kind: FalseSession, Client: client, Round: c.Round, connection: c})
		}
	}
	return found
}

func compareFound(plain, turnout *Record, round int) (found []Difference) {
	for client, got := range turnout.Found {
		if client == hub {
			continue
		}
		topics := maps.Clone(got)
		maps.Copy(topics, plain.Found[client])
		for topic := range topics {
			if !slices.Equal(got[topic], plain.Found[client][topic]) {
				found = append(found, Difference{Kind: WrongRetained, Client: client, Topic: topic, Found: got[topic], Round: round})
			}
		}
	}
	return found
}
