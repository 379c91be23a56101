package application

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const takeoverAdvice = "check for another client with this identifier, and the cluster's --sharing"

// link is one connection of a leg.
type link struct {
	session *session
	leg     *leg
	node    fsm.Node
	conn    net.Conn
	in      *bufio.Reader
	version mqtt.Version
	began   time.Time
	stop    context.CancelCauseFunc

	awaitsMore atomic.Bool // a PUBACK has come, others are still due, and nothing is about to be sent

	// From the CONNACK.
	offers         packet.Properties
	sessionPresent bool
	maxPacket      int
	window         int // publishes that may be unacknowledged
	pingInterval   time.Duration

	// The session's lock guards the rest.
	out              outbox
	lastID           uint16
	waiting          queue[*transfer]
	inFlight         map[uint16]*transfer
	alone            bool // the message in flight is suspected of breaking links, so no other joins it
	unanswered       recentTopics
	requests         map[uint16]*exchange
	denied           map[string]byte // filters that the broker refused, with its code
	shares           bool            // it is known to deliver to shared subscriptions
	paused           bool            // it is not being read, because the application is behind
	shedding         bool            // it has passed over messages that the next link must get again
	pastQueue        bool            // a SUBACK came when no queued message was left
	caughtUp         bool            // what the broker had queued has arrived
	progress         uint64          // counts PUBACKs and pauses
	probe            queueProbe
	pace             pace
	overlaps         tally
	checked, stalled time.Time // see hasStalled
	leaving          bool      // it takes no more publishes, because the session is about to move to another node
	resent           bool      // the next link gets the messages again that this one has held back
}

func newLink(l *leg, n fsm.Node, conn net.Conn, v mqtt.Version) *link {
	conn = useRawCalls(conn)
	k := &link{
		session: l.session, leg: l, node: n, conn: conn, version: v, shares: v == mqtt.V5, began: time.Now(),
		inFlight: map[uint16]*transfer{}, requests: map[uint16]*exchange{}, denied: map[string]byte{},
	}
	k.out.ready.L, k.probe.wake = &l.session.mu, make(chan struct{}, 1)
	source := gatherReads(conn, conn, bufferBytes/4, &l.session.mu, k.limitPause)
	k.in = bufio.NewReaderSize(readerFunc(func(p []byte) (int, error) {
		if k.pingInterval > 0 { // only time spent reading counts as the broker's silence
			_ = conn.SetReadDeadline(time.Now().Add(3 * l.session.srv.timers.ping))
		}
		// With Nagle's algorithm, Mosquitto holds its next PUBACK until TCP has acknowledged the last one. A lane sends
		// nothing meanwhile that could carry that acknowledgement.
		if k.awaitsMore.Swap(false) {
			acknowledgeSegments(conn)
		}
		n, err := source.Read(p)
		if len(p) > bufferBytes { // the body of a large message
			l.session.memory.noteTraffic(n)
		}
		return n, err
	}), bufferBytes/2)
	return k
}

func (k *link) adoptConnack(c mqtt.Connack) (err error) {
	k.sessionPresent, k.window = c.SessionPresent, min(max(1, int(c.ReceiveMaximum)), maxOpenPublishes)
	k.maxPacket, k.pingInterval = mqtt.MaxRemainingLength, k.session.srv.timers.ping
	if c.MaximumPacketSize > 0 {
		k.maxPacket = int(min(c.MaximumPacketSize, mqtt.MaxRemainingLength))
	}
	if c.ServerKeepAlive > 0 {
		k.pingInterval = min(k.pingInterval, time.Duration(c.ServerKeepAlive)*time.Second/2)
	}
	k.offers, err = packet.DecodeProperties(c.Properties, mqtt.CONNACK)
	return err
}

func (k *link) hasLasted() bool { return time.Since(k.began) > k.session.srv.timers.ping }

// isOff reports whether a property of a CONNACK turns a feature off.
func isOff(available *byte) bool { return available != nil && *available == 0 }

// isOutdated reports whether the link leads to a node that is no longer a working part of its cluster.
func (k *link) isOutdated(t *fsm.Topology) bool {
	n, ok := t.ClusterByID(k.leg.place.Cluster).Node(k.node.ID)
	left := k.leg.place.Node == 0 && k.node.State == fsm.NodeUp && n.State == fsm.NodeDown
	return !ok || n.Address != k.node.Address || left
}

// serve runs the link until it breaks or ctx ends, and closes the connection.
func (k *link) serve(ctx context.Context) error {
	ctx, k.stop = context.WithCancelCause(ctx)
	k.attach()
	var halves sync.WaitGroup
	halves.Go(func() {
		if k.out.writeTo(k.conn, k.session.srv.timers.stall, k.refillOutbox) != nil {
			k.stop(errors.New("the broker closed the connection or stopped reading"))
		}
		closeWrite(k.conn)
	})
	halves.Go(func() {
		k.stop(explainLoss(k.readPackets()))
		_, _ = io.Copy(io.Discard, k.conn) // see closeGently
	})
	halves.Go(func() { k.probeQueue(ctx) })
	halves.Go(func() { k.watchPlace(ctx) })
	halves.Go(func() { k.watchWill(ctx) })
	for pause(ctx, k.pingInterval) {
		k.sendPing()
	}
	k.detach(context.Cause(ctx))
	defer time.AfterFunc(lingerTime, func() { _ = k.conn.Close() }).Stop()
	halves.Wait()
	_ = k.conn.Close()
	return context.Cause(ctx)
}

func explainLoss(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return errors.New("the broker does not answer pings")
	}
	if _, broken := errors.AsType[*net.OpError](err); broken || errors.Is(err, io.EOF) {
		return errors.New("the broker closed the connection")
	}
	return err
}

func (k *link) attach() {
	s, l := k.session, k.leg
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.share != nil {
		k.leaving = s.share.awaitTakeover()
	}
	// Mosquitto 2.0.11 keeps a session through a restart, but not its $share filters.
	kept := l.subscribed && k.sessionPresent && !(s.accepted && s.subs.anyShared)
	l.deaf = l.deaf || (s.resumed || s.accepted) && !kept
	if s.share != nil {
		s.share.noteLink(k)
		l.subscribed = kept
	} else if l.subscribed && !k.sessionPresent && len(s.subs.filters) > 0 {
		now := time.Now().UTC().Format(time.RFC3339)
		l.warning = "the broker had no session at " + now + "; messages may be missing"
		s.srv.metrics.gaps.WithLabelValues(s.listener.Name).Inc()
		l.subscribed = false
	}
	l.link, l.tried, l.failure, l.refusal, l.owesClean = k, true, "", nil, false
	if l.place.Node == 0 {
		l.at = k.node.ID
	}
	k.checked = time.Now()
	k.beginProbe()
	l.releaseHeldBack(k.sessionPresent)
	if !l.isFlapping() {
		l.since = time.Now()
	}
	if l.missed = s.accepted; s.accepted {
		k.restoreSubscriptions()
	}
	s.noteChange()
}

// detach fails everything that waits for the broker, and queues the DISCONNECT.
func (k *link) detach(why error) {
	s, l := k.session, k.leg
	s.mu.Lock()
	defer s.mu.Unlock()
	l.link, l.failure, l.isNew = nil, "the connection ended", false
	if l.flaps++; k.hasLasted() {
		l.flaps = 0
	}
	if !l.isFlapping() {
		l.since = time.Now()
	}
	k.failTransfers(why)
	for _, e := range k.requests {
		e.lost = true
	}
	switch {
	case s.share != nil:
		s.share.noteLostLink()
		k.out.buffer = s.share.appendFarewell(k.out.buffer, k)
	case s.legsCtx.Err() == nil || l.retired:
		k.out.buffer = append(k.out.buffer, mqtt.ClientDisconnect(k.version)...)
	case s.farewell.Code == mqtt.CodeSuccess || s.findEnding() == endDisconnect:
		k.out.buffer = s.farewell.Append(k.out.buffer, k.version)
	}
	k.out.close()
	s.inbound.room.Broadcast()
	s.noteChange()
}

// sendPing also asks again for the filters that the broker has refused: its access rules may have changed.
func (k *link) sendPing() {
	s := k.session
	s.mu.Lock()
	defer s.mu.Unlock()
	s.returnMemory() // of messages that were skipped, after which nothing is written
	k.writePing()
	k.probe.overdue, k.probe.recent = k.probe.recent, k.probe.received
	if len(k.requests) == 0 && !s.subs.changing {
		for text := range k.denied {
			k.subscribeAgain(s.subs.filters[text])
		}
	}
}

// takeID returns a free packet identifier. The caller holds the session's lock.
func (k *link) takeID() uint16 {
	for {
		if k.lastID = k.lastID%math.MaxUint16 + 1; k.inFlight[k.lastID] == nil && k.requests[k.lastID] == nil {
			return k.lastID
		}
	}
}

func (k *link) readPackets() error {
	for {
		h, err := packet.ReadHeader(k.in)
		switch {
		case err != nil:
		case h.Type() == mqtt.PUBLISH:
			err = k.readPublish(h)
		default:
			err = k.readControl(h)
		}
		if err != nil {
			return err
		}
	}
}

func (k *link) readControl(h packet.Header) error {
	if h.Length > 4*bufferBytes {
		return fmt.Errorf("the broker sent a %s of %d bytes", h.Type(), h.Size())
	}
	body, err := packet.ReadBody(k.in, h)
	if err != nil {
		return err
	}
	switch h.Type() {
	case mqtt.PINGRESP:
		k.handlePingResponse()
		return nil
	case mqtt.PUBACK, mqtt.PUBREL, mqtt.SUBACK, mqtt.UNSUBACK:
		ack, err := packet.ParseAck(h, body, k.version)
		if err == nil {
			k.handleAck(ack)
		}
		return err
	case mqtt.DISCONNECT:
		d, _ := packet.ParseDisconnect(body, k.version) // the link ends either way
		if d.Code == mqtt.CodeSessionTakenOver {
			return errors.New("another connection took the session; " + takeoverAdvice)
		}
		if d.Code == mqtt.CodeNotAuthorized {
			k.suspectUnanswered()
		}
		return fmt.Errorf("the broker sent DISCONNECT with reason code 0x%02X", d.Code)
	}
	return fmt.Errorf("the broker sent an unexpected %s", h.Type())
}

func (k *link) handleAck(ack packet.Ack) {
	k.session.mu.Lock()
	defer k.session.mu.Unlock()
	switch {
	case k.out.closed:
	case ack.Type == mqtt.PUBACK:
		k.settleTransfer(ack)
	case ack.Type == mqtt.PUBREL: // the session has a subscription with QoS 2 from a direct connection
		k.sendAck(mqtt.PUBCOMP, ack.ID)
	default:
		if e := k.requests[ack.ID]; e != nil {
			delete(k.requests, ack.ID)
			k.settleExchange(e, ack.Code())
		}
	}
}

// sendAck does nothing after the link has ended: the broker will send the message again.
func (k *link) sendAck(t mqtt.PacketType, id uint16) {
	if !k.out.closed {
		k.out.buffer = mqtt.AppendAck(k.out.buffer, t, id)
		k.out.wake()
	}
}
