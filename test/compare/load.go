package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// result is what of turnout-bench's JSON is used here.
type result struct {
	Complete   bool              `json:"complete"`
	Seconds    float64           `json:"seconds"`
	Operations uint64            `json:"operations"`
	Rate       float64           `json:"rate"`
	Latency    *latency          `json:"latency_us"`
	OpenAtEnd  int               `json:"open_at_end"`
	Errors     map[string]uint64 `json:"errors"`
	Watched    []watched         `json:"watched"`
	Counts     counts            `json:"counts"`
}

type counts struct {
	Connects uint64 `json:"connects"`
	Resumed  uint64 `json:"resumed"`
}

// checkResumed allows one full handshake for each connection in flight. The warm-up has those.
func (r *result) checkResumed() error {
	if c := r.Counts; c.Resumed == 0 || c.Connects > c.Resumed+connectFlight {
		return fmt.Errorf("only %d of %d handshakes resumed", c.Resumed, c.Connects)
	}
	return nil
}

type latency struct {
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
	Max float64 `json:"max"`
}

type watched struct {
	CPUSeconds float64 `json:"cpu_seconds"`
	RSSBefore  float64 `json:"rss_anon_before"`
	RSSReady   float64 `json:"rss_anon_ready"`
	RSSAfter   float64 `json:"rss_anon_after"`
	RSSPeak    float64 `json:"rss_anon_peak"`
}

// p50 is in microseconds.
func (r *result) p50() float64 {
	if r.Latency == nil {
		return 0
	}
	return r.Latency.P50
}

// p99 is in microseconds.
func (r *result) p99() float64 {
	if r.Latency == nil {
		return 0
	}
	return r.Latency.P99
}

// cpu is the CPU time of the watched processes for a million operations, in seconds.
func (r *result) cpu() float64 {
	var sum float64
	for _, w := range r.Watched {
		sum += w.CPUSeconds
	}
	return sum / float64(max(r.Operations, 1)) * 1e6
}

// failures lists the generator's errors by kind, sorted.
func (r *result) failures() string {
	var list []string
	for _, kind := range slices.Sorted(maps.Keys(r.Errors)) {
		if r.Errors[kind] > 0 {
			list = append(list, fmt.Sprintf("%s %d", kind, r.Errors[kind]))
		}
	}
	return strings.Join(list, ", ")
}

// load is a started generator.
type load struct {
	mode    string
	process *harness.Process
	file    string
	out     *tail
}

// arg is an argument of turnout-bench load, written --name=value.
func arg(name string, value any) string { return fmt.Sprintf("--%s=%v", name, value) }

// begin starts a generator in one of its modes and returns at once. watch are processes whose memory and CPU time it looks at.
func (w *world) begin(ctx context.Context, mode, target string, watch []*proxy, args ...string) (*load, error) {
	f, err := os.CreateTemp(w.dir, "result-*.json")
	if err != nil {
		return nil, fmt.Errorf("start load: %w", err)
	}
	_ = f.Close()
	l := &load{mode: mode, file: f.Name(), out: &tail{}}
	args = append([]string{"load", mode, arg("target", target), arg("json", l.file), arg("progress", false)}, args...)
	for _, p := range watch {
		args = append(args, arg("watch-pid", strconv.Itoa(p.pid())))
	}
	if l.process, err = w.start(ctx, w.bench, l.out, args...); err != nil {
		return nil, err
	}
	return l, nil
}

// ready waits until every session is open.
func (l *load) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	var ended error
	err := harness.Eventually(ctx, "load "+l.mode+" to be ready", func() (bool, string) {
		if strings.Contains(l.out.String(), "READY") {
			return true, ""
		}
		select {
		case <-l.process.Exited():
			ended = fmt.Errorf("load %s: ended: %v: %s", l.mode, l.process.ExitError(), l.out)
			return true, ""
		default:
			return false, l.out.String()
		}
	})
	return errors.Join(ended, err)
}

// wait waits for the end of the generator's window and returns its result.
func (l *load) wait(ctx context.Context) (*result, error) {
	select {
	case <-l.process.Exited():
	case <-ctx.Done():
		_ = l.process.Kill9()
		return nil, ctx.Err()
	}
	if err := l.process.ExitError(); err != nil {
		return nil, fmt.Errorf("load %s: %w: %s", l.mode, err, l.out)
	}
	text, err := os.ReadFile(l.file)
	if err != nil {
		return nil, fmt.Errorf("load %s: read result: %w", l.mode, err)
	}
	var r result
	if err := json.Unmarshal(text, &r); err != nil {
		return nil, fmt.Errorf("load %s: read result: %w", l.mode, err)
	}
	return &r, nil
}

// end breaks the generator off.
func (l *load) end() { _ = l.process.Kill9() }

// run runs a generator to its end.
func (w *world) run(ctx context.Context, mode, target string, watch []*proxy, args ...string) (*result, error) {
	l, err := w.begin(ctx, mode, target, watch, args...)
	if err != nil {
		return nil, err
	}
	return l.wait(ctx)
}
