package handover

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/proxy/tlsrecord"
	"github.com/turnout-mqtt/turnout/proxy/websocket"
)

// Reason says why a session stays in the old process. It is one of the constants or a tlsrecord.Obstacle.
type Reason string

// The reasons of this package.
const (
	Ending          Reason = "ending"
	ListenerChanged Reason = "listener_changed"
	ClusterChanged  Reason = "cluster_changed"
	Carrying        Reason = "carrying"
	Connecting      Reason = "connecting"
)

// Text returns the reason in words.
func (r Reason) Text() string {
	switch r {
	case Ending:
		return "the connection is already ending"
	case ListenerChanged:
		return "the new configuration removes the listener, or changes its role, its transport or tls.hand_over"
	case ClusterChanged:
		return "tls.hand_over of the cluster was turned off"
	case Carrying:
		return "the session is still being carried from another broker"
	case Connecting:
		return "the device is still connecting"
	}
	return tlsrecord.Obstacle(r).Explain()
}

// Survey counts the sessions that move and those that do not.
type Survey struct {
	Movable int
	Staying map[Reason]int
}

// countCandidates returns how many sessions move at most. A session moves if its carry finishes in time.
func (s Survey) countCandidates() int { return s.Movable + s.Staying[Carrying] }

// selector decides which sessions a successor gets.
type selector struct {
	*Gateway
	kept   []bool // by listener
	format uint8  // the newest that the successor reads
}

// surveySessions checks the terms of a successor against the sessions.
func surveySessions(g *Gateway, encoded []byte) (*selector, Survey, error) {
	var t terms
	if err := tolerant.Unmarshal(encoded, &t); err != nil {
		return nil, Survey{}, fmt.Errorf("read terms: %w", err)
	}
	format := uint8(formatVersion)
	if !slices.Contains(t.Versions, format) {
		format = oldFormat
	}
	if !slices.Contains(t.Versions, format) {
		return nil, Survey{}, fmt.Errorf("the new program reads the state formats %d, and this one writes %d",
			t.Versions, formatVersion)
	}
	if _, err := g.findLoops(); err != nil {
		return nil, Survey{}, err
	}
	sel := &selector{Gateway: g, format: format}
	for _, l := range g.Listeners {
		sel.kept = append(sel.kept, slices.Contains(t.Listeners, l))
	}
	survey := sel.countSessions()
	if need := 2 * survey.countCandidates(); need > t.Descriptors {
		return nil, survey, fmt.Errorf("%d connections need %d file descriptors, and the limit of the new process leaves %d",
			survey.countCandidates(), need, t.Descriptors)
	}
	return sel, survey, nil
}

// countSessions expects endings to finish, because a Sender waits for them. A carry may outlast that wait.
func (sel *selector) countSessions() Survey {
	survey, p := Survey{Staying: map[Reason]int{}}, newPass(sel.Sessions, session.ScanBatch)
	for group := p.nextGroup(); len(group) > 0; group = p.nextGroup() {
		runOn(group[0].Loop(), func() {
			for _, s := range group {
				if _, upstream := s.Conns(); sel.findObstacle(s) == Carrying {
					upstream.Wake() // a finished carry leaves at its next read
				}
			}
		})
		runOn(group[0].Loop(), func() {
			for _, s := range group {
				if r := sel.findObstacle(s); r == "" {
					survey.Movable++
				} else if r != Ending {
					survey.Staying[r]++
				}
			}
		})
	}
	return survey
}

// findObstacle returns why a session cannot move now, "" if it can. It runs on the session's loop.
func (sel *selector) findObstacle(s *session.Session) Reason {
	device, upstream := s.Conns()
	frames, _ := device.Layer().(*websocket.Stream)
	if !s.Running() || s.Closing() || frames != nil && frames.Closing() {
		return Ending
	}
	switch obstacle := cmp.Or(device.TLSObstacle(), upstream.TLSObstacle()); {
	case obstacle != "":
		return Reason(obstacle)
	case !sel.kept[s.Listener]:
		return ListenerChanged
	case upstream.Layer() != nil:
		return Carrying
	case upstream.HasRecords():
		if c := sel.Tables.Topology().ClusterByID(s.Place.Cluster); c != nil && (c.Spec.TLS == nil || !c.Spec.TLS.HandOver) {
			return ClusterChanged
		}
	}
	return ""
}

// pass goes through a table once and groups the sessions by loop. The groups come nearly in the order of IDs, in which
// the successor's table takes them fastest.
type pass struct {
	table   *session.Table
	size    int
	after   uint64
	scanned bool
	groups  map[*event.Loop][]*session.Session
}

func newPass(table *session.Table, size int) *pass {
	return &pass{table: table, size: size, groups: map[*event.Loop][]*session.Session{}}
}

// nextGroup returns up to size sessions of one loop, and none at the end.
func (p *pass) nextGroup() []*session.Session {
	if !p.scanned {
		for s := range p.table.Scan(p.after, false) {
			loop := s.Loop()
			if p.after, p.groups[loop] = s.ID, append(p.groups[loop], s); len(p.groups[loop]) == p.size {
				return p.takeGroup(loop)
			}
		}
		p.scanned = true
	}
	for loop := range p.groups {
		return p.takeGroup(loop)
	}
	return nil
}

func (p *pass) takeGroup(loop *event.Loop) []*session.Session {
	defer delete(p.groups, loop)
	return p.groups[loop]
}
