package application

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/application/preface"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// session is one connection of an application, with its legs.
type session struct {
	// These do not change once a leg runs.
	srv        *Server
	listener   *Listener
	client     preface.Client
	connect    mqtt.Connect
	key        fsm.ApplicationID
	deviceKey  []byte // that blocks apply to
	expiry     uint32 // seconds; 0: the session ends with the connection
	resumed    bool
	willPlaces []fsm.Leg
	since      time.Time
	log        *slog.Logger
	share      *Share // nil unless the session carries a shared topic, and so has no client

	claim  Claim    // guarded by Server.mu
	record recorder // owned by the goroutine that serves requests

	ctx      context.Context // ends with the connection; its cause is an *ending
	end      context.CancelCauseFunc
	legsCtx  context.Context // ends later, when the last messages are sent
	stopLegs context.CancelFunc
	running  sync.WaitGroup // legs and lanes
	gone     chan struct{}  // closed last

	mu       sync.Mutex // guards what follows, and all legs and links
	changed  sync.Cond  // a leg, a request or the room for packets of the application
	accepted bool
	out      outbox
	legs     []*leg
	farewell packet.Disconnect // for the brokers
	inbound  deliveries
	outbound publishes
	subs     subscriptions
	values   presentValues
	memory   sessionMemory
	troubles
}

func newSession(srv *Server, l *Listener, client preface.Client, c mqtt.Connect) *session {
	s := &session{srv: srv, listener: l, client: client, connect: c, expiry: c.SessionExpiry, since: time.Now()}
	s.key = fsm.ApplicationID{
		Listener: l.Name, User: cmp.Or(string(c.Username), client.TLS.CommonName),
		ClientID: cmp.Or(string(c.ClientID), "turnout"+rand.Text()[:16]), // all brokers accept 23 letters and digits
	}
	if c.Version != mqtt.V5 && !c.CleanStart {
		s.expiry = fsm.NeverExpires
	}
	s.log = srv.opts.Logger.With("listener", l.Name, "client_id", fmt.Sprintf("%.64s", s.key.ClientID))
	s.ctx, s.end = context.WithCancelCause(context.Background())
	s.legsCtx, s.stopLegs = context.WithCancel(srv.ctx)
	s.openMemory()
	s.gone = make(chan struct{})
	s.changed.L, s.out.ready.L, s.inbound.room.L = &s.mu, &s.mu, &s.mu
	s.inbound.open = map[uint16]receipt{}
	s.outbound.lanes, s.outbound.unreleased = map[fsm.DeviceKey]*lane{}, map[uint16]bool{}
	s.subs.wake = make(chan struct{}, 1)
	return s
}

// serve runs the session to its end. An error is the refusal of its CONNECT.
func (s *session) serve(in io.Reader) error {
	defer s.stopLegs()
	s.inbound.metric = s.srv.metrics.messages.WithLabelValues(s.listener.Name, "received")
	s.outbound.metric = s.srv.metrics.messages.WithLabelValues(s.listener.Name, "published")
	if err := s.checkConnect(); err != nil {
		return err
	}
	if err := s.srv.addSession(s); err != nil {
		return err
	}
	defer s.srv.removeSession(s)
	defer s.memory.release()
	defer func() { s.srv.reserve.Add(s.inbound.countReserved()) }() // no link runs any more
	if err := s.open(); err != nil {
		s.stopLegs()
		s.running.Wait()
		return err
	}
	s.srv.metrics.connects.WithLabelValues(s.listener.Name, "accepted").Inc()
	s.log.Info("application connected", "remote", s.client.Remote, "resumed", s.resumed)
	var helpers sync.WaitGroup
	helpers.Go(s.writePackets)
	helpers.Go(s.followTables)
	helpers.Go(s.serveRequests)
	context.AfterFunc(s.ctx, func() {
		_ = s.client.SetReadDeadline(time.Unix(1, 0))
		s.wakeWaiters()
	})
	s.end(explainReadError(s.readPackets(in)))
	s.finish()
	helpers.Wait()
	s.running.Wait()
	s.endRecord()
	return nil
}

func (s *session) writePackets() {
	err := s.out.writeTo(s.client, s.srv.timers.stall, func() {
		s.deliverMessages()
		s.changed.Broadcast()
		s.returnMemory()
		if s.inbound.bytes >= tightBytes && !s.out.isFull() {
			s.inbound.room.Broadcast()
		}
	})
	if errors.Is(err, os.ErrDeadlineExceeded) {
		s.end(endNotReading)
	} else if err != nil && pause(s.ctx, lingerTime) { // the reader may yet find a DISCONNECT
		s.end(endLost)
	}
}

func (s *session) readPackets(source io.Reader) error {
	const fewAcks = 512 // bytes
	source = gatherReads(source, s.client.Socket, fewAcks, &s.mu, s.limitPause)
	in := bufio.NewReaderSize(readerFunc(func(p []byte) (int, error) {
		var deadline time.Time
		if s.connect.KeepAlive > 0 {
			deadline = time.Now().Add(time.Duration(s.connect.KeepAlive) * 1500 * time.Millisecond) // §3.1.2.10
		}
		_ = s.client.SetReadDeadline(deadline)
		if err := s.ctx.Err(); err != nil { // checked second: the line above may have undone the interruption
			return 0, err
		}
		return source.Read(p)
	}), bufferBytes)
	for {
		h, err := packet.ReadHeader(in)
		if err != nil {
			return err
		}
		if h.Size() > s.listener.MaxPacketBytes {
			if err := s.refuseOversized(in, h); err != nil {
				return err
			}
			continue
		}
		if h.Length > bufferBytes {
			if err := s.reserveLargePacket(h.Type(), h.Length); err != nil {
				return err
			}
		}
		body, err := packet.ReadBody(in, h)
		if err != nil {
			return err
		}
		if err := s.handlePacket(h, body); err != nil {
			return err
		}
	}
}

// hasRoom reports whether the session can take a packet that needs memory or an answer. The caller holds s.mu.
func (s *session) hasRoom(t mqtt.PacketType) bool {
	switch t {
	case mqtt.PUBACK, mqtt.DISCONNECT:
		return true
	case mqtt.PUBLISH:
		if s.outbound.open >= maxOpenPublishes || s.isQueueFull(s.outbound.bytes) {
			return false
		}
	case mqtt.SUBSCRIBE, mqtt.UNSUBSCRIBE:
		if s.isQueueFull(s.subs.bytes) {
			return false
		}
	}
	return !s.isQueueFull(len(s.out.buffer))
}

// awaitRoom fails if the connection ends first. The caller holds s.mu.
func (s *session) awaitRoom(t mqtt.PacketType) error {
	for s.ctx.Err() == nil && !s.hasRoom(t) {
		s.changed.Wait()
	}
	return s.ctx.Err()
}

func (s *session) handlePacket(h packet.Header, body []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.awaitRoom(h.Type()); err != nil {
		return err
	}
	// Acknowledgements free memory, so they never wait for it.
	if h.Type() == mqtt.PUBLISH && s.memory.reading == 0 && !s.reserveMemory(2*len(body)) {
		return endMemory
	}
	s.memory.reading = 0
	switch t, version := h.Type(), s.connect.Version; {
	case t == mqtt.PUBLISH:
		return s.queuePublish(h, body)
	case t == mqtt.SUBSCRIBE || t == mqtt.UNSUBSCRIBE:
		return s.queueRequest(h, body)
	case t == mqtt.PUBACK || t == mqtt.PUBREL:
		ack, err := packet.ParseAck(h, body, version)
		if err != nil {
			return err
		}
		if t == mqtt.PUBACK {
			s.settleDelivery(ack.ID)
		} else {
			delete(s.outbound.unreleased, ack.ID)
			s.sendAck(packet.Ack{Type: mqtt.PUBCOMP, ID: ack.ID})
		}
	case t == mqtt.PINGREQ && len(body) == 0:
		s.out.buffer = append(s.out.buffer, byte(mqtt.PINGRESP)<<4, 0)
		s.out.wake()
	case t == mqtt.DISCONNECT:
		return s.noteDisconnect(body)
	default:
		return &packet.Error{Code: mqtt.CodeProtocolError, Text: "unexpected packet " + t.String()}
	}
	return nil
}

// sendAck leaves the reason out if the application does not want it or cannot take it. The caller holds s.mu.
func (s *session) sendAck(ack packet.Ack) {
	if s.out.closed {
		return
	}
	v := s.connect.Version
	if ack.Reason != "" && (!s.connect.RequestProblemInfo || !s.fitsApplication(len(ack.Append(nil, v)))) {
		ack.Reason = ""
	}
	s.out.buffer = ack.Append(s.out.buffer, v)
	s.out.wake()
}

func (s *session) fitsApplication(size int) bool {
	return s.connect.MaximumPacketSize == 0 || uint32(size) <= s.connect.MaximumPacketSize
}

func (s *session) wakeWaiters() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed.Broadcast()
	s.inbound.room.Broadcast()
}

// waitUntil waits for a condition that s.changed announces, at most for limit. The caller holds s.mu.
func (s *session) waitUntil(ctx context.Context, limit time.Duration, holds func() bool) {
	if holds() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	defer context.AfterFunc(ctx, s.wakeWaiters)()
	for !holds() && ctx.Err() == nil {
		s.changed.Wait()
	}
}
