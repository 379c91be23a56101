package application

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/preface"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// shareExpiry is how many seconds a broker keeps the session of a shared topic that no gateway carries.
const shareExpiry = 24 * 60 * 60

// ShareOptions are what a shared topic needs beyond the [Options] of its Server.
type ShareOptions struct {
	// Dial connects to a node, and returns a CONNECT with the login. credential is that of the shared topic.
	Dial func(ctx context.Context, c *fsm.Cluster, n fsm.Node, credential string) (net.Conn, mqtt.Connect, error)
	// RouteToDevice is [Router.Route] for the topics of known devices. It fails for all others.
	RouteToDevice func(ctx context.Context, topic string, retain bool) (_ []fsm.Leg, done func(), _ error)
	// CountDrops asks a cluster's management API about a session. Without one that can tell, it returns
	// [errors.ErrUnsupported]. It may be nil.
	CountDrops func(ctx context.Context, c *fsm.Cluster, clientID string) (dropped, sent uint64, _ error)
}

// Share carries the messages of one shared topic. It is a session without a client: each message that a leg brings goes
// into the lanes of the same session. The session's lock guards it.
type Share struct {
	*session
	opts  ShareOptions
	topic *fsm.SharedTopic // as it was at the start

	members   map[*leg]*member
	crossings queue[*crossing] // in the order of their arrival; the first one is unfinished
	arrivals  uint64
	// heldBytes is the memory of the messages that their brokers still have, and lateBytes that of the others.
	heldBytes, lateBytes int
	touched              map[string]bool      // topics with a live retained message; nil unless a member is being filled
	written              map[string]lastWrite // by topic, as far as this gateway has seen or the journal says
	arrived              map[fsm.DeviceKey]arrival
	journal              journal
	loops                loopWatch
	ticked, thawed       time.Time     // see noteTick
	saveNow              chan struct{} // wakes saveMembers
	writeFailed          bool          // the last note has not reached the tables
	closing              bool
	stopReason           string

	skipped time.Time // when a former session last began to miss copies; see hasUnrecordedSkip
	stayed  time.Time // when a change of gateways began to wait; see MustStay
}

// OpenShare begins to carry a shared topic. The caller must close the result before the Server.
func (srv *Server) OpenShare(topic *fsm.SharedTopic, o ShareOptions) *Share {
	s := newSession(srv, &Listener{Clusters: topic.Clusters, MaxPacketBytes: defaultMaxPacket}, preface.Client{}, mqtt.Connect{
		Version: mqtt.V5, SessionExpiry: shareExpiry, ReceiveMaximum: prefetch,
		ClientID: []byte(srv.opts.Tables.Topology().ShareClientID(topic)),
	})
	sh := &Share{
		session: s, opts: o, topic: topic, members: map[*leg]*member{}, ticked: time.Now(), saveNow: make(chan struct{}, 1),
		written: map[string]lastWrite{}, journal: journal{readUntil: time.Now().Add(srv.timers.hold)},
	}
	s.share, s.accepted, s.log = sh, true, srv.opts.Logger.With("shared_topic", topic.Filter)
	s.subs.put(fsm.ApplicationFilter{Filter: topic.Filter, QoS: 1, NoLocal: true, RetainAsPublished: true, RetainHandling: 2})
	s.updateLegs(srv.opts.Tables.Topology())
	go sh.serve()
	return sh
}

func (sh *Share) serve() {
	defer close(sh.gone)
	defer context.AfterFunc(sh.legsCtx, func() { sh.end(endShutdown) })()
	var helpers sync.WaitGroup
	helpers.Go(sh.followTables)
	helpers.Go(sh.saveMembers)
	helpers.Go(sh.fillMembers)
	helpers.Go(sh.pollDrops)
	for pause(sh.ctx, sh.srv.timers.check/10) {
		sh.mu.Lock()
		sh.noteTick()
		sh.watchMembers()
		sh.mu.Unlock()
	}
	sh.finishCrossings()
	helpers.Wait()
	sh.running.Wait()
	sh.srv.reserve.Add(sh.inbound.countReserved())
	for end := time.Now().Add(sh.srv.timers.write); ; {
		if wrote, more := sh.writeMembers(sh.srv.ctx); !wrote || !more || time.Now().After(end) {
			return
		}
	}
}

// noteTick notices that this process was frozen. The caller holds the session's lock.
func (sh *Share) noteTick() {
	now := time.Now()
	if now.Sub(sh.ticked) > stallChecks*sh.srv.timers.check {
		sh.thawed = now
	}
	sh.ticked = now
}

// noteLostLink ends the Share if it was just frozen. Another gateway has then taken the sessions and sent the waiting
// messages, which must not come again behind newer ones. The caller holds the session's lock.
func (sh *Share) noteLostLink() {
	if sh.noteTick(); time.Since(sh.thawed) < stallChecks*sh.srv.timers.check {
		sh.end(endTakenOver)
	}
}

// awaitTakeover delays a new link just after a freeze, until the others have had time to notice a takeover. It reports
// whether there was one. The caller holds the session's lock, which is released meanwhile.
func (sh *Share) awaitTakeover() bool {
	sh.noteTick()
	if wait := sh.srv.timers.check - time.Since(sh.thawed); wait > 0 {
		sh.waitUntil(sh.ctx, wait, func() bool { return false })
	}
	return sh.ctx.Err() != nil && sh.findEnding() == endTakenOver
}

// finishCrossings lets the messages on their way arrive, so that the next gateway repeats none, and ends the legs.
func (sh *Share) finishCrossings() {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.closing = true
	sh.resumeTopic()
	if sh.findEnding() != endTakenOver {
		sh.waitUntil(sh.legsCtx, lingerTime, func() bool { return sh.crossings.len() == 0 })
	}
	sh.stopLegs()
	sh.inbound.room.Broadcast()
}

// Close returns when the legs have ended. The brokers keep the sessions of those that the tables still share.
func (sh *Share) Close() {
	sh.end(endShutdown)
	<-sh.gone
}

// IsCurrent reports whether the Share runs, and with the clusters and the credential of topic.
func (sh *Share) IsCurrent(topic *fsm.SharedTopic) bool {
	return sh.ctx.Err() == nil && slices.Equal(topic.Clusters, sh.topic.Clusters) && topic.Credential == sh.topic.Credential
}

// IsContested reports whether brokers keep closing the legs, as they do when another gateway carries the topic too.
func (sh *Share) IsContested() bool {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return slices.ContainsFunc(sh.legs, func(l *leg) bool { return l.flaps >= 2 && l.link != nil && !l.link.hasLasted() })
}

// findStored returns the shared topic as the tables have it now, or nil.
func (sh *Share) findStored(t *fsm.Topology) *fsm.SharedTopic {
	if stored := t.SharedTopic(sh.topic.Filter); stored != nil && stored.ID == sh.topic.ID {
		return stored
	}
	return nil
}

// appendFarewell appends the DISCONNECT of a leg. It ends the session at a broker that no gateway will return to.
func (sh *Share) appendFarewell(dst []byte, k *link) []byte {
	t, farewell := sh.srv.opts.Tables.Topology(), sh.farewell
	if stored := sh.findStored(t); stored == nil || stored.Stopped != "" || !t.Joins(stored, k.leg.place) {
		farewell.SessionExpiry = new(uint32(0))
	}
	return farewell.Append(dst, k.version)
}
