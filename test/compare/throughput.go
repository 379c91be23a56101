package main

import (
	"context"
	"slices"
)

// workload is a load that each proxy gets, and the rows that show the result. A nil row is not shown.
type workload struct {
	name           string // for the flag -rows
	mode           string
	args           []string
	overTLS        bool
	cpu, rate, p99 *row
	resumed        bool // with overTLS
	// added and addedP99 show the latency beyond that of the same load directly at a broker.
	added, addedP99 *row
}

func publishArgs(sessions int, more ...string) []string {
	return append(more, arg("clients", sessions), arg("qos", 1))
}

func listWorkloads() []workload {
	churn := []string{arg("clients", connectClients), arg("connections", connectFlight)}
	// From one address, the generator runs out of ports at 14 000 connects a second, and then measures itself.
	fastChurn := append([]string{sourceAddressesArg()}, churn...)
	partial, light := publishArgs(busySessions, arg("rate", partialRate)), publishArgs(busySessions, arg("rate", lightRate))
	oneByOne := []string{sourceAddressesArg(), arg("clients", connectFlight), arg("connections", 1)}
	return []workload{
		{name: "connect", mode: "connect", args: fastChurn, cpu: rowConnectCPU, rate: rowConnect, p99: rowConnectP99},
		{name: "publish", mode: "publish", args: publishArgs(busySessions), cpu: rowPublishCPU, rate: rowPublish, p99: rowPublishP99},
		{name: "partial", mode: "publish", args: partial, cpu: rowPartialCPU, p99: rowPartialP99},
		{name: "light", mode: "publish", args: light, cpu: rowLightCPU, p99: rowLightP99},
		{name: "single", mode: "publish", args: publishArgs(1), cpu: rowSingleCPU},
		{name: "large", mode: "publish", args: publishArgs(largeSessions, arg("size", 64<<10)), cpu: rowLargeCPU, rate: rowLarge},
		{name: "tls-connect", mode: "connect", args: churn, overTLS: true, cpu: rowHandshakeCPU, rate: rowHandshake},
		{name: "tls-resumed", mode: "connect", args: churn, overTLS: true, resumed: true, cpu: rowResumedCPU, rate: rowResumed},
		{name: "tls-publish", mode: "publish", args: publishArgs(busySessions), overTLS: true, cpu: rowTLSPublishCPU, rate: rowTLSPublish},
		{name: "latency", mode: "publish", args: publishArgs(1), added: rowAddedPublish, addedP99: rowAddedPublishP99},
		{name: "connect-latency", mode: "connect", args: oneByOne, added: rowAddedConnect, addedP99: rowAddedConnectP99},
	}
}

func measureThroughput(ctx context.Context, w *world, r *report) error {
	return measureRounds(ctx, w, r, []starter{haproxyStarter, turnoutStarter, epollStarter}, listWorkloads())
}

// measureRounds gives each load to one proxy right after the other, because the speed of a virtual machine drifts.
// Each round has fresh processes, and another proxy comes first.
func measureRounds(ctx context.Context, w *world, r *report, order []starter, loads []workload) error {
	loads = w.plan.selectWorkloads(loads)
	for round := range w.plan.timedRounds {
		if err := measureRound(ctx, w, r, round, order, loads); err != nil {
			return err
		}
		order = slices.Concat(order[1:], order[:1])
	}
	return nil
}

func measureRound(ctx context.Context, w *world, r *report, round int, order []starter, loads []workload) error {
	var proxies []*proxy
	for _, s := range order {
		p, err := s.start(w, ctx)
		if err != nil {
			return err
		}
		defer p.stop()
		if round == 0 && p.name == turnoutStarter.name && p.noRing != "" {
			r.note("Both columns of Turnout were measured without io_uring: %s.", p.noRing)
		}
		proxies = append(proxies, p)
	}
	for _, load := range loads {
		direct, err := load.measureBaseline(ctx, w, r)
		if err != nil {
			return err
		}
		for _, p := range proxies {
			if err := load.measure(ctx, w, r, round, p, direct); err != nil {
				return p.explain(err)
			}
		}
	}
	return nil
}

func (l workload) runAt(ctx context.Context, w *world, target string, watch ...*proxy) (*result, error) {
	args := []string{arg("tls", l.overTLS), arg("duration", w.plan.window), arg("warmup", w.plan.warmup)}
	if l.resumed {
		args = append(args, arg("resume", true))
	}
	got, err := w.run(ctx, l.mode, target, watch, append(args, l.args...)...)
	if err == nil && l.resumed {
		err = got.checkResumed()
	}
	return got, err
}

// measureBaseline measures without a proxy, where a row needs that. It returns a result only for added latency.
func (l workload) measureBaseline(ctx context.Context, w *world, r *report) (*result, error) {
	switch {
	case l.added != nil:
		return l.runAt(ctx, w, w.nodes[0])
	case l.overTLS && l.mode == "connect":
		bare, err := measureBareHandshake(w, l.resumed)
		if err != nil {
			return nil, err
		}
		r.add(l.cpu, bareTLS, bare)
	}
	return nil, nil
}

func (l workload) chooseTarget(p *proxy) string {
	switch {
	case l.resumed:
		return p.resuming
	case l.overTLS:
		return p.tls
	}
	return p.plain
}

func (l workload) measure(ctx context.Context, w *world, r *report, round int, p *proxy, direct *result) error {
	got, err := l.runAt(ctx, w, l.chooseTarget(p), p)
	if err != nil {
		return err
	}
	first, value := l.cpu, got.cpu()
	if direct != nil {
		first, value = l.added, got.p50()-direct.p50()
		r.add(l.addedP99, p.name, got.p99()-direct.p99())
	}
	w.progress("round %d, %s: %s: %.1f %s", round+1, p.name, first.name, value, first.unit)
	r.add(first, p.name, value)
	r.add(l.rate, p.name, got.Rate)
	r.add(l.p99, p.name, got.p99()/1000)
	if f := got.failures(); f != "" {
		r.note("%s, round %d, %s: of %d operations failed: %s", p.name, round+1, first.name, got.Operations, f)
	}
	return nil
}
