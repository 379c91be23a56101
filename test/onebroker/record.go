package onebroker

import (
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// Record is what the clients of one side saw, and what the operator saw.
type Record struct {
	Sent        map[string]*Sent         // by payload, which is unique
	Received    map[string][]Received    // by client, in the order of arrival
	Connections map[string][]*Connection // by client, with the failed attempts
	// Found has the payloads that the latest new subscription found retained, by client and topic.
	Found      map[string]map[string][]string
	Unanswered []string // commands whose reply was acknowledged, but not shown to the operator
	Outages    []*Outage
	Alarms     []string
	Warnings   []*Warning
	Seen       map[string][]string // the clients that each broker has had, by node; only if there are warnings

	WrongFindings []WrongFinding
}

func newRecord() *Record {
	return &Record{
		Sent: map[string]*Sent{}, Received: map[string][]Received{}, Connections: map[string][]*Connection{},
		Found: map[string]map[string][]string{},
	}
}

// Sent is a message as its publisher saw it.
type Sent struct {
	Do           Action
	From, Topic  string
	Stream       string // the messages of a stream must keep their order
	Number       int    // within the stream
	Round        int
	At, Answered time.Time // Answered is zero while the publisher waits
	Acknowledged bool
	Probe        bool // it is of the latest probes, which are sent after all steps have ended
}

// Received is a message as a subscriber saw it.
type Received struct {
	Topic, Payload      string
	Round               int
	At                  time.Time
	Retained, Duplicate bool // its flags
	Batch               int  // the collector's flush that took it
}

// Ending says how a connection ended for its client.
type Ending string

// The endings of connections.
const (
	Left   Ending = "left" // with a DISCONNECT, after which the server closed
	Died   Ending = "died"
	Broken Ending = "broken"   // the server closed or refused it
	GaveUp Ending = "given up" // the client closed it, because the server did not answer in time
)

// Connection is one attempt of a client to connect.
type Connection struct {
	Gateway             string
	Began, Ready, Ended time.Time // Ready is zero unless the client was accepted and subscribed
	Round, EndRound     int
	Again               bool // the client did not mean to reconnect
	Accepted, Present   bool
	Ending              Ending
	Will                string // its payload
	Death               string // if it Died: the name of its will on both sides
	// The client knows that its session must exist, or that it cannot.
	MustResume, MustNotResume bool
}

// Warning is a finding that the operator saw before a step, which it took all the same.
type Warning struct {
	client.Finding
	Step        Step
	Round       int
	Shown, Done time.Time // the step took effect between them
}

// WrongFinding is a finding about a harmless step, or a dry run without an assessment.
type WrongFinding struct {
	Round int
	Text  string
}

// Outage is a time in which a gateway or a broker did not work.
type Outage struct {
	Step
	Round        int
	Began, Ended time.Time // Ended is zero while it lasts
	AfterSteps   bool      // an overload came when its round only waited for differences to pass
	Held         holdings  // of a broker that stopped
	// Clients that connected to that broker.
	SeenBefore, SeenSince []string
}

// holdings are what a broker had when it stopped.
type holdings struct {
	Sessions []string // client IDs
	Messages []string // stored messages, each of which contains its payload; nil if the broker does not tell
}

func (h holdings) mayHave(payload string) bool {
	return h.Messages == nil || slices.ContainsFunc(h.Messages, func(m string) bool { return strings.Contains(m, payload) })
}

// findWill returns the connection that had a will, or nil for another message.
func (r *Record) findWill(topic, payload string) *Connection {
	all := r.Connections[findOwner(topic)]
	if i := slices.IndexFunc(all, func(c *Connection) bool { return c.Will == payload }); i >= 0 {
		return all[i]
	}
	return nil
}

// listWrites returns the retained messages and deletions of a topic, by payload.
func (r *Record) listWrites(topic string) map[string]*Sent {
	writes := map[string]*Sent{}
	for payload, s := range r.Sent {
		if s.Topic == topic && (s.Do == Retain || s.Do == Delete) {
			writes[payload] = s
		}
	}
	return writes
}

// isReplaced reports whether a later write to the topic of a retained message meets a condition.
func (r *Record) isReplaced(old *Sent, meets func(later *Sent) bool) bool {
	for _, s := range r.listWrites(old.Topic) {
		if s.Number > old.Number && meets(s) {
			return true
		}
	}
	return false
}

// wasCalm reports whether some rounds had no fault, and some clients kept their connections in them.
func (r *Record) wasCalm(first, last int, clients ...string) bool {
	for round := first; round <= last; round++ {
		if r.hadFaultIn(round) || slices.ContainsFunc(clients, func(id string) bool { return r.wasInterrupted(id, round) }) {
			return false
		}
	}
	return true
}

func (r *Record) hadFaultIn(round int) bool {
	return slices.ContainsFunc(r.Outages, func(o *Outage) bool { return o.Round == round && !o.AfterSteps })
}

// wasInterrupted reports whether a client lost a connection in a round, or had to connect again.
func (r *Record) wasInterrupted(client string, round int) bool {
	return slices.ContainsFunc(r.Connections[client], func(c *Connection) bool {
		return (c.Ending == Broken || c.Ending == GaveUp) && c.EndRound == round || c.Again && c.Round == round
	})
}
