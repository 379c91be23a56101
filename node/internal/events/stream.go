package events

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

const (
	// eventsPause is the time between two questions to a gateway whose events a reader has seen.
	eventsPause = 500 * time.Millisecond
	// missingPause is the time between two questions to a gateway that does not answer.
	missingPause = 2 * time.Second
)

// eventStream collects the events of all gateways for one reader. A goroutine for each gateway asks for a page, and asks for the next one when the reader
// has taken it. So a slow reader holds one page of each gateway, and the gateways count what they had to forget meanwhile.
type eventStream struct {
	*Hub
	query    api.EventQuery
	position api.EventPosition
	send     func([]client.Event, string) error
	pages    chan eventPage
	sources  map[fsm.GatewayID]*eventSource
	asking   sync.WaitGroup // a goroutine for each source
}

// eventSource is a gateway of the stream.
type eventSource struct {
	stop    context.CancelFunc
	heard   bool // it has answered, or failed to
	missing bool
}

// eventPage is an answer of a gateway.
type eventPage struct {
	from  fsm.GatewayID
	reply eventsReply
	err   error
}

// FollowEvents implements api.Events.
func (h *Hub) FollowEvents(ctx context.Context, q api.EventQuery, send func([]client.Event, string) error) {
	ctx, cancel := context.WithCancel(ctx)
	s := &eventStream{Hub: h, query: q, send: send, position: q.After, pages: make(chan eventPage), sources: map[fsm.GatewayID]*eventSource{}}
	if s.position == nil {
		s.position = api.EventPosition{}
	}
	if s.position[api.EventsOfTables] == 0 {
		s.position[api.EventsOfTables] = h.tables.Topology().Index
	}
	if s.position[api.EventsOfChanges] == 0 {
		s.position[api.EventsOfChanges] = h.tables.Index()
	}
	defer s.asking.Wait()
	defer cancel()
	s.run(ctx)
}

// run sends events until ctx ends or the reader is gone.
func (s *eventStream) run(ctx context.Context) {
	look := time.NewTicker(eventsPause)
	defer look.Stop()
	heartbeat := time.NewTicker(api.EventHeartbeat)
	defer heartbeat.Stop()
	s.followRoster(ctx)
	greeted := false // send has been told the position
	for {
		var events []client.Event
		select {
		case <-ctx.Done():
			return
		case p := <-s.pages:
			events = s.take(&p)
		case <-look.C:
			s.followRoster(ctx)
			events = append(s.fromTables(), s.fromHistory()...)
		case <-heartbeat.C:
			greeted = false
		}
		if len(events) > 0 && s.send(events, s.position.String()) != nil {
			return
		}
		if !greeted && s.complete() {
			greeted = true
			if s.send(nil, s.position.String()) != nil {
				return
			}
		}
	}
}

// complete reports whether the position covers every gateway that can be reached.
func (s *eventStream) complete() bool {
	for _, source := range s.sources {
		if !source.heard {
			return false
		}
	}
	return true
}

// followRoster begins to ask gateways that have joined, and no longer asks those that have left.
func (s *eventStream) followRoster(ctx context.Context) {
	topo := s.tables.Topology()
	for i := range topo.Gateways {
		g := &topo.Gateways[i]
		if s.sources[g.ID] != nil || s.query.Gateway != "" && s.query.Gateway != string(g.ID) && s.query.Gateway != g.Name {
			continue
		}
		life, stop := context.WithCancel(ctx)
		s.sources[g.ID] = &eventSource{stop: stop}
		after := s.position[api.EventsOf(g.ID)]
		s.asking.Go(func() { s.ask(life, g.ID, after) })
	}
	for id, source := range s.sources {
		if _, member := topo.Gateway(id); !member {
			source.stop()
			delete(s.sources, id)
			delete(s.position, api.EventsOf(id))
		}
	}
}

// ask asks one gateway for its events until ctx ends.
func (s *eventStream) ask(ctx context.Context, id fsm.GatewayID, after uint64) {
	r := newEventsRequest(&s.query)
	r.After = after
	for {
		reply, err := Call.Ask(ctx, s.gateways, id, r)
		pause := eventsPause
		if err == nil {
			r.After = reply.Last
		} else {
			pause = missingPause
		}
		select {
		case <-ctx.Done():
			return
		case s.pages <- eventPage{id, reply, err}:
		}
		if reply.More {
			continue
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// take returns the events of a page, with those about the gateway itself, and moves the position.
func (s *eventStream) take(p *eventPage) (out []client.Event) {
	source := s.sources[p.from]
	if source == nil { // it has left since
		return nil
	}
	g, _ := s.tables.Topology().Gateway(p.from)
	add := func(e client.Event) {
		e.ID, e.Gateway, e.GatewayName = s.position.String(), string(p.from), g.Name
		out = append(out, e)
	}
	now := time.Now().UTC().Truncate(time.Millisecond)
	source.heard = true
	if missing := p.err != nil; missing != source.missing {
		source.missing = missing
		state := "back"
		if missing {
			state = "missing"
		}
		add(client.Event{Type: "gateway", Time: now, State: state})
	}
	if p.err != nil {
		return out
	}
	at := api.EventsOf(p.from)
	if p.reply.Missed > 0 || p.reply.Restarted {
		s.position[at] = p.reply.Last
		if len(p.reply.Events) > 0 {
			s.position[at] = p.reply.Events[0].Number - 1
		}
		e := client.Event{Type: eventMissed, Time: now, Count: p.reply.Missed, Cause: "the reader was too slow, or away for too long"}
		if p.reply.Restarted {
			e.Cause = "the gateway has restarted"
		}
		add(e)
	}
	for i := range p.reply.Events {
		s.position[at] = p.reply.Events[i].Number
		add(p.reply.Events[i].json())
	}
	s.position[at] = p.reply.Last
	return out
}

// fromTables returns the events of the replicated tables since the last call.
func (s *eventStream) fromTables() (out []client.Event) {
	before := s.position[api.EventsOfTables]
	events, last, gone := s.tableEvents.after(before)
	if last <= before || s.query.Gateway != "" {
		return nil
	}
	if gone {
		out = append(out, client.Event{
			ID: s.position.String(), Type: eventMissed, Time: time.Now().UTC().Truncate(time.Millisecond), Cause: "changes of gateways and broker nodes are no longer known",
		})
	}
	r := newEventsRequest(&s.query)
	filter := r.filter()
	for i := range events {
		if i+1 == len(events) || events[i+1].index > events[i].index { // or a reader that stops here would not get the rest of the change
			s.position[api.EventsOfTables] = events[i].index
		}
		if !filter.match(&events[i].event) {
			continue
		}
		e := (&eventAnswer{Type: events[i].kind, State: events[i].state, About: NewConnection(&events[i].Entry)}).json()
		if g := events[i].gateway; g != nil {
			e.Gateway, e.GatewayName = string(g.ID), g.Name
		}
		e.ID = s.position.String()
		out = append(out, e)
	}
	s.position[api.EventsOfTables] = last
	return out
}

// fromHistory returns what operators have changed since the last call.
func (s *eventStream) fromHistory() (out []client.Event) {
	q := &s.query
	wanted := q.Gateway == "" && q.Reason == "" && q.Username == "" && !q.Source.IsValid() && (len(q.Types) == 0 || slices.Contains(q.Types, "change"))
	for _, c := range s.tables.Changes(s.position[api.EventsOfChanges], rpc.MaxItems) {
		s.position[api.EventsOfChanges] = c.Seq
		if !wanted || q.Device != "" && !api.ConcernsDevice(&c, fsm.DeviceKey(q.Device)) || q.Cluster != "" && !api.ConcernsCluster(&c, q.Cluster) {
			continue
		}
		change := api.ChangeJSON(&c)
		out = append(out, client.Event{ID: s.position.String(), Type: "change", Time: change.Time, Change: &change})
	}
	return out
}
