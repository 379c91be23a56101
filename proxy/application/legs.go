package application

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// legPrefix begins the name of a leg in messages.
const legPrefix = "broker "

// leg is an application's session at one broker: a cluster whose nodes share messages, or a single node. It outlives
// its connections, which are links. The session's lock guards it.
type leg struct {
	session *session
	place   fsm.Leg
	name    string // for people
	ids     idRange
	stop    context.CancelFunc

	link    *link      // nil while it is not connected
	at      fsm.NodeID // the node that had the session last, where nodes share sessions
	since   time.Time  // of the last connect or loss, unless it is flapping
	flaps   int        // links in a row that did not last
	tried   bool       // the first attempt has ended
	missed  bool       // the link came after the application was accepted
	failure string     // why there is no link
	refusal *refusal   // the broker's answer to the last attempt, if it was about the application
	warning string
	retired bool // the tables no longer have its place, so it ends with its link

	subscribed      bool      // the broker's session has all filters, as far as is known
	collects        bool      // the broker has had a filter, and is not known to have delivered all that it brought
	deaf            bool      // the broker has lacked filters that other legs had, and has not confirmed them since
	hearsSince      time.Time // when it last confirmed them after that
	groupsSince     int64     // see [fsm.ApplicationLeg]
	isNew           bool      // the broker was added while the application was away, and no link has ended since
	owesClean       bool      // the broker may still have a session from before the clean start
	owesUnsubscribe map[string]bool

	inbox      queue[delivery]
	inboxBytes int
	unacked    int       // deliveries that the application has not acknowledged
	heldBack   *link     // its messages wait in the inbox until the next link shows whether the broker resends them
	backlogged time.Time // when there were last many of those
}

// isWrittenOff reports whether the fleet knows a place to be down, and sends its devices elsewhere.
func isWrittenOff(t *fsm.Topology, p fsm.Leg) bool {
	c := t.ClusterByID(p.Cluster)
	if c == nil {
		return true
	}
	n, _ := c.Node(p.Node)
	return c.OnStandby || n.State == fsm.NodeDown
}

// followTables keeps the legs in line with the topology, and ends a session that is blocked.
func (s *session) followTables() {
	var seen *fsm.Topology
	for s.ctx.Err() == nil {
		ctx, cancel := context.WithTimeout(s.ctx, s.srv.timers.check)
		if topology, err := s.srv.opts.Tables.WaitTopology(ctx, seen); err == nil {
			seen = topology
			s.updateLegs(topology)
		}
		cancel()
		s.mu.Lock()
		s.resizeRanges()
		s.mu.Unlock()
		if s.isBlocked() {
			s.end(endBlocked)
		}
	}
}

func (s *session) updateLegs(t *fsm.Topology) {
	places := t.LegsOf(s.listener.Clusters)
	s.mu.Lock()
	defer s.mu.Unlock()
	var layout fsm.Application
	for _, l := range s.legs {
		layout.Legs = append(layout.Legs, fsm.ApplicationLeg{Leg: l.place, Slot: l.ids.slot, MoreSlots: l.ids.moreSlots})
	}
	s.retireLegs(t, places)
	for _, l := range s.legs {
		if l.retired {
			places = append(places, l.place)
		} else if l.link != nil && l.link.isOutdated(t) {
			l.link.stop(errors.New("the node has left or has a new address"))
		}
	}
	layout.FollowLegs(places, maxLegs) // the status names the places that get no slot
	for _, planned := range layout.Legs {
		if l := s.findLeg(planned.Leg); l != nil {
			l.ids.moreSlots = planned.MoreSlots
		} else {
			l = s.addLeg(planned)
			l.owesClean = s.connect.CleanStart && !s.accepted
			l.isNew = s.resumed && !s.accepted
			l.collects = l.isNew && t.MayQueue(s.record.known, l.place)
			if s.share != nil {
				s.share.addMember(l)
			}
		}
	}
	s.resizeRanges()
	for _, l := range s.legs {
		if l.stop == nil {
			ctx, stop := context.WithCancel(s.legsCtx)
			l.name, l.stop = legPrefix+t.LegName(l.place), stop
			s.running.Go(func() { l.keepConnected(ctx) })
		}
	}
	s.noteChange()
}

// isFlapping reports whether the broker keeps accepting the leg and closing it again.
func (l *leg) isFlapping() bool { return l.flaps >= 3 && (l.link == nil || !l.link.hasLasted()) }

// findLeg returns nil if there is none. The caller holds s.mu.
func (s *session) findLeg(place fsm.Leg) *leg {
	if i := slices.IndexFunc(s.legs, func(l *leg) bool { return l.place == place }); i >= 0 {
		return s.legs[i]
	}
	return nil
}

// addLeg adds a leg that updateLegs will start. The caller holds s.mu.
func (s *session) addLeg(planned fsm.ApplicationLeg) *leg {
	l := &leg{
		session: s, place: planned.Leg, ids: idRange{planned.Slot, planned.MoreSlots}, since: time.Now(),
		failure: "no answer yet", owesUnsubscribe: map[string]bool{},
	}
	s.legs = append(s.legs, l)
	return l
}

// keepConnected connects the leg again and again until ctx ends.
func (l *leg) keepConnected(ctx context.Context) {
	s, d := l.session, &dialer{leg: l}
	retry, wasAccepted := s.srv.timers.retry, false
	for delay := retry; ; delay = min(2*delay, 5*retry) {
		k, err := d.connect(ctx)
		if err == nil {
			s.raiseClaim(ClaimPending)
			if err, wasAccepted = k.serve(ctx), true; k.hasLasted() {
				delay = retry
			}
		}
		if ctx.Err() != nil {
			if k != nil {
				d.deleteEndedSession(k)
			}
			return
		}
		if l.dropIfRetired(err) {
			return
		}
		if errors.Is(err, errMoving) {
			continue
		}
		if l.noteFailure(err, wasAccepted) {
			delay = 25 * retry // brokers ban clients that keep failing to log in
		}
		// A newer instance may have caused the loss. Connecting again would take the broker's session from it.
		for superseded := true; superseded; superseded = (k != nil || s.ctx.Err() != nil) && s.compareClaims(ctx) {
			if !pause(ctx, delay/2+rand.N(delay/2)) {
				return
			}
		}
		if s.findEnding() == endTakenOver {
			return
		}
	}
}

// noteFailure records why the leg has no link, and reports whether the broker refused the application.
func (l *leg) noteFailure(err error, wasAccepted bool) (refused bool) {
	s := l.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.accepted && s.ctx.Err() == nil && l.failure != err.Error() && s.srv.logRate.Allow() {
		event := "application misses a broker"
		if s.share != nil {
			event = "shared topic misses a broker"
		}
		s.log.Warn(event, "broker", l.name, "error", err)
	}
	l.tried, l.failure = true, err.Error()
	l.releaseHeldBack(false) // the session may never be resumed
	if l.refusal, refused = errors.AsType[*refusal](err); refused && wasAccepted && s.share == nil {
		// Only the application can bring a new token.
		s.end(&ending{"credentials", mqtt.CodeNotAuthorized, l.name + ": " + l.failure})
	}
	s.changed.Broadcast()
	return refused
}
