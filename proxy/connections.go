package proxy

import (
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// The connection log remembers what happened to devices. The event loops hand their notes over in batches and never wait for the log: what it cannot
// take in is dropped and counted.

const (
	notesPause  = 100 * time.Millisecond // between two batches of an event loop
	maxNotes    = 256                    // in one batch
	notesQueued = 64                     // batches that wait for the log
	// refusalsLogged is how many refused devices a second the log file names. The connection log has them all.
	refusalsLogged = 10
)

// noteQueue carries entries from the event loops to the connection log.
type noteQueue struct {
	batches chan []connlog.Entry
	empty   sync.Pool                             // of *[]connlog.Entry, for the event loops
	lost    atomic.Int64                          // entries since the last call of tell
	tell    func(batch []connlog.Entry, lost int) // may be nil
	writer  sync.WaitGroup
}

// note hands an entry to the connection log.
func (ls *loopState) note(e *connlog.Entry) {
	if ls.g.connections == nil {
		return
	}
	e.Last = ls.loop.Now()
	e.First = e.Last
	if len(ls.notes) == 0 {
		if used, ok := ls.g.notes.empty.Get().(*[]connlog.Entry); ok {
			ls.notes = *used
		} else {
			ls.notes = make([]connlog.Entry, 0, 16)
		}
		ls.loop.Arm(&ls.notesTimer, e.Last.Add(notesPause))
	}
	if ls.notes = append(ls.notes, *e); len(ls.notes) == maxNotes {
		ls.sendNotes()
	}
}

// sendNotes hands the batch over.
func (ls *loopState) sendNotes() {
	ls.loop.Disarm(&ls.notesTimer)
	select {
	case ls.g.notes.batches <- ls.notes:
	default:
		ls.g.metrics.notesDropped.Add(float64(len(ls.notes)))
		ls.g.notes.lost.Add(int64(len(ls.notes)))
	}
	ls.notes = nil
}

// keepConnectionLog adds the notes of the loops to the connection log until the loops have ended. A device that is refused for another reason than before
// is named in the log file too, so that collectors of logs find it. Who did not say which device it is has no line there.
func (g *Gateway) keepConnectionLog() {
	lines, silenced := rate.NewLimiter(refusalsLogged, refusalsLogged), 0
	for batch := range g.notes.batches {
		now := time.Now()
		if g.notes.tell != nil {
			g.notes.tell(batch, int(g.notes.lost.Swap(0)))
		}
		for _, e := range g.connections.AddAll(batch) {
			if e.Event != connlog.Refused || e.ClientID == "" {
				continue
			}
			if !lines.AllowN(now, 1) {
				silenced++
				continue
			}
			logRefusal(g.log, e, silenced)
			silenced = 0
		}
		clear(batch)
		batch = batch[:0]
		g.notes.empty.Put(&batch)
		if len(g.notes.batches) > 0 {
			runtime.Gosched() // the loop that woke this goroutine waits behind it
		}
	}
}

// endConnectionLog hands over what the loops have left, and waits until it is kept. The loops must have ended.
func (g *Gateway) endConnectionLog() {
	for _, ls := range g.loops {
		if len(ls.notes) > 0 {
			g.notes.batches <- ls.notes
		}
	}
	close(g.notes.batches)
	g.notes.writer.Wait()
}

func logRefusal(log *slog.Logger, e *connlog.Entry, silenced int) {
	about := []any{"client_id", e.ClientID, "remote", e.Source.String(), "listener", e.Listener, "reason", e.Reason, "cause", e.Text}
	if e.Key != e.ClientID {
		about = append(about, "key", e.Key)
	}
	if e.Cluster != "" {
		about = append(about, "cluster", e.Cluster)
	}
	if silenced > 0 {
		about = append(about, "others_not_logged", silenced)
	}
	log.Info("device refused", about...)
}

// Connections returns the connection log, nil if there is none.
func (g *Gateway) Connections() *connlog.Log { return g.connections }

// noteRefusal remembers a device that did not get a session. Health checks and the end of the gateway are no news about a device.
func (p *pendingConn) noteRefusal(res result) {
	if p.g.connections == nil || res == resultAccepted || res == resultProbe || res == resultShuttingDown {
		return
	}
	e := p.entry(connlog.Refused)
	e.Reason, e.Text = string(res), p.explainRefusal(res)
	if e.ClientID == "" { // refused before it was routed
		if c, err := mqtt.ParseConnect(p.packet, false); err == nil {
			e.ClientID = shown(c.ClientID)
		}
	}
	p.ls.note(&e)
}

// noteSession remembers a device that a broker accepted.
func (p *pendingConn) noteSession(at string) {
	if p.g.connections == nil {
		return
	}
	e := p.entry(connlog.Connected)
	e.Reason, e.Node, e.Begun = string(resultAccepted), at, int64(p.begun)
	p.ls.note(&e)
}

func (p *pendingConn) entry(what connlog.Event) connlog.Entry {
	e := connlog.Entry{
		Event: what, Key: string(p.key), ClientID: p.clientID, Username: p.username, Source: p.deviceAddr(), Listener: p.listener.cfg.Name, Protocol: p.version.String(), Tries: p.tries,
	}
	if p.decision.Cluster != nil {
		e.Cluster = string(p.decision.Cluster.Name)
	}
	return e
}

// noteEnd remembers how a session ended.
func (g *Gateway) noteEnd(s *session.Session, reason string, c relay.Cause, ending *session.Ending) {
	if g.connections == nil {
		return
	}
	e := connlog.Entry{
		Event: connlog.Ended, Reason: reason, Text: endText(reason, c), Key: string(s.Key), ClientID: s.ClientID(), Source: s.Remote(),
		Listener: g.cfg.Listeners[s.Listener].Name, Protocol: s.Version.String(), Begun: int64(s.Begun),
	}
	if ending != nil && ending.Cause == c && ending.Detail != "" {
		e.Detail, e.Text = ending.Detail, ending.Text
	}
	if c := g.tables.Topology().ClusterByID(s.Place.Cluster); c != nil {
		e.Cluster = string(c.Name)
		if n, ok := c.Node(s.Place.Node); ok {
			e.Node = string(n.Name)
		}
	}
	g.loops[s.Loop().Index()].note(&e)
}

// shown returns the part of a text from a device that the connection log keeps.
func shown(b []byte) string { return string(b[:min(len(b), maxShownID)]) }

// noteTry remembers a node that did not accept the device.
func (p *pendingConn) noteTry(node *fsm.Node, outcome string) {
	if p.g.connections == nil || outcome == attemptAccepted {
		return
	}
	t := connlog.Try{Node: string(node.Name), Reason: outcome}
	switch outcome {
	case attemptRefused:
		t.Text = refusalText(p.attempt.packet(), p.version)
	case attemptAbandoned:
		t.Text = "the device did not wait for the answer"
		if !p.ls.loop.Now().Before(p.deadline) {
			t.Text = fmt.Sprintf("there was no answer within connect_timeout (%s)", p.g.cfg.ConnectTimeout)
		}
	case attemptOverBudget:
		t.Text = "not asked: too many attempts at this cluster are failing or in progress"
	case attemptLocal:
		t.Text = "this gateway has no free port, file descriptor or memory for the connection"
	default:
		t.Text = p.g.health.Problem(node.ID)
	}
	p.tries = append(p.tries, t)
}
