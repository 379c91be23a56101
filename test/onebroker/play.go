package onebroker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

const (
	checkPause = 100 * time.Millisecond
	// echoTime is how long the clients listen for a second copy of a probe.
	echoTime = 400 * time.Millisecond
)

// Options say where a history plays.
type Options struct {
	Program    string // a build of turnout
	Launcher   string // starts an EMQX node; "": Turnout's brokers are Mosquittos too
	Mountpoint string // of the EMQX nodes
	Dir        string // an empty directory, for data and logs
	Ports      []int  // PortCount free ports, which are free again when Play returns
	// Grace is how long Turnout may take to catch up with the plain broker. Only a failing play waits that long.
	Grace   time.Duration
	Ignore  []Kind // differences that do not count
	Verbose bool   // brokers log every packet, and gateways every event
	Logf    func(format string, args ...any)
	Count   func(Action, Outcome) // of each step of the operator
}

// game is one play of a history on both sides.
type game struct {
	*History
	grace          time.Duration
	ignore         []Kind
	plain, turnout *side
	operator       *operator
	differences    []Difference // of the latest comparison
}

// Play plays a history on both sides, and returns the differences. It stops after the first round with one that has
// no excuse. An error means that it could not go on.
func Play(ctx context.Context, h History, o Options) ([]Difference, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f := &fleet{Options: o, history: &h}
	defer f.close()
	g := &game{History: &h, grace: o.Grace, ignore: o.Ignore, turnout: newSide(&h, f.findDoor)}
	g.plain = newSide(&h, func(Client) (string, string) { return f.judge.address(), "" })
	g.operator = &operator{fleet: f, side: g.turnout, uncarried: h.Uncarried}
	var watcher sync.WaitGroup
	watcher.Go(func() { g.turnout.watchMachine(ctx) })
	err := f.start(ctx)
	if err == nil {
		err = g.playRounds(ctx)
	}
	cancel()
	watcher.Wait()
	for name, s := range map[string]*side{"plain": g.plain, "turnout": g.turnout} {
		for _, p := range s.clients {
			if c := p.stopReconnecting(); c != nil {
				c.kill()
			}
		}
		s.waiters.Wait()
		if o.Verbose {
			var text []byte
			s.note(func(r *Record, _ int) { text, _ = json.MarshalIndent(r, "", " ") })
			err = errors.Join(err, os.WriteFile(filepath.Join(o.Dir, name+".json"), text, 0o600))
		}
	}
	if (err != nil || g.hasFailed()) && g.turnout.record.mayBlameOverload(ListUnexcused(g.differences)) {
		err = errors.Join(err, ErrOverloaded)
	}
	return g.differences, err
}

func (g *game) hasFailed() bool { return len(ListUnexcused(g.differences)) > 0 }

func (g *game) playRounds(ctx context.Context) error {
	if err := g.playOnBothSides(ctx, g.listForAll(Wake)); err != nil {
		return err
	}
	pause(ctx, time.Second) // gateways record subscriptions after the SUBACK
	if err := g.operator.turnCarryingOn(ctx); err != nil {
		return err
	}
	if g.Broadcast {
		var broadcaster sync.WaitGroup
		life, cancel := context.WithCancel(ctx)
		broadcaster.Go(func() { g.broadcast(ctx, life) })
		defer func() { cancel(); broadcaster.Wait() }()
	}
	for i, round := range g.Rounds {
		if err := g.playRound(ctx, round); err != nil || g.hasFailed() {
			return wrapRound(i, err)
		}
		for _, s := range []*side{g.plain, g.turnout} {
			s.note(func(*Record, int) { s.round, s.stepsEnded = s.round+1, time.Time{} })
		}
	}
	return wrapRound(len(g.Rounds), g.playEnding(ctx))
}

func wrapRound(round int, err error) error {
	if err != nil {
		return fmt.Errorf("round %d: %w", round, err)
	}
	return nil
}

func (g *game) broadcast(ctx, life context.Context) {
	for ; life.Err() == nil; pause(life, broadcastPause) {
		for _, s := range []*side{g.plain, g.turnout} {
			s.publish(ctx, s.clients[sender], Step{Do: Publish, Who: sender, What: broadcastTopic})
		}
	}
}

func (g *game) playRound(ctx context.Context, round []Step) error {
	// Deaths come first. A device that dies just as a gateway closes its connection has no will.
	if err := g.playOnBothSides(ctx, selectSteps(round, Die)); err != nil {
		return err
	}
	connected := make(chan struct{})
	tasks := []func() error{func() error {
		err := g.playOnBothSides(ctx, selectSteps(round, Wake, Sleep, Nap, GiveUp, Ask))
		if close(connected); err != nil {
			return err
		}
		return g.playOnBothSides(ctx, selectSteps(round, publishSteps...))
	}}
	g.operator.beginRound(round)
	for _, step := range selectSteps(round, slices.Concat(operatorSteps, gatewayFaults, brokerFaults, []Action{Impersonate})...) {
		tasks = append(tasks, func() error {
			if step.Late {
				<-connected
			}
			pause(ctx, time.Duration(step.After)*time.Millisecond)
			return g.operator.playStep(ctx, step)
		})
	}
	g.turnout.wary.Store(len(selectSteps(round, slices.Concat(gatewayFaults, brokerFaults)...)) > 0)
	err := runTogether(tasks)
	if g.turnout.wary.Store(false); err != nil {
		return err
	}
	if err := g.settle(ctx, selectSteps(round, Nap)); err != nil || g.hasFailed() {
		return err
	}
	if err := g.operator.endRound(ctx); err != nil {
		return err
	}
	return g.compareRetained(ctx, false)
}

// playEnding wakes everybody, and probes each way for clients that have gone deaf or hear everything twice. Last, each
// device subscribes again, which shows its retained messages.
func (g *game) playEnding(ctx context.Context) error {
	g.operator.beginRound(nil)
	if err := errors.Join(g.playOnBothSides(ctx, g.listForAll(Wake)), g.settle(ctx, nil)); err != nil || g.hasFailed() {
		return err
	}
	for deadline := time.Now().Add(g.grace); ; {
		if err := g.probe(ctx); err != nil {
			return err
		}
		if !g.hasFailed() {
			return g.compareRetained(ctx, true)
		}
		if time.Now().After(deadline) {
			return nil
		}
	}
}

// probe sends messages that must arrive, and only once. Earlier probes become ordinary messages.
func (g *game) probe(ctx context.Context) error {
	steps := g.listSharedProbes()
	for _, c := range g.Clients {
		for _, topic := range []string{deviceTopic(c.ID, "commands"), groupTopic} {
			if step := (Step{Do: Publish, Who: sender, What: topic}); slices.Contains(c.Filters, topic) && !slices.Contains(steps, step) {
				steps = append(steps, step)
			}
		}
		if c.ID == shop {
			steps = append(steps, Step{Do: Publish, Who: shop, What: requestTopic})
		}
		if !c.Application {
			steps = append(steps, Step{Do: Publish, Who: c.ID, What: deviceTopic(c.ID, "up")})
		}
	}
	began := time.Now()
	if err := errors.Join(g.playOnBothSides(ctx, steps), g.settle(ctx, nil)); err != nil || g.hasFailed() {
		return err
	}
	ended := time.Now()
	pause(ctx, echoTime)
	mark := func(isProbe bool) {
		g.turnout.note(func(r *Record, _ int) {
			for _, s := range r.Sent {
				s.Probe = isProbe && s.At.After(began) && s.Answered.After(began) && s.Answered.Before(ended)
			}
		})
	}
	mark(true)
	defer mark(false)
	g.compare(Scope{Before: began.Add(burst * publishPause)})
	return nil
}

func (g *game) listForAll(do Action) (steps []Step) {
	for _, c := range g.Clients {
		steps = append(steps, Step{Do: do, Who: c.ID})
	}
	return steps
}

func (g *game) playOnBothSides(ctx context.Context, steps []Step) error {
	var tasks []func() error
	for _, step := range steps {
		for _, s := range []*side{g.plain, g.turnout} {
			tasks = append(tasks, func() error {
				pause(ctx, time.Duration(step.After)*time.Millisecond)
				if step.Do == Ask && s == g.turnout {
					return g.operator.ask(ctx, step.Who)
				}
				return s.playStep(ctx, step)
			})
		}
	}
	return runTogether(tasks)
}

// settle waits until the clients that listen have the same on both sides. Napping devices go on meanwhile.
func (g *game) settle(ctx context.Context, naps []Step) error {
	scope := Scope{Before: time.Now(), Absent: map[string]bool{}}
	g.turnout.note(func(*Record, int) { g.turnout.stepsEnded = scope.Before })
	for id, p := range g.plain.clients {
		scope.Absent[id] = !p.isAwake() && !slices.ContainsFunc(naps, func(s Step) bool { return s.Who == id })
	}
	for i := range naps {
		naps[i].After = 0
	}
	return g.retry(ctx, func() error {
		tasks := []func() error{func() error { return g.playOnBothSides(ctx, naps) }}
		for _, p := range g.plain.clients {
			if c := p.conn.Load(); c != nil && !slices.ContainsFunc(naps, func(s Step) bool { return s.Who == p.ID }) {
				tasks = append(tasks, func() error { return c.flush(ctx) })
			}
		}
		err := runTogether(tasks)
		g.compare(scope)
		return err
	})
}

// compareRetained lets a new application, and at the end each device, look for retained values.
func (g *game) compareRetained(ctx context.Context, ending bool) error {
	if !g.has(Retain) && !g.hasHub() {
		return nil
	}
	scope := Scope{Before: time.Now().Add(-time.Second), Absent: map[string]bool{}}
	for id, p := range g.plain.clients {
		scope.Absent[id] = !p.isAwake()
	}
	if !ending { // the next round changes the values
		defer func() {
			if !g.hasFailed() { // or the kept record would lack the evidence
				g.turnout.note(func(r *Record, _ int) { clear(r.Found) })
			}
		}()
	}
	filters := []string{deviceTopic("+", "config"), deviceTopic("+", "state")}
	if g.Shares {
		filters = append(filters, sceneTopic, deviceTopic("+", noteLeaf))
	}
	var failure error
	err := g.retry(ctx, func() error {
		var tasks []func() error
		for _, s := range []*side{g.plain, g.turnout} {
			tasks = append(tasks, func() error { return s.inspect(ctx, inspector, filters...) })
			if g.hasHub() {
				tasks = append(tasks, func() error { return s.inspect(ctx, hub, deviceTopic("+", statusLeaf)) })
			}
			for _, p := range s.clients {
				if ending && !p.Application {
					tasks = append(tasks, func() error { return p.resubscribe(ctx) })
				}
			}
		}
		if failure = runTogether(tasks); failure != nil {
			return errTryAgain
		}
		g.compare(scope)
		return nil
	})
	return errors.Join(err, failure)
}

var errTryAgain = errors.New("a client could not look for retained values")

// retry repeats a comparison until every difference has an excuse, or the grace is over.
func (g *game) retry(ctx context.Context, compare func() error) error {
	var waited time.Duration // only pauses count, so that a loaded machine gets longer
	for wait := checkPause; ctx.Err() == nil; wait = min(2*wait, time.Second) {
		pause(ctx, wait)
		waited += wait
		err := compare()
		if waited > g.findGrace() || err == nil && !g.hasFailed() || err != nil && !errors.Is(err, errTryAgain) {
			return err
		}
		g.operator.readNotices(ctx)
	}
	return ctx.Err()
}

// findGrace is short for differences that cannot pass, because they only wait for an alarm.
func (g *game) findGrace() time.Duration {
	mayPass := func(d Difference) bool { return d.Kind == Lost || d.isAboutValue() || d.Kind == Extra }
	if faults := ListUnexcused(g.differences); len(faults) > 0 && !slices.ContainsFunc(faults, mayPass) {
		return g.grace / 4
	}
	return g.grace
}

func (g *game) compare(scope Scope) {
	g.plain.note(func(plain *Record, _ int) {
		g.turnout.note(func(turnout *Record, round int) {
			scope.Round = round
			g.differences = Compare(g.History, plain, turnout, scope)
		})
	})
	g.differences = slices.DeleteFunc(g.differences, func(d Difference) bool { return slices.Contains(g.ignore, d.Kind) })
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
