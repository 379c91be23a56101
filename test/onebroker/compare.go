package onebroker

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// Record is what the clients of one side saw, and what the operator was told.
type Record struct {
	Sent     map[string]Sent       // by payload, which is unique
	Received map[string][]Received // by client, in the order of arrival
	Retained map[string]string     // by topic: the payload that a new subscription of its device finds at the end
	Amnesia  map[string][]int      // by client: the rounds in which it got Session Present 0 after its first connection
	Dropped  map[string][]int      // by client: the rounds in which its connection ended against its will
	Warnings []Notice              // of steps that the operator took all the same
	Alarms   []Notice
}

func newRecord() *Record {
	return &Record{
		Sent: map[string]Sent{}, Received: map[string][]Received{}, Retained: map[string]string{},
		Amnesia: map[string][]int{}, Dropped: map[string][]int{},
	}
}

// Sent is a message as its publisher saw it.
type Sent struct {
	Topic        string
	Round        int
	Number       int // grows within a topic, which has one publisher
	Acknowledged bool
	Probe        bool // it was sent after all steps had ended
}

// Received is a message as a subscriber saw it.
type Received struct {
	Topic, Payload string
	Round          int
	Retained       bool
}

// Notice is a text that the operator saw.
type Notice struct {
	Round int
	Text  string
}

// Kind says how Turnout differed from the plain broker.
type Kind string

// The kinds of differences.
const (
	Lost          Kind = "lost"
	Extra         Kind = "extra"
	Reordered     Kind = "reordered"
	Repeated      Kind = "repeated" // only probes count: QoS 1 may repeat a message, but that must end
	WrongRetained Kind = "wrong retained value"
	NoSession     Kind = "Session Present 0"
)

// Difference is one thing by which a client could tell Turnout from the plain broker.
type Difference struct {
	Kind           Kind
	Client         string
	Topic, Payload string
	Round          int
	Excuse         string // empty: there is none
}

func (d Difference) String() string {
	return fmt.Sprintf("round %d: %s: %s %s %q", d.Round, d.Client, d.Kind, d.Topic, d.Payload)
}

// Compare returns the differences between the two sides, each with its excuse if it has one.
func Compare(h *History, plain, turnout *Record) (all []Difference) {
	for _, c := range h.Clients {
		all = append(all, listMissing(Lost, c.ID, plain, turnout)...)
		all = append(all, listMissing(Extra, c.ID, turnout, plain)...)
		all = append(all, checkSequence(c.ID, turnout)...)
		for _, round := range turnout.Amnesia[c.ID] {
			if !c.Clean && !slices.Contains(plain.Amnesia[c.ID], round) {
				all = append(all, Difference{Kind: NoSession, Client: c.ID, Round: round})
			}
		}
		if topic := configTopic(c.ID); plain.Retained[topic] != turnout.Retained[topic] {
			all = append(all, Difference{WrongRetained, c.ID, topic, turnout.Retained[topic], len(h.Rounds), ""})
		}
	}
	for i := range all {
		all[i].Excuse = findExcuse(h, turnout, &all[i])
	}
	slices.SortStableFunc(all, func(a, b Difference) int { return cmp.Compare(a.Round, b.Round) })
	return all
}

// listMissing returns the messages that a client got on one side and not on the other.
func listMissing(kind Kind, client string, has, lacks *Record) []Difference {
	missing := map[string]Difference{}
	for _, m := range has.Received[client] {
		if _, twice := missing[m.Payload]; !twice {
			round := m.Round // of a will
			if sent, ok := has.Sent[m.Payload]; ok {
				round = sent.Round
			}
			missing[m.Payload] = Difference{Kind: kind, Client: client, Topic: m.Topic, Payload: m.Payload, Round: round}
		}
	}
	for _, m := range lacks.Received[client] {
		delete(missing, m.Payload)
	}
	return slices.SortedFunc(maps.Values(missing), func(a, b Difference) int { return cmp.Compare(a.Payload, b.Payload) })
}

// checkSequence finds messages that a later one of their topic has overtaken (MQTT 5, 4.6), and repeated probes.
func checkSequence(client string, r *Record) (found []Difference) {
	seen, latest := map[string]bool{}, map[string]int{}
	for _, m := range r.Received[client] {
		sent, ok := r.Sent[m.Payload]
		d := Difference{Client: client, Topic: m.Topic, Payload: m.Payload, Round: sent.Round}
		switch {
		case !ok || m.Retained:
			continue
		case seen[m.Payload] && sent.Probe:
			d.Kind = Repeated
		case !seen[m.Payload] && sent.Number < latest[m.Topic]:
			d.Kind = Reordered
		}
		if seen[m.Payload], latest[m.Topic] = true, max(latest[m.Topic], sent.Number); d.Kind != "" {
			found = append(found, d)
		}
	}
	return found
}
