package onebroker

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	burst          = 4 // messages of one Publish step
	publishPause   = 120 * time.Millisecond
	broadcastPause = 300 * time.Millisecond
	// briefSeconds is the lifetime of expiring messages and sessions. After expiryWait, every broker has noticed.
	briefSeconds = 2
	expiryWait   = 5 * time.Second
	// patience limits every wait for something that must happen.
	patience = 90 * time.Second
)

// side is the clients of one of the two plays.
type side struct {
	history *History
	// findDoor returns the address for a client's next connection, and the name of the gateway there.
	findDoor func(Client) (address, gateway string)
	// wary is set during faults. At other times clients are patient, because only a loaded machine makes them wait.
	wary    atomic.Bool
	clients map[string]*player
	waiters sync.WaitGroup // for PUBACKs

	mu         sync.Mutex // guards the rest
	record     *Record
	round      int
	stepsEnded time.Time      // of this round; zero until then
	numbers    map[string]int // of the last message, by stream
}

func newSide(h *History, findDoor func(Client) (string, string)) *side {
	s := &side{
		history: h, findDoor: findDoor, clients: map[string]*player{}, record: newRecord(), numbers: map[string]int{},
	}
	for _, c := range h.Clients {
		s.clients[c.ID] = &player{Client: c, side: s}
	}
	return s
}

// note changes or reads the record.
func (s *side) note(change func(r *Record, round int)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(s.record, s.round)
}

func (s *side) noteMessage(client string, m message) {
	if m.payload != "" { // new subscriptions show deletions
		s.note(func(r *Record, round int) {
			r.Received[client] = append(r.Received[client], Received{m.topic, m.payload, round, time.Now(), m.retain, m.duplicate, m.batch})
		})
	}
}

// playStep carries out a step of a client. An error means that the play cannot go on.
func (s *side) playStep(ctx context.Context, step Step) error {
	p := s.clients[step.Who]
	switch {
	case p == nil:
	case step.Do == Wake:
		return p.wake(ctx)
	case step.Do == Sleep || step.Do == Die:
		return p.sleep(ctx, step.Do == Die)
	case step.Do == Nap && !p.isAwake():
		return p.nap(ctx)
	case step.Do == GiveUp && !p.isAwake():
		p.giveUp(ctx)
	case step.Do == Ask && !p.isAwake():
		<-s.publish(ctx, s.clients[sender], Step{Do: Ask, Who: sender, What: deviceTopic(p.ID, "commands")})
		return p.wake(ctx)
	case step.Do == Flood && p.isAwake():
		return s.flood(ctx, p, step)
	case step.What != "" && p.isAwake():
		return s.playPublish(ctx, p, step)
	}
	return nil
}

func (s *side) playPublish(ctx context.Context, p *player, step Step) error {
	count := 1
	if step.Do == Publish || step.Do == PublishQoS0 {
		count = burst
	}
	if to := s.clients[findOwner(step.What)]; step.Do == PublishExpiring && (to == nil || to.isAwake()) {
		return nil
	}
	var answers []<-chan struct{}
	for range count {
		if _, err := p.awaitConnection(ctx); err != nil {
			return err
		}
		answers = append(answers, s.publish(ctx, p, step))
		pause(ctx, publishPause)
	}
	for _, answered := range answers {
		<-answered
	}
	if step.Do == PublishExpiring {
		pause(ctx, expiryWait)
	}
	return nil
}

// noteSent gives the next message of a step its payload, which is the same on both sides.
func (s *side) noteSent(step Step) (payload string, sent *Sent) {
	kind := map[Action]string{Publish: "", Retain: "", Delete: "", PublishQoS0: " qos0", PublishExpiring: " expiring", Ask: " ask", Die: " death"}
	stream := step.Who + ">" + step.What + kind[step.Do]
	if step.Do == Delete && hasLeaf(step.What, "state") { // the writes of a topic have one order, whoever deletes it
		stream = findOwner(step.What) + ">" + step.What
	}
	if step.What == sceneTopic || hasLeaf(step.What, noteLeaf) { // these have many writers, one in a round
		stream = "anybody>" + step.What
	}
	s.note(func(r *Record, round int) {
		s.numbers[stream]++
		sent = &Sent{Do: step.Do, From: step.Who, Topic: step.What, Stream: stream, Number: s.numbers[stream], Round: round, At: time.Now()}
		payload = fmt.Sprintf("%s #%04d", stream, sent.Number)
		r.Sent[payload] = sent
	})
	return payload, sent
}

func (s *side) noteAnswer(sent *Sent, acknowledged bool) {
	s.note(func(*Record, int) { sent.Answered, sent.Acknowledged = time.Now(), acknowledged })
}

// publish sends one numbered message, once. The channel is closed when the record has the answer.
func (s *side) publish(ctx context.Context, p *player, step Step) <-chan struct{} {
	payload, sent := s.noteSent(step)
	m := message{topic: step.What, payload: payload, qos: 1, retain: step.Do == Retain || step.Do == Delete}
	switch step.Do {
	case Delete:
		m.payload = ""
	case PublishQoS0:
		m.qos = 0
	case PublishExpiring:
		m.expiry = briefSeconds
	}
	if hasLeaf(m.topic, imagesLeaf) {
		m.payload += strings.Repeat(padding, imageSize)
	}
	if p.Resends {
		return s.publishUntilAcknowledged(ctx, p, m, sent)
	}
	answered, c := make(chan struct{}), p.conn.Load()
	if c == nil {
		s.noteAnswer(sent, false)
		close(answered)
		return answered
	}
	answer := c.publish(m)
	s.waiters.Go(func() {
		defer close(answered)
		s.noteAnswer(sent, c.await(ctx, answer, patience) == nil)
	})
	return answered
}

func isCommand(payload string) bool { return strings.Contains(payload, " ask #") }

// pause waits for a while, or until ctx ends.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
