//go:build integration && linux

package upgrading

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

const (
	probes     = 25
	probeEvery = 5 * time.Millisecond
)

// BenchmarkPause upgrades one gateway that has all the sessions. A session's pause is its longest time without an
// answer during one upgrade. Percentiles of all round trips would hide it, because few of them meet the hand-over.
// The "calm" figures are the same measurement, for as long, without an upgrade.
func BenchmarkPause(b *testing.B) {
	w := newWorld(b)
	g := w.gateways[0]
	devices := w.connectDevices(*sessions, g)
	stop := w.startTraffic(devices, 1000)
	random := rand.New(rand.NewPCG(1, 2))
	var paused, calm, took []time.Duration
	for b.Loop() {
		var sample []*device
		for _, i := range random.Perm(len(devices))[:probes] {
			sample = append(sample, devices[i])
		}
		w.install(g)
		began := time.Now()
		paused = append(paused, measureGaps(sample, func() {
			res, err := g.api.UpgradeGateway(w.ctx, g.id)
			w.must(err)
			u, err := g.api.AwaitUpgrade(w.ctx, g.id, res.Upgrade.ID, time.Minute)
			if err != nil || u.State != client.UpgradeDone {
				b.Fatalf("%+v, %v", u, err)
			}
			took = append(took, u.Ended.Sub(u.Started))
			w.awaitProcesses(g, g.program)
		})...)
		window := time.Since(began)
		calm = append(calm, measureGaps(sample, func() { time.Sleep(window) })...)
	}
	stop()
	w.finishTraffic(devices)
	b.ReportMetric(0, "ns/op")
	for name, values := range map[string][]time.Duration{"pause": paused, "calm": calm, "upgrade": took} {
		slices.Sort(values)
		for label, percent := range map[string]int{"p50": 50, "p99": 99, "max": 100} {
			b.ReportMetric(values[(len(values)*percent+99)/100-1].Seconds()*1000, name+"-"+label+"-ms")
		}
	}
}

// measureGaps makes devices ping their brokers while during runs, and returns the longest gap between two answers of
// each. That is an upper bound of its pause: it includes probeEvery and a round trip.
func measureGaps(devices []*device, during func()) []time.Duration {
	gaps := make([]time.Duration, len(devices))
	var over atomic.Bool
	var pinging sync.WaitGroup
	defer pinging.Wait()
	defer over.Store(true)
	for i, d := range devices {
		pinging.Go(func() {
			for last := time.Now(); !over.Load(); time.Sleep(probeEvery) {
				d.write(pingreq)
				select {
				case <-d.pongs:
				case <-d.ended:
					return
				}
				gaps[i], last = max(gaps[i], time.Since(last)), time.Now()
			}
		})
	}
	during()
	return gaps
}
