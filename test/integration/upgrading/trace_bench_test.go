//go:build integration && linux

package upgrading

import (
	"bytes"
	"slices"
	"sync"
	"testing"
	"time"
)

// BenchmarkTrace measures the round trips of 500 devices to their brokers, while another device of the same gateway
// publishes 10,000 messages a second. Each round has three periods. In one, the command line traces the busy device
// with payloads into a file. The other two are alike, so they differ only by noise. The metrics are medians of the
// rounds. Run it with -benchtime 6x.
func BenchmarkTrace(b *testing.B) {
	w := newWorldOf(b, current)
	devices := w.connectDevices(501, w.gateways...)
	busy, others := devices[0], devices[1:]
	burst := bytes.Repeat(slices.Concat([]byte{0x30, 70}, encodeText("busy"), bytes.Repeat([]byte("x"), 64)), 100)
	w.repeat(func() { _, _ = busy.conn.Write(burst) })
	periods, results := []string{"untraced", "traced", "control"}, map[string][]time.Duration{}
	for round := 0; b.Loop(); round++ {
		for i := range periods {
			name := periods[(round+i)%len(periods)]
			var tr *tracer
			if name == "traced" {
				tr = w.startTrace(w.gateways[0], busy.id, "--payloads")
			}
			if results[name] = append(results[name], measure99th(others)); tr != nil {
				tr.stop()
				tr.expect("in  PUBLISH", "dropped: ")
				time.Sleep(300 * time.Millisecond) // the gateway finishes the trace
			}
		}
	}
	w.expectConnected(devices)
	for _, name := range periods {
		sorted := slices.Sorted(slices.Values(results[name]))
		b.Logf("%s: %v", name, sorted)
		b.ReportMetric(float64(sorted[len(sorted)/2].Microseconds()), name+"-p99-µs")
	}
}

// measure99th lets each device ping its broker forty times in eight seconds, and returns the 99th percentile.
func measure99th(devices []*device) time.Duration {
	const pings, pause = 40, 200 * time.Millisecond
	trips, start := make([]time.Duration, pings*len(devices)), time.Now()
	var running sync.WaitGroup
	for i, d := range devices {
		running.Go(func() {
			for n := i; n < len(trips); n += len(devices) {
				time.Sleep(time.Until(start.Add(pause * time.Duration(n) / time.Duration(len(devices)))))
				sent := time.Now()
				d.write(pingreq)
				select {
				case <-d.pongs:
				case <-d.ended:
				}
				trips[n] = time.Since(sent).Round(time.Microsecond)
			}
		})
	}
	running.Wait()
	slices.Sort(trips)
	return trips[len(trips)*99/100]
}
