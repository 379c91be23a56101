// Package webhook reports over HTTP which devices go online and offline, as CloudEvents.
//
// The session directory decides what to report (reporter.go), or package legacy in a fleet without it (released.go).
// Events wait in a buffer of limited size while the receiver does not take them, and on disk during a restart. They keep
// their ids when they are sent again. Events that find no place are counted and raise an alarm.
package webhook

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/signedhttp"
	"github.com/turnout-mqtt/turnout/node/transit"
	"github.com/turnout-mqtt/turnout/proxy"
)

// Options are what a Webhook is made of.
type Options struct {
	Config     Config
	Name       string        // of this gateway
	Gateway    func() string // its id
	Alarm      func(text string)
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	DataDir    string // where waiting events outlive a restart; empty: they are dropped

	// Released programs set these. legacy.PresenceOptions describes them.
	Pass        func(ctx context.Context, list []byte) error
	SayFarewell func(ctx context.Context)
	Fleet       Fleet
	Recheck     func(context.Context, iter.Seq[proxy.Begun])
}

// Webhook sends events to one receiver. Without a URL it does nothing.
type Webhook struct {
	*legacyPresence
	connected struct{ Sessions } // see Connect

	options  Options
	host     string // of the URL, for people; the rest may be secret
	metrics  metrics
	epoch    string // makes ids unique over restarts
	sender   *signedhttp.Sender
	more     chan struct{}                // a whole batch waits
	handOver atomic.Pointer[transit.Link] // nil unless an upgrade runs

	mu        sync.Mutex // guards what follows
	queue     []*event   // the oldest first; pointers, because the list is copied when it grows
	batch     []*event   // events that were taken out of the queue and have not arrived yet
	number    uint64
	overflows uint64 // how often the buffer was too small
	dropped   uint64 // events since lastDrop was zero
	lastDrop  time.Time
	failure   string    // of the last request; empty: it was successful
	failing   time.Time // since when
	released  bool      // a successor has the queue
}

// New reads the files that the configuration names.
func New(o Options) (*Webhook, error) {
	w := &Webhook{
		options: o, more: make(chan struct{}, 1), sender: newSender(o.Config),
		epoch: strconv.FormatInt(time.Now().UnixMicro(), 36),
	}
	w.attachFromOptions(o)
	if err := w.registerMetrics(o.Registerer); err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	u, err := url.Parse(w.options.Config.URL)
	if err != nil {
		return nil, fmt.Errorf("webhook.url: %w", err)
	}
	w.host = u.Host
	return w, w.Reload()
}

// On reports whether there is a receiver.
func (w *Webhook) On() bool { return w.options.Config.URL != "" }

// Files is a filewatch.Source.
func (w *Webhook) Files(each func(what string, reload func() error, paths ...string)) {
	w.sender.Files(each)
}

// Reload reads the files again. After an error, the old ones stay in use.
func (w *Webhook) Reload() error { return w.sender.Reload() }

// queueEvent returns the number that it gives the event.
func (w *Webhook) queueEvent(e event) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.number++
	e.number = w.number
	if w.queue = append(w.queue, &e); len(w.queue) >= w.options.Config.BatchSize {
		select {
		case w.more <- struct{}{}:
		default:
		}
	}
	w.trimQueue(0)
	return w.number
}

// MakeRoom drops the oldest events until n more fit into the buffer. It returns how many still do not fit.
func (w *Webhook) MakeRoom(n int) (excess int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.trimQueue(n)
}

// trimQueue is MakeRoom for a caller that holds w.mu. Events about gateways go last, because nothing repeats them.
func (w *Webhook) trimQueue(room int) (excess int) {
	over := len(w.queue) + len(w.batch) + room - w.options.Config.Buffer
	if over <= 0 {
		return 0
	}
	w.overflows++
	n := min(over, len(w.queue))
	for range n {
		i := max(0, slices.IndexFunc(w.queue, func(e *event) bool { return e.Gateway == nil }))
		copy(w.queue[1:], w.queue[:i])
		w.queue[0], w.queue = nil, w.queue[1:]
	}
	w.drop(n)
	return over - n
}

// CountDropped counts events that will not be sent, for the alarm and the metrics.
func (w *Webhook) CountDropped(n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.drop(n)
}

// drop is CountDropped for a caller that holds w.mu.
func (w *Webhook) drop(n int) {
	if n > 0 {
		w.dropped, w.lastDrop = w.dropped+uint64(n), time.Now()
		w.metrics.events.WithLabelValues("dropped").Add(float64(n))
	}
}

const (
	dropAlarmTime = 10 * time.Minute // how long the alarm about dropped events stays on
	failureGrace  = time.Minute      // how long requests may fail without an alarm
)

// Run sends events until ctx ends, and then what is left, for as long as goodbye.
func (w *Webhook) Run(ctx context.Context) {
	if !w.On() {
		return
	}
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { w.send(ctx) })
	running.Go(func() { w.legacyPresence.Run(ctx) })
	for sleep.For(ctx, time.Second) {
		w.updateAlarm(time.Now())
	}
}

func (w *Webhook) updateAlarm(now time.Time) {
	w.mu.Lock()
	if now.Sub(w.lastDrop) > dropAlarmTime {
		w.dropped = 0
	}
	text := ""
	if w.failure != "" && now.Sub(w.failing) > failureGrace || w.failure == signedhttp.ErrGone.Error() {
		text = fmt.Sprintf("%s has not taken events since %s: %s", w.host, w.failing.UTC().Format(time.RFC3339), w.failure)
	}
	if w.dropped > 0 {
		if text != "" {
			text += "; "
		}
		text += fmt.Sprintf("%d events for %s were dropped, the last at %s", w.dropped, w.host, w.lastDrop.UTC().Format(time.RFC3339))
	}
	w.mu.Unlock()
	w.options.Alarm(text)
}
