// Package checker judges what everybody wrote down in a chaos run. It believes brokers and devices about where a device was and what it got, clients of
// the admin API about what they were told, and the nemesis about what it broke; what gateways say counts for one thing only, that their tables are
// the same in the end.
//
// A fault excuses what follows from it and nothing else: every gateway and every node has its own times of trouble, from the moment before the fault
// until all was well again and a little longer. Where it is open what was in effect, as with a write that nobody answered, everything is allowed that
// could have been.
//
// CheckReports holds the reports of gateways against the same records. Both it and Check are pure functions of the events.
package checker

import (
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// Limits are what the judgement allows.
type Limits struct {
	GatewayGrace time.Duration // after a gateway settled, in which its trouble may go on
	NodeGrace    time.Duration // the same for a node that is back: cool-downs, slow start, discovery
	Notice       time.Duration // after a fault is over or a write is answered, in which a session may still break: an end notices by silence
	LateEffect   time.Duration // after which a write of unknown outcome has taken effect, or never will; longer than any gateway is frozen
	Attempts     int           // of a device to connect, with a healthy gateway and a healthy cluster
	AfterKill    int           // the same while nothing is wrong but that one gateway was killed
	Returning    int           // attempts that a device may be at when the load ends, a while after the last fault
	Away         time.Duration // how long a device may try, with a healthy gateway and a healthy cluster
	Writeless    time.Duration // how long no write may be acknowledged while a quorum is there
	Search       time.Duration // for an order of the operations on one record
	Fresh        time.Duration // for which a new session may be missing in a report
	Stale        time.Duration // for which a report may show a session that has ended, and an event may be on its way
	Converge     time.Duration // after which alarms, node states and, with offline_after, a receiver's picture are true
	Show         int           // violations of one invariant that are told with their events
}

// Defaults are the limits of every run. The times are generous, because the machine may be slow; what was measured is in the report.
func Defaults() Limits {
	return Limits{
		GatewayGrace: 3 * time.Second, NodeGrace: 20 * time.Second, Notice: 10 * time.Second, LateEffect: 3 * time.Minute, Attempts: 8, AfterKill: 2, Returning: 2, Away: 30 * time.Second,
		Writeless: 20 * time.Second, Search: time.Minute, Show: 5,
		Fresh: time.Second, Stale: 4 * time.Second, Converge: 30 * time.Second,
	}
}

// Check judges the events of one run, which are in the order of time.
func Check(events []history.Event, limits Limits) *Report {
	w := newWorld(events, limits)
	r := &Report{Figures: w.figures()}
	judges := []func(*world) *Verdict{
		(*world).substance, (*world).acknowledgedWrites, (*world).linearizable, (*world).sameTables, (*world).namedClusters, (*world).keptNodes, (*world).standbys,
		(*world).upstream, (*world).downstream, (*world).undisturbed, (*world).attempts, (*world).away, (*world).back, (*world).writeless, (*world).healed,
	}
	if slices.ContainsFunc(w.spans, handsOver) {
		judges = append(judges, (*world).checkUpgrades)
	}
	for _, judge := range judges {
		v := judge(w)
		v.trimViolations(limits.Show)
		r.Verdicts = append(r.Verdicts, v)
	}
	return r
}

// key is one attempt of a device to connect, and the session that it may have led to.
type key struct {
	device  string
	attempt int
}

// attempt is what a device wrote down of it.
type attempt struct {
	key
	began    int64
	accepted int64 // 0: never
	failed   int64 // 0: never
	lost     int64 // 0: the session did not break
	left     int64
	why      string
	sent     int
	acked    []int
	received []history.Event
}

// session is what a broker node wrote down of one.
type session struct {
	key
	id, node, cluster, gateway string
	began                      int64
	messages                   []history.Event
	sent, acked                int
}

// world is what happened, put in order.
type world struct {
	limits   Limits
	events   []history.Event
	begin    int64
	rest     int64             // when the faults were over
	rested   int64             // when the load was about to end
	end      int64             // of the devices
	gateways map[string]string // names by address
	spans    []*span
	changes  []history.Event // of the topology
	tries    map[key]*attempt
	order    []*attempt // by time
	sessions map[string]*session
	reached  map[string][]*session // by device, by time
	of       map[key][]*session
	writes   map[string][]history.Event // of the operator, by device
	placed   map[string]string          // the registry's cluster, by device
}

func newWorld(events []history.Event, limits Limits) *world {
	w := &world{
		limits: limits, events: events, gateways: map[string]string{}, tries: map[key]*attempt{}, sessions: map[string]*session{},
		reached: map[string][]*session{}, of: map[key][]*session{}, writes: map[string][]history.Event{},
		placed: map[string]string{},
	}
	for _, e := range events {
		switch e.Kind {
		case history.RunBegin:
			w.begin = e.At
		case history.RunEnd:
			w.rest = e.At
		case history.RestEnd:
			w.rested = e.At
		case history.GatewayAt:
			w.gateways[e.Gateway] = e.Name
		case history.Placed:
			w.placed[e.Device] = e.Cluster
		case history.Topology:
			w.changes = append(w.changes, e)
		case history.Write:
			if e.Device != "" {
				w.writes[e.Device] = append(w.writes[e.Device], e)
			}
		}
	}
	w.spans = spansOf(events)
	for _, s := range w.spans {
		s.over = w.until(s)
	}
	for _, e := range events {
		w.device(e)
		w.broker(e)
	}
	for _, all := range w.writes {
		slices.SortStableFunc(all, func(a, b history.Event) int { return int(a.Call - b.Call) })
	}
	return w
}

// device takes an event of a device.
func (w *world) device(e history.Event) {
	if e.Kind == history.Attempt {
		a := &attempt{key: key{e.Device, e.Attempt}, began: e.At}
		w.tries[a.key] = a
		w.order = append(w.order, a)
	}
	a := w.tries[key{e.Device, e.Attempt}]
	if a == nil {
		return
	}
	switch e.Kind {
	case history.Accepted:
		a.accepted = e.At
	case history.Refused, history.Failed:
		a.failed, a.why = e.At, e.Text
	case history.Sent:
		a.sent = max(a.sent, e.Seq)
	case history.Acked:
		a.acked = append(a.acked, e.Seq)
	case history.Received:
		a.received = append(a.received, e)
	case history.Lost:
		a.lost, a.why = e.At, e.Text
	case history.Left:
		a.left = e.At
	default:
		return
	}
	w.end = max(w.end, e.At)
}

// broker takes an event of a broker node.
func (w *world) broker(e history.Event) {
	if e.Kind == history.BrokerConnect {
		s := &session{key: key{e.Device, e.Attempt}, id: e.Session, node: e.Node, cluster: e.Cluster, gateway: w.gateways[e.Gateway], began: e.At}
		w.sessions[s.id] = s
		w.reached[s.device] = append(w.reached[s.device], s)
		w.of[s.key] = append(w.of[s.key], s)
	}
	s := w.sessions[e.Session]
	if s == nil {
		return
	}
	switch e.Kind {
	case history.BrokerMessage:
		s.messages = append(s.messages, e)
	case history.BrokerSent:
		s.sent = max(s.sent, e.Seq)
	case history.BrokerAcked:
		s.acked = max(s.acked, e.Seq)
	}
}
