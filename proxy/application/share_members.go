package application

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const (
	// maxMissedTopics bounds the retained topics that a gateway remembers for an absent member.
	maxMissedTopics = 100_000
	maxNoteBytes    = 500 // of a text in the tables
	// stopPause is how long a gateway that could not store a stop waits before it carries the topic again.
	stopPause = time.Minute
)

// member is what a Share knows of one of its legs. The session's lock guards it.
type member struct {
	fsm.ShareMember
	lane           fsm.DeviceKey
	joined         bool // it has confirmed the subscription at some time
	doubted        bool // it has connected since its values were last compared
	emptied        bool // it has lost the session since then
	fresh, founder bool // it is new to the shared topic; so were all others
	late           bool // it has not answered for a while
	received, sent uint64
	values         map[string]*message // the latest unfinished retained copy for it, by topic
	ahead          map[string]*message // the latest unfinished copy in its lane, by the topic of a device
	stuck          []*crossing         // its unacknowledged messages that wait only for late members, oldest first
	missedTopics   map[string]bool     // why it is Outdated; nil if that is not known
	setbacks       int                 // counts the events after which it must be filled again
	undecided      map[string]bool     // retained topics on which it differs from the others
	example        string              // the one that its warning names
	partial        bool                // it counts as filled only because no member was
	guessed        bool                // it was filled from an empty listing, which proves nothing
	listsSlowly    bool                // its first value has come late
	storeRate      *rate.Limiter       // of the retained copies that every broker stores
	unsure         time.Time           // when it may have missed a value without a sign; zero once that has led to a comparison
	left           time.Time           // when the outage before this link began; zero without one
	refused        refusedValues
	refusal        lastRefusal
	poisons        poisons
	hold           holdNotice
	handOver       handOver
	fillProblem    string
	warning        string

	progress uint64 // of its link, at the time moved
	moved    time.Time
	queue    queueWatch
}

// ShareStatus describes a shared topic that this gateway carries.
type ShareStatus struct {
	Stop       string // why this gateway has stopped it
	Credential string // the reference that it uses
	Members    []MemberStatus
}

// MemberStatus describes one broker of a shared topic.
type MemberStatus struct {
	fsm.ShareMember
	Name             string
	Connected        bool
	Starting         bool // the first attempt to subscribe is under way
	Unwritten        bool // it does not answer or has lost messages, and the tables could not be told
	Received, Sent   uint64
	Problem, Warning string
}

// addMember takes over what the last gateway knew of a leg. The caller holds the session's lock.
func (sh *Share) addMember(l *leg) {
	stored := cmp.Or(sh.findStored(sh.srv.opts.Tables.Topology()), sh.topic)
	state, joined := stored.Member(l.place)
	m := &member{
		ShareMember: state, joined: joined, fresh: !joined, founder: len(stored.Members) == 0,
		lane: fsm.DeviceKey(fmt.Sprint("\x00share", l.place)), values: map[string]*message{}, moved: time.Now(),
		storeRate: rate.NewLimiter(fillRate*9/8, fillRate), ahead: map[string]*message{},
	}
	if m.Held > 0 {
		sh.noteLoss(m, fmt.Sprintf("may have missed messages: the previous gateway held about %d for it", m.Held))
		m.Missed, m.Held = m.Missed+m.Held, 0
	}
	m.refused.journal, m.Unrecorded, m.handOver.unread = &sh.journal, false, joined
	m.Outdated = m.Outdated || !joined
	l.owesClean = !joined && !m.founder // a session from an earlier membership would replay old messages
	sh.members[l] = m
}

// noteLink looks at the CONNACK of a member. The caller holds the session's lock.
func (sh *Share) noteLink(k *link) {
	m := sh.members[k.leg]
	if m == nil {
		return
	}
	sh.checkHandOver(k.leg, m)
	m.handOver = handOver{}
	if m.left = (time.Time{}); k.leg.tried && (m.late || !k.leg.isFlapping()) { // a fight with another gateway is no outage
		m.left = m.moved
	}
	if sh.readJournal(); m.AwayMicros != 0 {
		m.left = time.UnixMicro(m.AwayMicros)
	}
	m.late, m.progress, m.moved = false, 0, time.Now()
	m.resetQueue(k)
	// A broker queues nothing with QoS 0, and after a crash it returns with the session and the values of its last save.
	m.doubted, m.partial, m.OnlyReceives = true, false, k.version != mqtt.V5
	if m.setbacks++; m.joined && !k.sessionPresent {
		m.Filled, m.emptied = false, true
		m.refused.doubtAll()
		if k.version == mqtt.V5 {
			sh.noteLoss(m, "had lost the gateway's session, so messages that were published there meanwhile did not cross")
		}
	}
}

func (sh *Share) noteLoss(m *member, text string) {
	now := time.Now().UnixMilli()
	if now-m.LossMillis > time.Minute.Milliseconds() {
		sh.log.Warn("shared topic loses messages", "broker", sh.srv.opts.Tables.Topology().LegName(m.Leg), "detail", text)
	}
	m.LossMillis, m.Loss = now, cutText(text, maxNoteBytes)
}

// noteDrop makes it visible that a message of this link was acknowledged and will never arrive. The caller holds the
// session's lock.
func (k *link) noteDrop(reason, text string) {
	if sh := k.session.share; sh == nil {
		k.session.noteDrop(reason, text)
	} else if m := sh.members[k.leg]; m != nil {
		m.Dropped++
		sh.noteLoss(m, text)
	}
}

func (m *member) noteMissedValue(topic string) {
	if !m.Outdated {
		m.missedTopics = map[string]bool{}
	} else if m.Filled {
		m.missedTopics = maps.Clone(m.undecided)
	}
	m.Filled, m.Outdated = false, true
	if m.setbacks++; len(m.missedTopics) >= maxMissedTopics {
		m.missedTopics = nil
	} else if m.missedTopics != nil {
		m.missedTopics[topic] = true
	}
}

// watchMembers notices members that do not answer. The caller holds the session's lock.
func (sh *Share) watchMembers() {
	maps.DeleteFunc(sh.members, func(l *leg, _ *member) bool { return !slices.Contains(sh.legs, l) })
	anyLate := false
	for l, m := range sh.members {
		if k := l.link; k != nil && (k.progress != m.progress || len(k.inFlight)+k.waiting.len() == 0) {
			m.progress, m.moved = k.progress, time.Now()
		}
		if l.link != nil {
			sh.judgeQueue(m, l.link)
		}
		if !m.unsure.IsZero() && time.Since(m.unsure) > fillRetry {
			m.doubted, m.unsure, m.setbacks = true, time.Time{}, m.setbacks+1
		}
		m.late = time.Since(m.moved) > sh.srv.timers.check
		m.joined = m.joined || l.link != nil && l.subscribed
		anyLate = anyLate || m.late
		sh.watchAbsence(l, m)
	}
	if anyLate {
		sh.reviewAll()
		sh.changed.Broadcast()
	}
	sh.deliverMessages()
}

func (sh *Share) reviewAll() {
	for _, c := range slices.Clone(sh.crossings.items[sh.crossings.head:]) {
		sh.review(c)
	}
}

// saveMembers keeps the tables up to date for the next gateway, until the Share ends.
func (sh *Share) saveMembers() {
	for wait := sh.srv.timers.retry; ; {
		select {
		case <-sh.ctx.Done():
			return
		case <-sh.saveNow:
		case <-time.After(wait):
		}
		wait = sh.srv.timers.retry
		if wrote, more := sh.writeMembers(sh.ctx); wrote && !more {
			wait = sh.srv.timers.check
		}
	}
}

// writeMembers reports whether there was anything to write, and whether the journal needs another note. After a failure,
// the next call tries again.
func (sh *Share) writeMembers(ctx context.Context) (wrote, more bool) {
	stored := sh.findStored(sh.srv.opts.Tables.Topology())
	sh.mu.Lock()
	note := &fsm.NoteSharedTopic{ID: sh.topic.ID, Stop: sh.stopReason}
	for l, m := range sh.members {
		sh.checkHandOver(l, m)
	}
	sh.readJournal()
	sh.addWrites(note, cmp.Or(stored, sh.topic).Writes)
	more = len(sh.journal.changed) > 0
	hasSource, held := slices.ContainsFunc(sh.legs, sh.hasAllValues), sh.countHeld()
	for _, l := range sh.legs {
		m := sh.members[l]
		if m.KeepLosses(cmp.Or(stored, sh.topic)); m.joined || m.Missed > 0 {
			state := m.ShareMember
			state.Held = m.updateHold(held[l])
			state.Unrecorded = m.Unrecorded || more && m.needsJournal()
			if hasSource && state.Unrecorded && !m.refused.isEmpty() { // the next gateway must find the topics by a fill
				state.Filled, state.Outdated = false, true
			}
			state.Unrecorded = state.Unrecorded || m.AwayMicros != 0 && !sh.closing // see share_unrecorded.go
			note.Members = append(note.Members, state)
		}
	}
	sh.mu.Unlock()
	slices.SortFunc(note.Members, func(a, b fsm.ShareMember) int { return compareAge(a.Leg, b.Leg) })
	if stored == nil || stored.Stopped != "" || sh.findEnding() == endTakenOver ||
		note.Stop == "" && slices.Equal(stored.Members, note.Members) && len(note.Writes)+len(note.Settled) == 0 {
		return false, false
	}
	ctx, cancel := context.WithTimeout(ctx, sh.srv.timers.write/3)
	defer cancel()
	_, err := sh.srv.opts.Log.Propose(ctx, note)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.writeFailed = err != nil; sh.writeFailed {
		sh.journal.noteChanges(note.Writes, note.Settled)
		sh.log.Debug("members of shared topic not stored", "error", err)
		return true, false
	}
	sh.confirmHolds(note.Members)
	return true, more
}

func (m *member) noteUndecided(topic string) {
	if m.undecided == nil {
		m.undecided = map[string]bool{}
	}
	m.undecided[topic] = true
}

// describeUndecided names a topic, so that the operator can publish or delete its value.
func (m *member) describeUndecided() string {
	if !m.undecided[m.example] {
		for m.example = range m.undecided {
			break
		}
	}
	const text = "retained values differ from those of the others until they are published or deleted again: %d, such as %.128q"
	return fmt.Sprintf(text, len(m.undecided), m.example)
}

// Status describes the members, in the order of the tables.
func (sh *Share) Status() ShareStatus {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	status := ShareStatus{Stop: sh.stopReason, Credential: sh.topic.Credential}
	stored := cmp.Or(sh.findStored(sh.srv.opts.Tables.Topology()), sh.topic)
	for _, described := range sh.describeLegs() {
		out := MemberStatus{Name: described.Name, Connected: described.Connected, Problem: described.Problem}
		l := sh.findLeg(described.Leg)
		if out.Leg = described.Leg; l == nil {
			out.Starting = len(sh.legs) < maxLegs
			status.Members = append(status.Members, out)
			continue
		}
		m, k := sh.members[l], l.link
		out.ShareMember, out.Received, out.Sent, out.Warning = m.ShareMember, m.received, m.sent, m.warning
		written, _ := stored.Member(l.place)
		out.Unwritten = sh.writeFailed && (m.late || m.LossMillis > written.LossMillis)
		out.Starting = !l.tried || k != nil && len(k.requests) > 0 && len(k.denied) == 0 && !k.hasLasted()
		switch {
		case k == nil || out.Problem != "":
		case m.late:
			out.Problem = "the broker does not acknowledge messages"
		case m.fillProblem != "":
			out.Problem = "it may lack retained values: " + m.fillProblem
		case !m.Filled && !m.OnlyReceives:
			out.Warning = "it is getting the retained values of the others"
		case !m.refused.isEmpty():
			out.Warning = m.refused.describe()
		case len(m.undecided) > 0:
			out.Warning = m.describeUndecided()
		case k.version != mqtt.V5:
			out.Warning = "it only receives, because it lacks MQTT 5; messages that are published there do not cross"
		}
		out.Problem = cmp.Or(out.Problem, m.refusal.describe(), m.queue.describeFailure())
		status.Members = append(status.Members, out)
	}
	return status
}
