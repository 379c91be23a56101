package onebroker

import (
	"context"
	"slices"
	"time"
)

// listingTime is how long a client collects retained messages from Turnout, whose brokers answer one by one. The
// values of a device's former broker come 0.3 s after the others.
const listingTime = 800 * time.Millisecond

// inspect notes the retained values that a new application finds. If it fails, the previous result stays.
func (s *side) inspect(ctx context.Context, id string, filters ...string) error {
	var got []Received
	l := login{clientID: id, user: "application", version: 5, onMessage: func(m message) {
		s.note(func(*Record, int) {
			got = append(got, Received{Topic: m.topic, Payload: m.payload, Retained: m.retain})
		})
	}}
	l.address, _ = s.findDoor(Client{Application: true})
	c, err := sendConnect(l)
	if err == nil {
		err = c.awaitConnack(patience)
	}
	if err != nil {
		return err
	}
	err = s.listRetained(ctx, c, filters...)
	if _ = c.disconnect(ctx, applicationTimeout); err == nil {
		s.note(func(r *Record, _ int) { r.Found[id] = groupRetained(got) })
	}
	return err
}

// resubscribe notes the retained values that a device finds when it subscribes again.
func (p *player) resubscribe(ctx context.Context) error {
	c, err := p.awaitConnection(ctx)
	if err != nil {
		return err
	}
	retained := []string{deviceTopic(p.ID, "config"), serialTopic(p.ID), sceneTopic, deviceTopic(p.ID, noteLeaf)}
	filters := slices.DeleteFunc(slices.Clone(p.Filters), func(f string) bool { return !slices.Contains(retained, f) })
	if len(filters) == 0 {
		return nil
	}
	var before int
	p.side.note(func(r *Record, _ int) { before = len(r.Received[p.ID]) })
	err = p.side.listRetained(ctx, c, filters...)
	p.side.note(func(r *Record, _ int) {
		all := r.Received[p.ID]
		if err == nil {
			r.Found[p.ID] = groupRetained(all[before:])
		}
		// Or a wrong value would count twice.
		r.Received[p.ID] = append(all[:before], slices.DeleteFunc(all[before:], func(m Received) bool { return m.Retained })...)
	})
	return err
}

func (s *side) listRetained(ctx context.Context, c *conn, filters ...string) error {
	if err := c.await(ctx, c.subscribe(filters...), patience); err != nil {
		return err
	}
	pause(ctx, listingTime)
	return c.flush(ctx)
}

// groupRetained returns the distinct retained payloads by topic.
func groupRetained(got []Received) map[string][]string {
	found := map[string][]string{}
	for _, m := range got {
		if m.Retained && m.Payload != "" && !slices.Contains(found[m.Topic], m.Payload) {
			found[m.Topic] = append(found[m.Topic], m.Payload)
			slices.Sort(found[m.Topic])
		}
	}
	return found
}
