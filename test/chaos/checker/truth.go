package checker

import (
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// CheckReports compares what gateways reported with what brokers and devices recorded. The events are in the order of
// time. A kind of report that was never compared is a violation.
func CheckReports(events []history.Event, limits Limits) []*Verdict {
	t := newTruth(newWorld(events, limits))
	verdicts := []*Verdict{
		t.checkSessionLists(), t.checkPicture(), t.checkWebhookEvents(), t.checkMoves(), t.checkNodeStates(),
		t.checkAlarms(), t.checkCommands(),
	}
	if len(t.byKind[history.Registry]) > 0 {
		verdicts = append(verdicts, t.checkPlacements())
	}
	for _, v := range verdicts {
		if v.Checked == 0 {
			v.add(t.world, t.end, "", "nothing was compared")
		}
		v.trimViolations(limits.Show)
	}
	return verdicts
}

// truth tells where devices were and which nodes ran. Between "certainly" and "possibly", any report is right.
type truth struct {
	*world
	byKind   map[history.Kind][]history.Event
	devices  []string
	certain  map[*session]window // from CONNACK to the sending of the last message that the broker got
	lastSeen map[*session]int64  // by its broker
	running  map[string][]window // by node
	serving  map[string][]window // by node: running, and not refusing
}

// beatGap is the longest pause between two signs of life of a node that runs.
const beatGap = 2 * time.Second

func newTruth(w *world) *truth {
	t := &truth{
		world: w, byKind: map[history.Kind][]history.Event{}, devices: sorted(w.reached),
		certain: map[*session]window{}, lastSeen: map[*session]int64{},
		running: map[string][]window{}, serving: map[string][]window{},
	}
	sent := map[key][]int64{}
	for _, e := range w.events {
		switch s := w.sessions[e.Session]; {
		case e.Kind == history.Sent:
			k := key{e.Device, e.Attempt}
			sent[k] = append(sent[k], e.At)
		case e.Kind == history.Acked || e.Kind == history.Received:
		case s != nil:
			t.lastSeen[s] = e.At
		case e.Kind == history.BrokerServing:
			t.serving[e.Node] = addBeat(t.serving[e.Node], e.At)
			t.running[e.Node] = addBeat(t.running[e.Node], e.At)
		case e.Kind == history.BrokerRefusing:
			t.running[e.Node] = addBeat(t.running[e.Node], e.At)
		default:
			t.byKind[e.Kind] = append(t.byKind[e.Kind], e)
		}
	}
	for _, s := range w.sessions {
		if a, n := w.tries[s.key], min(len(s.messages), len(sent[s.key])); a != nil && n > 0 {
			t.certain[s] = window{a.accepted, sent[s.key][n-1]}
		}
	}
	return t
}

func addBeat(windows []window, at int64) []window {
	if n := len(windows); n > 0 && at <= plus(windows[n-1].to, beatGap) {
		windows[n-1].to = at
		return windows
	}
	return append(windows, window{at, at})
}

func minus(at int64, d time.Duration) int64 { return at - int64(d) }

func (x window) covers(y window) bool  { return x.from <= y.from && x.to >= y.to }
func (x window) touches(y window) bool { return x.from <= y.to && x.to >= y.from }
func (x window) within(y window) bool  { return y.covers(x) }

// lookBack returns the time of a question and its answer, and a while before.
func lookBack(e history.Event, d time.Duration) window { return window{minus(e.Call, d), e.At} }

// findCertain returns the session that a device used all the while, or nil.
func (t *truth) findCertain(device string, during window) *session {
	for _, s := range t.reached[device] {
		if used, ok := t.certain[s]; ok && used.covers(during) {
			return s
		}
	}
	return nil
}

// findPossible returns the sessions of a device that a gateway may have had at any time of the window.
func (t *truth) findPossible(device string, during window) (found []*session) {
	for _, s := range t.reached[device] {
		if s.began > during.to {
			break
		}
		end := plus(t.lastSeen[s], t.limits.Stale)
		for _, f := range t.spans { // a gateway that does not reach the broker learns of the end later
			if f.has(s.gateway, history.Reach) && !f.does(history.Restart) && f.from <= end && f.over >= t.lastSeen[s] {
				end = max(end, plus(f.over, t.limits.Notice))
			}
		}
		if end >= during.from {
			found = append(found, s)
		}
	}
	return found
}

// hasFault reports whether the trouble of a fault that fits touches the window.
func (t *truth) hasFault(during window, fits func(*span) bool) bool {
	return slices.ContainsFunc(t.spans, func(s *span) bool { return during.touches(window{s.from, s.over}) && fits(s) })
}

// isCutOff reports whether one of the gateways may not have reached the others.
func (t *truth) isCutOff(during window, gateways ...string) bool {
	return slices.ContainsFunc(gateways, func(g string) bool {
		return t.troubled(g, history.Peers, during.from, during.to)
	})
}

func hitsGateways(s *span) bool { return s.does(history.Peers) }
func hitsNodes(s *span) bool    { return s.does(history.Node) }
func hitsReceiver(s *span) bool { return slices.Contains(s.targets, history.Receiver) }
func hitsDevices(s *span) bool  { return slices.Contains(s.targets, history.AllDevices) }
