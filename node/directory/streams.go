package directory

import (
	"bufio"
	"context"
	"net"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// streams are the connections from this gateway to all owners. Only the publisher's goroutine uses them.
type streams struct {
	*Options
	view *view
	to   map[fsm.GatewayID]*stream
	// repaired says that the next snapshot follows a fault or a new view, and not just an upgrade.
	repaired bool
	turns    turns
}

type stream struct {
	cancel  context.CancelFunc // ends keepStream
	out     *outbox            // nil without a connection; nothing is queued then, because a snapshot follows
	stale   bool               // it needs a snapshot
	broken  bool               // it lost its connection, and no upgrade explains that
	orphans bool               // its next whole snapshot needs kindOrphans
	urgent  bool               // it needs a flush
	flushAt time.Time          // for a query that waits; zero: none does
}

// findTargets returns the gateways that keep a record; the second may be empty. Presence has to outlive this gateway,
// so the records that it owns itself also go to their next owner.
func (ss *streams) findTargets(r *record) (targets [2]fsm.GatewayID) {
	targets[0] = ss.view.findOwner(r.device.Key, "")
	if targets[0] == ss.Self && ss.Reporter != nil {
		targets[1] = ss.view.findOwner(r.device.Key, ss.Self)
	}
	return targets
}

// sendRecord queues a message about a record. Takeover and offline events wait only for puts and queries.
func (ss *streams) sendRecord(k kind, r *record) {
	ss.turns.countStep()
	for _, id := range ss.findTargets(r) {
		if s := ss.to[id]; s != nil && s.out != nil {
			s.out.add(message{kind: k, record: *r})
			s.urgent = s.urgent || k == kindPut || id == ss.Self
			if k == kindQuery && s.flushAt.IsZero() {
				s.flushAt = time.Now().Add(ss.view.queryDelay())
			}
		}
	}
}

// queryDelay is how long a query waits to share a packet. The more gateways there are, the emptier is each stream.
func (v *view) queryDelay() time.Duration {
	return min(time.Duration(len(v.ids)/5)*tickPause*2, 2*time.Second)
}

func (ss *streams) flushUrgent() {
	for _, s := range ss.to {
		if s.out != nil && (s.urgent || !s.flushAt.IsZero() && time.Until(s.flushAt) <= 0) {
			s.out.flush()
			s.urgent, s.flushAt = false, time.Time{}
		}
	}
}

func (ss *streams) newClockMessage() message {
	return message{kind: kindClock, number: uint64(ss.Sessions.Clock.Next())}
}

// sendSnapshots sends all records to the streams that need them, in one pass. Unless this process is the whole
// gateway, the snapshots stay open: the owners then neither remove records nor answer queries. It reports whether it
// has completed a repair.
func (ss *streams) sendSnapshots(eachRecord func(func(*record)), whole bool) (repaired bool) {
	stale := map[fsm.GatewayID]*outbox{}
	for id, s := range ss.to {
		if s.stale && s.out != nil {
			stale[id], s.stale = s.out, false
			s.out.add(message{kind: kindSnapshot})
			s.out.send(ss.newClockMessage())
		}
	}
	if len(stale) == 0 {
		return false
	}
	eachRecord(func(r *record) {
		for _, id := range ss.findTargets(r) {
			if out := stale[id]; out != nil {
				out.add(message{kind: kindPut, record: *r})
			}
		}
	})
	for id, out := range stale {
		if s := ss.to[id]; whole && s.orphans {
			s.orphans = false
			out.add(message{kind: kindOrphans})
		}
		if whole {
			out.add(message{kind: kindSynced, number: ss.view.hash})
		}
		out.flush()
	}
	if whole {
		repaired, ss.repaired = ss.repaired, false
	}
	return repaired
}

func (ss *streams) attachOutbox(id fsm.GatewayID, s *stream, out *outbox) {
	ss.repaired = ss.repaired || s.broken || !ss.isUpgrading(id)
	s.out, s.stale, s.broken = out, true, false
}

func (ss *streams) detachOutbox(id fsm.GatewayID, s *stream) {
	s.out, s.broken = nil, s.broken || !ss.isUpgrading(id)
}

// isUpgrading reports whether an upgrade at either end may interrupt the contact with a gateway.
func (o *Options) isUpgrading(id fsm.GatewayID) bool { return o.Excuses(id) || o.Excuses(o.Self) }

// keepStream connects to an owner again and again until ctx ends.
func (p *publisher) keepStream(ctx context.Context, id fsm.GatewayID, s *stream) {
	for {
		err := p.runStream(ctx, id, s)
		p.Logger.Debug("directory stream ended", "gateway", id, "error", err)
		if !sleep.For(ctx, tickPause) {
			return
		}
	}
}

// runStream opens one connection, and passes the owner's messages to the publisher.
func (p *publisher) runStream(ctx context.Context, id fsm.GatewayID, s *stream) (err error) {
	var running sync.WaitGroup
	defer running.Wait()
	var conn, far net.Conn
	if id == p.Self {
		conn, far = net.Pipe()
		running.Go(func() { p.partition.serveHolder(ctx, id, far) })
	} else {
		opening, cancel := context.WithTimeout(ctx, writeTimeout)
		defer cancel()
		if conn, err = p.Network.OpenStream(opening, id, StreamName); err != nil {
			return err
		}
	}
	out, in := startOutbox(ctx, conn, &running), newReader(conn)
	defer out.close()
	defer p.inbox.post(input{task: func() { p.streams.detachOutbox(id, s) }})
	out.send(message{kind: kindHello, number: p.epoch})
	for {
		batch, err := p.readBatch(in)
		if len(batch) > 0 {
			p.inbox.post(input{task: func() { p.handleBatch(id, s, out, batch) }})
		}
		if err != nil {
			return err
		}
	}
}

// readBatch returns the messages of an owner that have arrived together. A lost gateway causes millions, and the event loops
// would wait for the inbox if each were posted alone. A takeover does not wait for the publisher.
func (p *publisher) readBatch(in *bufio.Reader) (batch []message, _ error) {
	for more := true; more; more = hasWholeMessage(in) {
		switch m, err := readMessage(in); {
		case err != nil:
			return batch, err
		case m.kind == kindYield:
			p.yieldSession(&m.record)
		default:
			if batch == nil {
				batch = make([]message, 0, 1+in.Buffered()/sessionBytes)
			}
			batch = append(batch, m)
		}
	}
	return batch, nil
}

func (p *publisher) handleBatch(id fsm.GatewayID, s *stream, out *outbox, batch []message) {
	for i := range batch {
		p.streams.turns.countStep()
		switch m := &batch[i]; {
		case m.kind == kindWelcome:
			p.streams.attachOutbox(id, s, out)
		case m.kind == kindMarker: // the inbox puts the echo behind the sessions that have begun
			p.whenWhole(func() { out.send(message{kind: kindEcho, number: m.number}) })
		case p.presence != nil:
			p.applyNotice(id, m)
		}
	}
}
