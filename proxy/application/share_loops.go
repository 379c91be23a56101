package application

import (
	"bytes"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// An operator's bridge between two members brings the copies back. With MQTT 5 they still have their mark, which proves
// it. With MQTT 3.1.1 they look like new messages, and equal messages are normal. A test message would reach devices, and
// would miss a bridge for other topics. So the gateway holds the topic back for a moment: a device keeps publishing, but a
// loop falls silent, and begins again with the next copy. A device that waits for each answer does that too. So the gateway
// also holds back the possible answers, which stops that device and no loop. Except for testLoop, this file needs the
// session's lock.

const (
	suspectRepeats = 8 // of one message in quick succession
	// The longest time between two of them: if they come from one member, from several, or from one with a queue.
	localRepeat = 100 * time.Millisecond
	quickRepeat = 500 * time.Millisecond
	slowRepeat  = 3 * time.Second
	loopRounds  = 5 // of holding and resuming that prove a loop
	minSilence  = 60 * time.Millisecond
	maxTestRest = time.Minute      // between two tests
	clearedTime = 10 * time.Minute // between two tests of one message
)

// loopWatch remembers the messages of the last seconds by their hashes. The zero value is ready.
type loopWatch struct {
	seed    maphash.Seed
	recent  [2]map[uint64]repetition // the newer generation first
	rotated time.Time

	testing  bool
	suspect  uint64
	lastSeen time.Time            // of the suspect
	origins  []*leg               // of the suspect
	holds    func(*crossing) bool // nil unless messages are held back
	cleared  map[uint64]time.Time
	parked   []*crossing
	rest     time.Duration
	restEnd  time.Time
}

// repetition describes the arrivals of one topic with one payload.
type repetition struct {
	issued  [2]int64 // times of the last two marks in Unix microseconds, the newer first
	origin  *leg     // of the last one
	several bool     // it has come from more than one member
	count   int32
	longest time.Duration // between two arrivals
}

func (w *loopWatch) find(content uint64) repetition {
	if r, ok := w.recent[0][content]; ok {
		return r
	}
	return w.recent[1][content]
}

// hasIssued reports whether this gateway has made a mark. A device could stop the sharing with one that it made up.
func (w *loopWatch) hasIssued(p *packet.Publish, sent time.Time) bool {
	if w.recent[0] == nil {
		return false
	}
	r := w.find(hashContent(w.seed, p))
	return r.count > 0 && slices.Contains(r.issued[:], sent.UnixMicro())
}

// mayBeCarried reports whether a carry, and no bridge, may have brought a copy back. It takes retained values to the
// device's new broker with all their properties.
func mayBeCarried(t *fsm.Topology, p packet.Publish) bool {
	return t.CarriesSessions() && p.Retain || p.CutRetainedMark()
}

// watchLoops notes a message, and reports whether it is held back.
func (sh *Share) watchLoops(c *crossing) bool {
	w, now := &sh.loops, c.mark.sent
	if w.recent[0] == nil {
		w.seed = maphash.MakeSeed()
	}
	if w.recent[0] == nil || now.Sub(w.rotated) > slowRepeat || len(w.recent[0]) >= maxTallied {
		w.recent, w.rotated = [2]map[uint64]repetition{{}, w.recent[0]}, now
	}
	content := hashContent(w.seed, &c.Publish)
	r := w.find(content)
	gap := now.Sub(time.UnixMicro(r.issued[0]))
	r.several = r.several || r.origin != c.origin
	if gap <= localRepeat || gap <= quickRepeat && r.several || gap <= slowRepeat && c.receipt.link.hasBacklog() {
		r.count, r.longest = min(r.count+1, suspectRepeats), max(r.longest, gap)
	} else {
		r.count, r.longest, r.several = 1, 0, false
	}
	r.issued, r.origin = [2]int64{now.UnixMicro(), r.issued[0]}, c.origin
	// MQTT 3.1.1 brings no properties back.
	if r.count == suspectRepeats && !w.testing && now.After(w.restEnd) && len(sh.legs) > 1 && len(c.Properties) == 0 &&
		now.Sub(w.cleared[content]) > clearedTime {
		suspect := crossing{Publish: packet.Publish{Topic: bytes.Clone(c.Topic)}, origin: c.origin}
		silence := max(2*r.longest, minSilence)
		w.testing, w.suspect, w.origins, r.count, r.longest = true, content, nil, 1, 0
		sh.running.Go(func() { sh.testLoop(&suspect, silence) })
	}
	if w.recent[0][content] = r; w.testing && content == w.suspect {
		if w.lastSeen = now; !slices.Contains(w.origins, c.origin) {
			w.origins = append(w.origins, c.origin)
		}
	}
	if w.holds == nil || !w.holds(c) {
		return false
	}
	w.parked = append(w.parked, c)
	return true
}

// testLoop stops the sharing if a message repeats only while its copies cross. The rounds differ in length, so that no
// rhythm of a device fits them all. silence is longer than one turn of the loop.
func (sh *Share) testLoop(suspect *crossing, silence time.Duration) {
	w := &sh.loops
	sh.mu.Lock()
	defer sh.mu.Unlock()
	comesAgain := func(after time.Time, limit time.Duration) bool {
		for end := time.Now().Add(limit); !w.lastSeen.After(after) && time.Now().Before(end) && sh.ctx.Err() == nil; {
			sh.mu.Unlock()
			pause(sh.ctx, minSilence/12)
			sh.mu.Lock()
		}
		return w.lastSeen.After(after)
	}
	isSuspect := func(c *crossing) bool { return bytes.Equal(c.Topic, suspect.Topic) }
	isLoop, isCleared := true, false
	for round := 0; round < loopRounds && isLoop && !sh.closing; round++ {
		w.holds = isSuspect
		// A loop can multiply its messages. Those that are on their way still arrive, and they make each turn longer.
		began := time.Now()
		sh.waitUntil(sh.ctx, slowRepeat, sh.isCalm)
		silence = max(silence, min(time.Since(began), time.Second))
		isLoop = !comesAgain(time.Now().Add(silence), silence*time.Duration(2+round%3))
		sh.resumeTopic()
		if isLoop = isLoop && comesAgain(time.Now(), 2*silence); isLoop && round%2 == 0 {
			origins := slices.Clone(w.origins)
			w.holds = func(c *crossing) bool { return !isSuspect(c) || !slices.Contains(origins, c.origin) }
			isLoop = comesAgain(time.Now().Add(silence), 3*silence)
			isCleared = !isLoop
			sh.resumeTopic()
		}
	}
	if isLoop && !sh.closing {
		sh.stopLoop(suspect)
	}
	if isCleared {
		if w.cleared == nil {
			w.cleared = map[uint64]time.Time{}
		}
		maps.DeleteFunc(w.cleared, func(_ uint64, at time.Time) bool { return time.Since(at) > clearedTime })
		w.cleared[w.suspect] = time.Now()
	}
	if time.Since(w.restEnd) > maxTestRest {
		w.rest = 0
	}
	w.rest = min(max(2*w.rest, quickRepeat), maxTestRest)
	w.testing, w.restEnd = false, time.Now().Add(w.rest)
}

// isCalm reports whether few messages are on their way, apart from those that a test holds back.
func (sh *Share) isCalm() bool {
	hasQueue := func(l *leg) bool { return l.link != nil && l.link.probe.proofsDue > 0 && !sh.members[l].late }
	waiting := 0
	for _, q := range sh.outbound.lanes {
		waiting += len(q.messages)
	}
	return waiting < smallestWindow && !slices.ContainsFunc(sh.legs, hasQueue)
}

// resumeTopic sends the messages that a test has held back.
func (sh *Share) resumeTopic() {
	parked := sh.loops.parked
	sh.loops.holds, sh.loops.parked = nil, nil
	for _, c := range parked {
		sh.dispatch(c)
		if c.parked = false; c.released && c.open == 0 {
			sh.lateBytes -= c.cost
		}
		sh.review(c)
	}
}

// stopLoop ends the sharing until an operator shares the topic again.
func (sh *Share) stopLoop(c *crossing) {
	if sh.stopReason == "" {
		text := fmt.Sprintf("a message on %.64q came back at %s, so a bridge joins two members", c.Topic, c.origin.name)
		sh.stopReason = cutText(text, maxNoteBytes)
		sh.log.Error("shared topic stopped", "detail", sh.stopReason)
		sh.running.Go(func() {
			pause(sh.ctx, stopPause)
			sh.end(endShutdown)
		})
	}
}
