package onebroker

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness"
)

const (
	quietTime = 500 * time.Millisecond // for messages that are on their way
	// Turnout gets this long to deliver what the plain broker has delivered: after a round, and after the history.
	roundGrace = 5 * time.Second
	finalGrace = 20 * time.Second
)

// Options say where a history plays.
type Options struct {
	Program string // a build of turnout
	Dir     string // an empty directory, for data and logs
	Logf    func(format string, args ...any)
}

// game is one play of a history on both sides.
type game struct {
	*History
	plain, turnout *side
	operator       *operator
}

// Play plays a history on both sides, and returns the differences. An error means that it could not be played to its end.
func Play(ctx context.Context, h History, o Options) ([]Difference, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	judge, err := startBroker(ctx, filepath.Join(o.Dir, "plain"), &h)
	if err != nil {
		return nil, err
	}
	f, err := startFleet(ctx, o.Program, o.Dir, &h)
	defer f.close()
	if err != nil {
		return nil, err
	}
	g := &game{History: &h, plain: newSide(&h, func(*Client) string { return judge.Address() }), turnout: newSide(&h, f.findAddress)}
	g.operator = &operator{fleet: f, side: g.turnout, heeds: h.Heeds, logf: o.Logf}
	err = g.playRounds(ctx)
	cancel()
	_ = g.playOnBothSides(ctx, g.listForAll(Sleep), false) // ends the clients' goroutines
	if err != nil {
		return nil, err
	}
	return g.compare(), nil
}

func (g *game) playRounds(ctx context.Context) error {
	if err := g.playOnBothSides(ctx, g.listForAll(Wake), false); err != nil {
		return err
	}
	pause(ctx, 2*quietTime) // gateways record subscriptions after the SUBACK
	for _, round := range g.Rounds {
		if err := g.playRound(ctx, round); err != nil {
			return err
		}
		for _, s := range []*side{g.plain, g.turnout} {
			s.mu.Lock()
			s.round++
			s.mu.Unlock()
		}
	}
	return g.playEnding(ctx)
}

func (g *game) playRound(ctx context.Context, round []Step) error {
	var connections, publishes []Step
	tasks := []func() error{func() error {
		if err := g.playOnBothSides(ctx, connections, false); err != nil {
			return err
		}
		return g.playOnBothSides(ctx, publishes, false)
	}}
	for _, step := range round {
		switch {
		case step.changesConnection():
			connections = append(connections, step)
		case step.publishes():
			publishes = append(publishes, step)
		default:
			tasks = append(tasks, func() error { return g.operator.playStep(ctx, step, pickGateway(round)) })
		}
	}
	if err := runTogether(tasks); err != nil {
		return err
	}
	g.settle(ctx, roundGrace)
	return g.operator.endRound(ctx, round)
}

// playEnding wakes everybody, and probes each way for clients that have gone deaf or hear everything twice. Last, each
// device subscribes again, which shows its retained message.
func (g *game) playEnding(ctx context.Context) error {
	if err := g.playOnBothSides(ctx, g.listForAll(Wake), false); err != nil {
		return err
	}
	g.settle(ctx, finalGrace)
	pause(ctx, roundGrace) // carries end
	probes := []Step{{Publish, sender, groupTopic}}
	var checks []func() error
	for _, c := range g.Clients {
		if !c.Application {
			probes = append(probes, Step{Publish, sender, commandTopic(c.ID)}, Step{Publish, c.ID, upTopic(c.ID)})
			for _, s := range []*side{g.plain, g.turnout} {
				checks = append(checks, func() error { return s.clients[c.ID].readRetained(ctx) })
			}
		}
	}
	if err := g.playOnBothSides(ctx, probes, true); err != nil {
		return err
	}
	g.settle(ctx, roundGrace)
	return errors.Join(runTogether(checks), g.operator.endRound(ctx, nil))
}

// readRetained notes the retained message that a new subscription of the device gets.
func (p *player) readRetained(ctx context.Context) error {
	conn, err := p.awaitConnection(ctx)
	if err != nil {
		return err
	}
	var before int
	p.side.note(func(r *Record, _ int) { before = len(r.Received[p.ID]) })
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := conn.Subscribe(ctx, configTopic(p.ID)); err != nil {
		return err
	}
	pause(ctx, 2*quietTime)
	p.side.note(func(r *Record, _ int) {
		for _, m := range r.Received[p.ID][before:] {
			if m.Retained {
				r.Retained[m.Topic] = m.Payload
			}
		}
		r.Received[p.ID] = slices.Clip(r.Received[p.ID][:before]) // or a wrong value would count twice
	})
	return nil
}

func (g *game) listForAll(do Action) (steps []Step) {
	for _, c := range g.Clients {
		steps = append(steps, Step{Do: do, Who: c.ID})
	}
	return steps
}

func (g *game) playOnBothSides(ctx context.Context, steps []Step, probe bool) error {
	var tasks []func() error
	for _, step := range steps {
		for _, s := range []*side{g.plain, g.turnout} {
			tasks = append(tasks, func() error { return s.playStep(ctx, step, probe) })
		}
	}
	return runTogether(tasks)
}

// settle waits until Turnout's clients have everything that those of the plain broker have, at most for grace.
func (g *game) settle(ctx context.Context, grace time.Duration) {
	pause(ctx, quietTime)
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	_ = harness.Eventually(ctx, "all messages", func() (bool, string) { // the comparison at the end reports the rest
		return !slices.ContainsFunc(ListUnexcused(g.compare()), func(d Difference) bool { return d.Kind == Lost }), ""
	})
}

func (g *game) compare() (all []Difference) {
	g.plain.note(func(plain *Record, _ int) {
		g.turnout.note(func(turnout *Record, _ int) { all = Compare(g.History, plain, turnout) })
	})
	return all
}

func runTogether(tasks []func() error) error {
	errs := make([]error, len(tasks))
	var running sync.WaitGroup
	for i, task := range tasks {
		running.Go(func() { errs[i] = task() })
	}
	running.Wait()
	return errors.Join(errs...)
}
