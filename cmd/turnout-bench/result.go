//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// result is what a run prints and writes. docs/development/turnout-bench.md describes the fields.
type result struct {
	Release         string            `json:"release"`
	Started         time.Time         `json:"started"`
	Plan            *plan             `json:"plan"`
	Complete        bool              `json:"complete"`      // everybody was ready, and, in storm and silent, done
	ReadySeconds    float64           `json:"ready_seconds"` // until all that was to be open was
	Seconds         float64           `json:"seconds"`       // length of the window
	Operation       string            `json:"operation"`
	Operations      uint64            `json:"operations"` // in the window
	Rate            float64           `json:"rate"`       // operations a second
	Latency         *percentiles      `json:"latency_us,omitempty"`
	PerSecond       []uint64          `json:"per_second"`
	Counts          counts            `json:"counts"` // since the start
	OpenAtEnd       int               `json:"open_at_end"`
	Errors          map[string]uint64 `json:"errors"` // since the start, by kind
	CPUSeconds      float64           `json:"cpu_seconds"`
	CPUPerOperation float64           `json:"cpu_us_per_operation"`
	Watched         []*watched        `json:"watched,omitempty"`
}

// percentiles are microseconds.
type percentiles struct {
	Count int64   `json:"count"`
	Mean  float64 `json:"mean"`
	Min   int64   `json:"min"`
	P50   int64   `json:"p50"`
	P90   int64   `json:"p90"`
	P99   int64   `json:"p99"`
	P999  int64   `json:"p99_9"`
	Max   int64   `json:"max"`
}

// watched is what a process named by --watch-pid used.
type watched struct {
	PID             int     `json:"pid"`
	CPUSeconds      float64 `json:"cpu_seconds"` // in the window
	CPUPerOperation float64 `json:"cpu_us_per_operation"`
	RSSBefore       uint64  `json:"rss_anon_before"` // bytes, before the first connection
	RSSReady        uint64  `json:"rss_anon_ready"`  // when the window opened
	RSSAfter        uint64  `json:"rss_anon_after"`  // when it closed, sessions still open
	RSSPeak         uint64  `json:"rss_anon_peak"`

	cpuFrom float64
}

// fill takes over what the crew measured.
func (r *result) fill(o *outcome) {
	r.Seconds, r.Operations, r.PerSecond = o.Window, o.Measured, o.PerSecond
	r.Counts, r.OpenAtEnd, r.Errors, r.CPUSeconds = o.Counts, o.Open, o.Errors, o.CPU
	if o.Window > 0 {
		r.Rate = float64(o.Measured) / o.Window
	}
	r.Operation = operationOf(r.Plan)
	r.CPUPerOperation = perOperation(o.CPU, o.Measured)
	for _, w := range r.Watched {
		w.CPUPerOperation = perOperation(w.CPUSeconds, o.Measured)
	}
	if o.latency.TotalCount() > 0 {
		r.Latency = newPercentiles(o.latency)
	}
}

func perOperation(seconds float64, n uint64) float64 {
	if n == 0 {
		return 0
	}
	return seconds * 1e6 / float64(n)
}

func newPercentiles(h *hdrhistogram.Histogram) *percentiles {
	return &percentiles{
		Count: h.TotalCount(), Mean: h.Mean(), Min: h.Min(), Max: h.Max(),
		P50: h.ValueAtQuantile(50), P90: h.ValueAtQuantile(90), P99: h.ValueAtQuantile(99), P999: h.ValueAtQuantile(99.9),
	}
}

// operationOf says what is counted, and from where to where its latency goes.
func operationOf(p *plan) string {
	switch {
	case p.Mode == modeConnect:
		return "CONNECT to CONNACK"
	case p.Mode == modeIdle:
		return "PINGREQ to PINGRESP"
	case p.Mode == modePublish && p.Echo:
		return "PUBLISH to its echo"
	case p.Mode == modePublish && p.QoS > 0:
		return "PUBLISH to PUBACK"
	case p.Mode == modePublish:
		return "PUBLISH written"
	case p.Mode == modeStorm:
		return "start of the storm to CONNACK"
	case p.Mode == modeSilent:
		return "connection opened to closed by the other side"
	}
	return "none"
}

// print writes the result for people.
func (r *result) print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintf(w, "operation\t%s\n", r.Operation)
	fmt.Fprintf(w, "operations\t%d in %.2f s, %.0f a second\n", r.Operations, r.Seconds, r.Rate)
	if l := r.Latency; l != nil {
		fmt.Fprintf(w, "latency\tp50 %d µs, p90 %d µs, p99 %d µs, p99.9 %d µs, max %d µs\n", l.P50, l.P90, l.P99, l.P999, l.Max)
	}
	fmt.Fprintf(w, "sessions\t%d attempts, %d accepted, %d lost, %d open at the end, ready after %.2f s\n",
		r.Counts.Attempts, r.Counts.Connects, r.Counts.Lost, r.OpenAtEnd, r.ReadySeconds)
	if r.Plan.Resume {
		fmt.Fprintf(w, "TLS\t%d of the accepted sessions resumed\n", r.Counts.Resumed)
	}
	for _, kind := range slices.Sorted(maps.Keys(r.Errors)) {
		fmt.Fprintf(w, "failed\t%s %d\n", kind, r.Errors[kind])
	}
	fmt.Fprintf(w, "own CPU\t%.2f s, %.2f µs an operation\n", r.CPUSeconds, r.CPUPerOperation)
	for _, p := range r.Watched {
		fmt.Fprintf(w, "process %d\tCPU %.2f s, %.2f µs an operation; RssAnon %d KiB before, %d ready, %d after, %d peak\n", p.PID, p.CPUSeconds,
			p.CPUPerOperation, p.RSSBefore>>10, p.RSSReady>>10, p.RSSAfter>>10, p.RSSPeak>>10)
	}
	return w.Flush()
}

// save writes the result to a file as one JSON object.
func (r *result) save(path string) error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return fmt.Errorf("encode result: %w", err)
	}
	if err := os.WriteFile(path, append(text, '\n'), 0o644); err != nil {
		return fmt.Errorf("write result: %w", err)
	}
	return nil
}
