package application

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// ending is why the connection of an application ends.
type ending struct {
	reason string // label of a metric
	code   byte   // of the DISCONNECT; 0: none is sent
	text   string
}

func (e *ending) Error() string { return e.text }

// An ending that the application should recover from has no DISCONNECT. Clients reconnect after a lost connection, but
// libmosquitto and others take a DISCONNECT as final.
var (
	endDisconnect = &ending{"disconnect", 0, "the application sent DISCONNECT"}
	endLost       = &ending{"connection_lost", 0, "the connection broke"}
	endKeepAlive  = &ending{"keep_alive", 0, "no packet came within the keep alive"}
	endNotReading = &ending{"not_reading", 0, "the application stopped reading"}
	endTakenOver  = &ending{"taken_over", mqtt.CodeSessionTakenOver, "another instance has this client identifier"}
	endBlocked    = &ending{"blocked", mqtt.CodeAdministrativeAction, "an operator has blocked this client"}
	endRemoved    = &ending{"removed", mqtt.CodeAdministrativeAction, "an operator has removed the session"}
	endOutdated   = &ending{"outdated", 0, "the session was resumed from outdated tables"}
	endShutdown   = &ending{"shutdown", 0, "the gateway is stopping"}
	endWillLost   = &ending{"will_lost", 0, "a broker may have published the will, so the application must connect again"}
)

func explainReadError(err error) *ending {
	if e, ok := errors.AsType[*ending](err); ok {
		return e
	}
	if e, ok := errors.AsType[*packet.Error](err); ok {
		return &ending{reasonBadPacket, e.Code, e.Text}
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return endKeepAlive
	}
	return endLost
}

// findEnding returns nil while the connection lasts.
func (s *session) findEnding() *ending {
	e, _ := context.Cause(s.ctx).(*ending)
	return e
}

// noteDisconnect keeps the application's DISCONNECT for the brokers. The caller holds s.mu.
func (s *session) noteDisconnect(body []byte) error {
	d, err := packet.ParseDisconnect(body, s.connect.Version)
	if err != nil {
		return err
	}
	if s.expiry == 0 && d.SessionExpiry != nil && *d.SessionExpiry > 0 { // §3.14.2.2.2
		return &packet.Error{Code: mqtt.CodeProtocolError, Text: "only the DISCONNECT has a session expiry"}
	}
	if s.farewell = d; d.Code != mqtt.CodeSuccess {
		s.farewell.Code = packet.CodeWithWill
	}
	return endDisconnect
}

// findFinalExpiry returns how long the session outlives the connection. The caller holds s.mu.
func (s *session) findFinalExpiry() uint32 {
	if s.farewell.SessionExpiry != nil {
		return *s.farewell.SessionExpiry
	}
	return s.expiry
}

// finish lets the messages that the application has sent reach their brokers, and says goodbye to both sides.
func (s *session) finish() {
	e := s.findEnding()
	s.srv.metrics.closed.WithLabelValues(s.listener.Name, e.reason).Inc()
	s.log.Info("application disconnected", "reason", e.reason, "detail", e.text)
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.code == mqtt.CodePacketTooLarge { // a tool that publishes with QoS 0 does not notice the end
		s.noteRefusal(reasonTooLarge, e.text)
	} else if e.reason == reasonBadPacket || e.reason == reasonMemory {
		s.noteRefusal(e.reason, e.text)
	}
	if e != endDisconnect && e != endShutdown && e != endWillLost {
		s.farewell.Code = packet.CodeWithWill
	}
	if s.farewell.Code == packet.CodeWithWill && e != endTakenOver {
		s.publishOrphanedWill()
	}
	limit := lingerTime
	if e == endDisconnect || e == endLost {
		limit = s.srv.timers.hold
	}
	s.waitUntil(s.legsCtx, limit, s.isFlushed)
	if e == endRemoved && s.expiry > 0 {
		s.unsubscribeAll()
	}
	s.stopLegs()
	if e.code != 0 {
		c := &s.connect
		s.out.buffer = mqtt.AppendDisconnect(s.out.buffer, c.Version, e.code, e.text, "", c.MaximumPacketSize)
	}
	s.out.close()
	_ = s.client.SetWriteDeadline(time.Now().Add(lingerTime))
}

// isFlushed reports whether everything that the application sent has been passed on. The caller holds s.mu.
func (s *session) isFlushed() bool {
	return len(s.outbound.lanes) == 0 && s.subs.served == s.subs.queued
}

// placeWill routes the will like a message. Without a route it goes to one leg, where other applications hear it.
func (s *session) placeWill() {
	if !s.connect.HasWill {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.srv.timers.ask)
	defer cancel()
	places, done, err := s.srv.opts.Router.Route(ctx, string(s.connect.Will.Topic), false, s.listener.Clusters)
	if done != nil {
		done()
	}
	places, err = s.enterShare(s.connect.Will.Topic, places, err)
	topology := s.srv.opts.Tables.Topology()
	if all := topology.LegsOf(s.listener.Clusters); err != nil && len(all) > 0 {
		first := max(0, slices.IndexFunc(all, func(p fsm.Leg) bool { return !isWrittenOff(topology, p) }))
		places = all[first : first+1]
	}
	s.willPlaces = places
}

func (l *leg) carriesWill() bool { return slices.Contains(l.session.willPlaces, l.place) }

// watchWill makes an application announce itself again after a broker may have published its will. At a single broker it
// would have lost its connection. So the connection ends here too, but only when the leg is back and its link has lasted:
// a broker that is down or flapping must not interrupt the traffic of the others. It returns when ctx, the link's, ends.
func (k *link) watchWill(ctx context.Context) {
	s, l := k.session, k.leg
	if !l.carriesWill() {
		return
	}
	s.mu.Lock()
	lost := slices.Contains(s.lostWills, l.place)
	s.mu.Unlock()
	if lost && pause(ctx, s.srv.timers.ping) {
		s.end(endWillLost)
	}
	<-ctx.Done()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !lost && s.accepted && !errors.Is(context.Cause(ctx), errMoving) { // a move begins with a DISCONNECT
		s.lostWills = append(s.lostWills, l.place)
	}
}

// publishOrphanedWill sends the will on any link if no broker holds it. The caller holds s.mu.
func (s *session) publishOrphanedWill() {
	will := s.connect.Will
	works := func(l *leg) bool { return l.link != nil && !l.retired }
	if !s.connect.HasWill || min(will.DelayInterval, s.findFinalExpiry()) > 0 ||
		slices.ContainsFunc(s.legs, func(l *leg) bool { return works(l) && l.carriesWill() }) {
		return
	}
	if i := slices.IndexFunc(s.legs, works); i >= 0 {
		properties, _ := packet.DecodeProperties(will.Properties, mqtt.CONNECT) // checked with the CONNECT
		s.legs[i].link.sendUnwatched(packet.Publish{
			Topic: will.Topic, Payload: will.Payload, QoS: min(will.QoS, 1), Retain: will.Retain,
			Properties: properties.Pack(byte(mqtt.PUBLISH)),
		})
	}
}
