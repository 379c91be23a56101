package onebroker

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness"
)

const (
	connectTimeout = 3 * time.Second // after which a client tries another gateway
	retryPause     = 200 * time.Millisecond
	napTime        = 200 * time.Millisecond
	publishTimeout = 20 * time.Second
	burst          = 5 // messages of one Publish step
	publishPause   = 150 * time.Millisecond
	// patience limits every wait for something that must happen.
	patience = time.Minute
)

// side is the clients of one of the two plays.
type side struct {
	findAddress func(*Client) string // of the next connection
	clients     map[string]*player

	mu      sync.Mutex // guards the rest
	record  *Record
	round   int
	numbers map[string]int // of the last message, by topic
}

func newSide(h *History, findAddress func(*Client) string) *side {
	s := &side{findAddress: findAddress, clients: map[string]*player{}, record: newRecord(), numbers: map[string]int{}}
	for _, c := range h.Clients {
		s.clients[c.ID] = &player{Client: c, side: s}
	}
	return s
}

// note changes the record.
func (s *side) note(change func(r *Record, round int)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(s.record, s.round)
}

// playStep carries out a step of a client. An error means that the play cannot go on.
func (s *side) playStep(ctx context.Context, step Step, probe bool) error {
	p := s.clients[step.Who]
	switch step.Do {
	case Wake:
		return p.wake(ctx)
	case Sleep, Die:
		return p.leave(ctx, step.Do == Die)
	case Nap:
		if p.isAwake() {
			return nil
		}
		if err := p.wake(ctx); err != nil {
			return err
		}
		pause(ctx, napTime)
		return p.leave(ctx, false)
	case GiveUp:
		p.giveUp(ctx)
	case Publish:
		for i := 0; i < burst && p.isAwake(); i++ {
			s.publish(ctx, p, step, probe)
			pause(ctx, publishPause)
		}
	case Retain, Delete:
		s.publish(ctx, p, step, probe)
	}
	return nil
}

// publish sends one numbered message, once. Its publisher waits for a connection, but does not repeat it.
func (s *side) publish(ctx context.Context, p *player, step Step, probe bool) {
	s.mu.Lock()
	s.numbers[step.What]++
	sent := Sent{Topic: step.What, Round: s.round, Number: s.numbers[step.What], Probe: probe}
	s.mu.Unlock()
	name := fmt.Sprintf("%s #%03d", step.What, sent.Number)
	m := harness.Message{Topic: step.What, Payload: []byte(name), QoS: 1, Retain: step.Do != Publish}
	if step.Do == Delete {
		m.Payload = nil
	}
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	if conn, err := p.awaitConnection(ctx); err == nil {
		sent.Acknowledged = conn.Publish(ctx, m) == nil
	}
	s.note(func(r *Record, _ int) { r.Sent[name] = sent })
}

// pause waits for a while, or until ctx ends.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
