package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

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
