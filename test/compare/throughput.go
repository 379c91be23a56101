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
}

func publishArgs(sessions int, more ...string) []string {
	return append(more, arg("clients", sessions), arg("qos", 1))
}

func listWorkloads() []workload {
	churn := []string{arg("clients", connectClients), arg("connections", connectFlight)}
	// From one address, the generator runs out of ports at 14 000 connects a second, and then measures itself.
	fastChurn := append([]string{sourceAddressesArg()}, churn...)
	partial, light := publishArgs(busySessions, arg("rate", partialRate)), publishArgs(busySessions, arg("rate", lightRate))
	return []workload{
		{name: "connect", mode: "connect", args: fastChurn, cpu: rowConnectCPU, rate: rowConnect, p99: rowConnectP99},
		{name: "publish", mode: "publish", args: publishArgs(busySessions), cpu: rowPublishCPU, rate: rowPublish, p99: rowPublishP99},
		{name: "partial", mode: "publish", args: partial, cpu: rowPartialCPU, p99: rowPartialP99},
		{name: "light", mode: "publish", args: light, cpu: rowLightCPU, p99: rowLightP99},
		{name: "idle", mode: "idle", args: []string{arg("clients", busySessions), arg("keep-alive", 3600)}, cpu: rowIdleCPU},
		{name: "single", mode: "publish", args: publishArgs(1), cpu: rowSingleCPU},
		{name: "large", mode: "publish", args: publishArgs(largeSessions, arg("size", 64<<10)), cpu: rowLargeCPU, rate: rowLarge},
		{name: "tls-connect", mode: "connect", args: churn, overTLS: true, cpu: rowHandshakeCPU, rate: rowHandshake},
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
		for _, p := range proxies {
			if err := load.measure(ctx, w, r, round, p); err != nil {
				return p.explain(err)
			}
		}
	}
	return nil
}

func (l workload) measure(ctx context.Context, w *world, r *report, round int, p *proxy) error {
	target := p.plain
	if l.overTLS {
		target = p.tls
	}
	args := append([]string{arg("tls", l.overTLS), arg("duration", w.plan.window), arg("warmup", w.plan.warmup)}, l.args...)
	got, err := w.run(ctx, l.mode, target, []*proxy{p}, args...)
	if err != nil {
		return err
	}
	cpu := got.cpu()
	if l.cpu == rowIdleCPU {
		cpu = 1000 * got.Watched[0].CPUSeconds / got.Seconds
	}
	w.progress("round %d, %s: %s: %.1f %s", round+1, p.name, l.cpu.name, cpu, l.cpu.unit)
	r.add(l.cpu, p.name, cpu)
	r.add(l.rate, p.name, got.Rate)
	r.add(l.p99, p.name, got.p99()/1000)
	if f := got.failures(); f != "" {
		r.note("%s, round %d, %s: of %d operations failed: %s", p.name, round+1, l.cpu.name, got.Operations, f)
	}
	return nil
}
