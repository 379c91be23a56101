package application

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/application/preface"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// refusal is why a CONNECT is not accepted.
type refusal struct {
	kind mqtt.Refusal
	text string
}

func (r *refusal) Error() string { return r.text }

// isPassing reports whether the same CONNECT may succeed later. Such a refusal gets no CONNACK: to libmosquitto and
// MQTT.js every code is final, but they retry after a lost connection, as with a broker that is down.
func (r *refusal) isPassing() bool {
	return r.kind == mqtt.RefuseServerUnavailable || r.kind == mqtt.RefuseDraining || r.kind == mqtt.RefuseBusy
}

// serveConnection owns a connection from accept to close.
func (srv *Server) serveConnection(l *Listener, conn net.Conn) {
	defer srv.removePending(conn)
	defer context.AfterFunc(srv.ctx, func() { _ = conn.Close() })()
	defer closeGently(conn)
	_ = conn.SetDeadline(time.Now().Add(srv.opts.ConnectWait))
	metered := srv.meterConnection(useRawCalls(conn))
	client, err := l.Transport.Accept(metered)
	client.Socket = metered.Conn
	in := bufio.NewReader(client)
	var connect mqtt.Connect
	var whole []byte
	if err == nil {
		whole, err = readConnect(in, srv.opts.MaxConnectBytes)
	}
	if metered.login.Release(); metered.refused.Load() {
		err = errLoginMemory
	}
	if err == nil {
		connect, err = packet.ParseConnect(whole)
	}
	if err == nil {
		srv.removePending(conn)
		s := newSession(srv, l, client, connect)
		metered.session, s.memory.loginBytes = &s.memory, metered.received
		traced, endTrace := s.offerToTraces(whole, in)
		if err = s.serve(traced); err != nil {
			srv.refuseConnection(l, s.client, &connect, err)
			srv.addPending(conn) // bounds the refused connections that linger
		}
		endTrace(err)
	} else if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) { // load balancers connect and hang up
		srv.refuseConnection(l, client, &connect, err)
	}
}

func readConnect(in *bufio.Reader, limit int) ([]byte, error) {
	size := 0
	for n := 1; size == 0; n++ {
		if _, err := in.Peek(n); err != nil {
			return nil, err
		}
		head, _ := in.Peek(in.Buffered())
		var err error
		if size, err = mqtt.ConnectLength(head, limit); err != nil {
			return nil, err
		}
	}
	whole, err := io.ReadAll(io.LimitReader(in, int64(size))) // an announced length takes no memory
	if err == nil && len(whole) < size {
		err = io.ErrUnexpectedEOF
	}
	return whole, err
}

// refuseConnection answers a CONNECT that is not accepted.
func (srv *Server) refuseConnection(l *Listener, client preface.Client, c *mqtt.Connect, err error) {
	result, reply := "transport", []byte(nil)
	if r, ok := errors.AsType[*refusal](err); ok {
		if result = r.kind.String(); !r.isPassing() {
			reply = mqtt.AppendConnack(nil, c.Version, r.kind, r.text, "", c.MaximumPacketSize)
		}
	} else if malformed, ok := errors.AsType[*mqtt.ParseError](err); ok {
		result, reply = "malformed", malformed.AppendReply(nil)
	}
	srv.noteRefusedConnect(l, client, c, result, err)
	if reply != nil {
		_ = client.SetWriteDeadline(time.Now().Add(lingerTime))
		_, _ = client.Write(reply)
	}
}

// checkConnect refuses what no broker needs to see, and finds the key that blocks apply to.
func (s *session) checkConnect() error {
	if detached := s.srv.opts.Detached; detached != nil && detached() {
		return &refusal{mqtt.RefuseServerUnavailable, "the gateway is detached from its cluster; see turnout status"}
	}
	c, settings := &s.connect, s.srv.opts.Tables.Topology().Settings
	identity, err := route.ParseIdentity(settings.Identity)
	if err != nil {
		return &refusal{mqtt.RefuseServerUnavailable, "the gateway has no tables yet"}
	}
	certificate := route.Certificate{CommonName: s.client.TLS.CommonName, Odd: s.client.TLS.UnusableName}
	s.deviceKey, _ = identity.Key(nil, c, certificate, settings.Secret) // nobody can block what cannot be a key
	switch users := s.listener.Users; {
	case !isListed(users, string(c.Username)) && !isListed(users, certificate.CommonName):
		return &refusal{mqtt.RefuseNotAuthorized, "neither user name nor certificate name is in the listener's users"}
	case s.isBlocked():
		return &refusal{mqtt.RefuseBanned, endBlocked.text}
	case c.HasAuthMethod:
		return &refusal{mqtt.RefuseBadAuthMethod, "enhanced authentication cannot span several brokers"}
	case len(c.ClientID) > fsm.MaxApplicationNameBytes, s.expiry > 0 && len(c.Username) > fsm.MaxApplicationNameBytes:
		text := fmt.Sprintf("the client identifier or user name is longer than %d bytes", fsm.MaxApplicationNameBytes)
		return &refusal{mqtt.RefuseClientID, text}
	}
	return nil
}

func (s *session) isBlocked() bool {
	device, found := s.srv.opts.Tables.Lookup(s.deviceKey)
	return found && device.Blocked
}

func (srv *Server) addSession(s *session) error {
	topology := srv.opts.Tables.Topology()
	srv.mu.Lock()
	defer srv.mu.Unlock()
	counts := map[*Listener]int{s.listener: 1}
	for other := range srv.sessions {
		counts[other.listener]++
	}
	legs := 0
	for l, sessions := range counts {
		legs += sessions * len(topology.LegsOf(l.Clusters))
	}
	switch own := len(topology.LegsOf(s.listener.Clusters)); {
	case srv.closed:
		return &refusal{mqtt.RefuseDraining, endShutdown.text}
	case own == 0:
		return &refusal{mqtt.RefuseServerUnavailable, "none of the listener's clusters exists and has a node"}
	case own > maxLegs:
		return &refusal{mqtt.RefuseQuota, fmt.Sprintf("the listener has %d brokers; the limit is %d", own, maxLegs)}
	case len(srv.sessions) >= maxSessions || legs > maxAllLegs:
		const text = "a gateway serves at most %d applications with %d broker connections"
		return &refusal{mqtt.RefuseBusy, fmt.Sprintf(text, maxSessions, maxAllLegs)}
	case !s.memory.takeConnection(own):
		return &refusal{mqtt.RefuseBusy, "the gateway's memory budget for applications is used up"}
	}
	srv.sessions[s] = true
	return nil
}

func (srv *Server) removeSession(s *session) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	delete(srv.sessions, s)
	close(s.gone)
}

// open connects the legs and queues the CONNACK. It changes no record and ends no other session until the brokers
// have accepted the credentials.
func (s *session) open() error {
	s.awaitPredecessors()
	s.loadRecord()
	s.prepareClaim()
	s.placeWill()
	s.updateLegs(s.srv.opts.Tables.Topology())
	if err := s.awaitLegs(); err != nil {
		return err
	}
	if err := s.beginRecord(); err != nil {
		return &refusal{mqtt.RefuseServerUnavailable, "the session cannot be stored: " + err.Error()}
	}
	s.raiseClaim(ClaimAccepted)
	s.compareClaims(s.ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.out.buffer = packet.AppendAcceptance(s.out.buffer, s.connect.Version, s.resumed, s.describeServer())
	s.out.wake()
	s.accepted = true
	for _, l := range s.legs {
		if l.link != nil {
			l.link.restoreSubscriptions()
		}
	}
	s.changed.Broadcast()
	return nil
}

// awaitPredecessors lets a connection that has just ended pass on its last packets, before new legs displace its own.
func (s *session) awaitPredecessors() {
	limit := time.After(lingerTime)
	for _, other := range s.srv.listSessions() {
		if other.key == s.key && other.ctx.Err() != nil {
			select {
			case <-other.gone:
			case <-limit:
				return
			}
		}
	}
}

// awaitLegs succeeds if one broker accepts the application and none refuses it.
func (s *session) awaitLegs() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	refused := func(l *leg) bool { return l.refusal != nil }
	connected := func(l *leg) bool { return l.link != nil }
	settled := func() bool {
		return slices.ContainsFunc(s.legs, refused) ||
			!slices.ContainsFunc(s.legs, func(l *leg) bool { return !l.tried })
	}
	begun := func() bool { return settled() || slices.ContainsFunc(s.legs, connected) }
	s.waitUntil(s.ctx, s.srv.opts.ConnectTimeout, begun)
	if slices.ContainsFunc(s.legs, connected) {
		s.waitUntil(s.ctx, s.srv.timers.straggler, settled)
	}
	if i := slices.IndexFunc(s.legs, refused); i >= 0 {
		return &refusal{s.legs[i].refusal.kind, s.legs[i].name + ": " + s.legs[i].refusal.text}
	}
	if slices.ContainsFunc(s.legs, connected) {
		return nil
	}
	text := "no broker can be reached"
	if len(s.legs) > 0 {
		text += "; " + s.legs[0].name + ": " + s.legs[0].failure
	}
	return &refusal{mqtt.RefuseServerUnavailable, text}
}

// describeServer returns the properties of the CONNACK. The caller holds s.mu.
func (s *session) describeServer() *packet.Properties {
	maxPacket := s.listener.MaxPacketBytes
	p := &packet.Properties{MaximumQOS: new(byte(1)), ReceiveMaximum: new(uint16(maxOpenPublishes))}
	expiry := s.expiry
	for _, l := range s.legs {
		if l.link == nil {
			continue
		}
		maxPacket = min(maxPacket, l.link.maxPacket)
		if granted := l.link.offers.SessionExpiryInterval; granted != nil && *granted < expiry {
			expiry, p.SessionExpiryInterval = *granted, granted
		}
	}
	p.MaximumPacketSize = new(uint32(maxPacket))
	if len(s.connect.ClientID) == 0 {
		p.AssignedClientID = s.key.ClientID
	}
	return p
}
