package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// inTurns calls f with each proxy in every round; the rounds take turns in who is first.
func (w *world) inTurns(f func(round int, s starter) error) error {
	for round := range w.plan.rounds {
		order := []starter{haproxyStarter, turnoutStarter}
		if round%2 == 1 {
			order[0], order[1] = order[1], order[0]
		}
		for _, s := range order {
			if err := f(round, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// measureThroughput measures the three throughputs on a fresh proxy, one proxy at a time.
func measureThroughput(ctx context.Context, w *world, r *report) error {
	window := []string{arg("duration", w.plan.window), arg("warmup", w.plan.warmup)}
	churn := append([]string{arg("clients", connectClients), arg("connections", connectFlight)}, window...)
	return w.inTurns(func(round int, s starter) error {
		p, err := s.start(w, ctx)
		if err != nil {
			return err
		}
		defer p.stop()
		connects, err := w.run(ctx, "connect", p.plain, []*proxy{p}, churn...)
		if err != nil {
			return p.explain(err)
		}
		w.progress("round %d, %s: %.0f connects a second %s", round+1, s.name, connects.Rate, connects.failures())
		publishes, err := w.run(ctx, "publish", p.plain, []*proxy{p}, append([]string{arg("clients", busySessions), arg("qos", 1)}, window...)...)
		if err != nil {
			return p.explain(err)
		}
		w.progress("round %d, %s: %.0f round trips a second, p99 %.1f ms %s", round+1, s.name, publishes.Rate, publishes.p99()/1000, publishes.failures())
		handshakes, err := w.run(ctx, "connect", p.tls, []*proxy{p}, append([]string{arg("tls", true)}, churn...)...)
		if err != nil {
			return p.explain(err)
		}
		w.progress("round %d, %s: %.0f connects over TLS a second %s", round+1, s.name, handshakes.Rate, handshakes.failures())

		r.add(rowConnect, s.name, connects.Rate)
		r.add(rowConnectCPU, s.name, connects.cpu())
		r.add(rowPublish, s.name, publishes.Rate)
		r.add(rowPublishP99, s.name, publishes.p99()/1000)
		r.add(rowPublishCPU, s.name, publishes.cpu())
		r.add(rowHandshake, s.name, handshakes.Rate)
		r.add(rowHandshakeCPU, s.name, handshakes.cpu())
		for what, result := range map[string]*result{"connect": connects, "publish": publishes, "connect over TLS": handshakes} {
			if f := result.failures(); f != "" {
				r.note("%s, round %d, %s: of %d operations failed: %s", s.name, round+1, what, result.Operations, f)
			}
		}
		return nil
	})
}

// measureMemory reads the memory of idle sessions. Both proxies hold theirs at the same time, since memory does not compete, and the plain
// and the TLS sessions one after the other, each on fresh processes.
func measureMemory(ctx context.Context, w *world, r *report) error {
	for round := range w.plan.rounds {
		for _, row := range []*row{rowPlainMemory, rowTLSMemory, rowMovableTLS} {
			if err := measureIdle(ctx, w, r, round, row); err != nil {
				return err
			}
		}
	}
	return nil
}

func measureIdle(ctx context.Context, w *world, r *report, round int, row *row) error {
	overTLS, rate, kind := row != rowPlainMemory, openRate, "plain"
	if overTLS {
		rate, kind = openRateTLS, "TLS"
	}
	var held []*idle
	defer func() {
		for _, h := range held {
			h.end()
		}
	}()
	for _, s := range []starter{haproxyStarter, turnoutStarter} {
		p, err := s.start(w, ctx)
		if err != nil {
			return err
		}
		if row == rowMovableTLS && p.movable != "" {
			p.tls = p.movable
		}
		held = append(held, &idle{p: p, overTLS: overTLS, rate: rate})
	}
	for i, step := range []int{w.plan.few, w.plan.many} {
		for _, h := range held {
			if err := h.growTo(ctx, w, step); err != nil {
				return h.p.explain(err)
			}
		}
		if err := pause(ctx, w.plan.settle); err != nil {
			return err
		}
		for _, h := range held {
			if err := h.read(); err != nil {
				return h.p.explain(err)
			}
			if i == 1 {
				slope := (h.rss[1] - h.rss[0]) / float64(w.plan.many-w.plan.few)
				r.add(row, h.p.name, slope/1000)
				w.progress("round %d, %s: %.0f bytes for each idle %s session", round+1, h.p.name, slope, kind)
			}
		}
	}
	return nil
}

// idle is a proxy with sessions that do nothing.
type idle struct {
	p       *proxy
	overTLS bool
	rate    int // sessions a second while they are opened
	open    int
	loads   []*load
	rss     []float64 // at each reading, bytes
}

// holdFor is longer than anything that is done with idle sessions.
const holdFor = time.Hour

// growTo opens sessions until there are n.
func (h *idle) growTo(ctx context.Context, w *world, n int) error {
	target := h.p.plain
	if h.overTLS {
		target = h.p.tls
	}
	// The keep alive is longer than the run, so that idle means idle.
	l, err := w.begin(ctx, "idle", target, nil, arg("clients", n-h.open), arg("client-id-prefix", fmt.Sprintf("idle-%d-", len(h.loads))),
		arg("rate", h.rate), arg("tls", h.overTLS), arg("keep-alive", 3600), arg("duration", holdFor))
	if err != nil {
		return err
	}
	h.loads, h.open = append(h.loads, l), n
	return l.ready(ctx)
}

// read notes the memory, if every session is still there.
func (h *idle) read() error {
	for _, l := range h.loads {
		select {
		case <-l.process.Exited():
			return errors.Join(fmt.Errorf("load idle ended: %s", l.out), l.process.ExitError())
		default:
		}
	}
	rss, err := rssAnon(h.p.pid())
	h.rss = append(h.rss, rss)
	return err
}

func (h *idle) end() {
	for _, l := range h.loads {
		l.end()
	}
	h.p.stop()
}
