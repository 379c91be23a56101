// Package webhook reports over HTTP which devices go online and offline, as CloudEvents.
//
// The session directory decides what to report (reporter.go). Events wait in a buffer of limited size while the
// receiver does not take them, and on disk during a restart. They keep their ids when they are sent again. Events that
// find no place are counted and raise an alarm.
//
// While the fleet contains a release without the directory, the package decides by that release's protocol:
// presence.go, watch.go, crashed.go and handover.go serve only such fleets.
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

	"github.com/turnout-mqtt/turnout/node/directory"
	"github.com/turnout-mqtt/turnout/node/signedhttp"
	"github.com/turnout-mqtt/turnout/node/transit"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// Sessions knows the sessions of this gateway. *proxy.Gateway does.
type Sessions interface {
	HasSession(proxy.DeviceHash) bool
}

// Options are what a Webhook is made of.
type Options struct {
	Config  Config
	Name    string        // of this gateway
	Gateway func() string // its id
	Alarm   func(text string)
	// Pass hands devices that left this gateway to another one, which calls TakeOver.
	Pass func(ctx context.Context, list []byte) error
	// SayFarewell tells the other gateways that this one stops and has passed on its devices. They call Farewell.
	SayFarewell func(ctx context.Context)
	Fleet       Fleet
	Logger      *slog.Logger
	Registerer  prometheus.Registerer
	DataDir     string // where waiting events outlive a restart; empty: they are dropped
	// Recheck has the other gateways tell Elsewhere of sessions that are newer than these. It may be nil.
	Recheck func(context.Context, iter.Seq[proxy.Begun])
}

// Webhook sends events to one receiver. Without a URL it does nothing.
type Webhook struct {
	config  Config
	name    string
	host    string // of the URL, for people; the rest may be secret
	gateway func() string
	alarm   func(string)
	pass    func(context.Context, []byte) error
	bye     func(context.Context)
	fleet   Fleet
	log     *slog.Logger
	metrics *metrics
	dataDir string
	epoch   string // makes ids unique over restarts
	sender  *signedhttp.Sender
	more    chan struct{} // a whole batch waits

	recheck  func(context.Context, iter.Seq[proxy.Begun])
	handOver atomic.Pointer[transit.Link] // nil unless an upgrade runs

	mu       sync.Mutex // guards what follows
	presence *presence
	passedOn bool // the devices that presence waited for were handed to another gateway, and nobody looks at it any more
	watched  watched
	queue    []event // the oldest first
	sending  int     // events that were taken out of the queue and have not arrived yet
	number   uint64
	dropped  uint64 // events since lastDrop was zero
	lastDrop time.Time
	failure  string    // of the last request; empty: it was successful
	failing  time.Time // since when

	overflows      uint64                           // how often the buffer was too small
	adopt          func([]directory.Departure) bool // nil until the directory works
	directorySince time.Time

	batch      []event // the events that sending counts
	released   bool    // a successor has the queue
	recheckDue bool    // see recheckDepartures
}

// New reads the files that the configuration names.
func New(o Options) (*Webhook, error) {
	w := &Webhook{
		config: o.Config, name: o.Name, gateway: o.Gateway, alarm: o.Alarm, pass: o.Pass, bye: o.SayFarewell, fleet: o.Fleet, log: o.Logger, metrics: newMetrics(), more: make(chan struct{}, 1),
		epoch: strconv.FormatInt(time.Now().UnixMicro(), 36), sender: newSender(o.Config), dataDir: o.DataDir,
		recheck: o.Recheck,
	}
	if err := w.metrics.register(o.Registerer, w); err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	u, err := url.Parse(w.config.URL)
	if err != nil {
		return nil, fmt.Errorf("webhook.url: %w", err)
	}
	w.host = u.Host
	return w, w.Reload()
}

// On reports whether there is a receiver.
func (w *Webhook) On() bool { return w.config.URL != "" }

// Connect sets where the sessions are. It must be called before all other methods.
func (w *Webhook) Connect(s Sessions) { w.presence = newPresence(w.config.OfflineAfter, s, time.Now()) }

// Files is a filewatch.Source.
func (w *Webhook) Files(each func(what string, reload func() error, paths ...string)) {
	w.sender.Files(each)
}

// Reload reads the files again. After an error, the old ones stay in use.
func (w *Webhook) Reload() error { return w.sender.Reload() }

// NoteConnections takes in what happened to devices here. It never waits. lost more entries could not be handed over; they count as dropped events.
func (w *Webhook) NoteConnections(batch []connlog.Entry, lost int) {
	if !w.On() {
		return
	}
	now, here := time.Now(), place{w.gateway(), w.name}
	w.mu.Lock()
	defer w.mu.Unlock()
	if lost > 0 && w.adopt == nil {
		w.drop(lost, now)
	}
	for i := range batch {
		e := &batch[i]
		if w.adopt != nil && e.Last.After(w.directorySince) {
			continue
		}
		if e.Event == connlog.Connected {
			id, _, _ := identify(e)
			w.watched.began(id, e.Begun)
		}
		switch {
		case e.Event == connlog.Refused, e.Key == "" && e.ClientID == "": // nobody could tell who that was
		case e.Event == connlog.Ended:
			w.presence.ended(e, here, now)
		case w.presence.began(e):
			w.put(newEvent(online, e, here))
		}
	}
	w.bound(now)
}

// Elsewhere returns the function that is told of sessions that began on other gateways, nil if nobody needs to know.
func (w *Webhook) Elsewhere() func([]proxy.Begun) {
	if !w.On() {
		return nil
	}
	return func(begun []proxy.Begun) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.presence.elsewhere(begun)
		w.watched.elsewhere(begun)
	}
}

// put queues an event. The caller holds w.mu.
func (w *Webhook) put(e event) {
	w.number++
	e.number = w.number
	if w.queue = append(w.queue, e); len(w.queue) >= w.config.BatchSize {
		select {
		case w.more <- struct{}{}:
		default:
		}
	}
}

// bound drops the oldest events when there are too many. The caller holds w.mu.
func (w *Webhook) bound(now time.Time) {
	over := len(w.queue) + w.sending + len(w.presence.order) - w.config.Buffer
	if over <= 0 {
		return
	}
	fromQueue := min(over, len(w.queue))
	w.overflows++
	w.dropOldest(fromQueue)
	w.drop(fromQueue+w.presence.forget(over-fromQueue), now)
}

// dropOldest removes n events from the queue. Events about gateways go last, because nothing repeats them. The caller
// holds w.mu.
func (w *Webhook) dropOldest(n int) {
	for range n {
		i := max(0, slices.IndexFunc(w.queue, func(e event) bool { return e.about == nil }))
		copy(w.queue[1:], w.queue[:i])
		w.queue[0], w.queue = event{}, w.queue[1:]
	}
}

// drop counts events that will not be sent. The caller holds w.mu.
func (w *Webhook) drop(n int, now time.Time) {
	if n > 0 {
		w.dropped, w.lastDrop = w.dropped+uint64(n), now
		w.metrics.events.WithLabelValues("dropped").Add(float64(n))
	}
}

const (
	settlePause = time.Second // between two looks at devices that left
	// remembered is how long the alarm about dropped events stays on.
	remembered = 10 * time.Minute
	// patience is how long requests fail before that is an alarm.
	patience = time.Minute
)

// Run sends events until ctx ends, and then what is left, for as long as goodbye.
func (w *Webhook) Run(ctx context.Context) {
	if !w.On() {
		return
	}
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() { w.send(ctx) })
	sending.Go(func() { w.watch(ctx) })
	tick := time.NewTicker(settlePause)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			if w.handOver.Load() == nil {
				w.passOn(ctx)
			}
			return
		case now := <-tick.C:
			w.recheckDepartures(ctx)
			w.settle(now)
		}
	}
}

// settle queues the devices that are offline by now, and keeps the alarm.
func (w *Webhook) settle(now time.Time) {
	w.mu.Lock()
	if w.adopt != nil {
		w.passToDirectory()
	}
	if w.handOver.Load() == nil && !w.recheckDue { // or the devices may be back, unseen by this process
		for _, e := range w.presence.settle(now) {
			w.put(e)
		}
		w.reportCrashed(now)
	}
	if now.Sub(w.lastDrop) > remembered {
		w.dropped = 0
	}
	text := ""
	if w.failure != "" && now.Sub(w.failing) > patience || w.failure == signedhttp.ErrGone.Error() {
		text = fmt.Sprintf("%s has not taken events since %s: %s", w.host, w.failing.UTC().Format(time.RFC3339), w.failure)
	}
	if w.dropped > 0 {
		if text != "" {
			text += "; "
		}
		text += fmt.Sprintf("%d events for %s were dropped, the last at %s", w.dropped, w.host, w.lastDrop.UTC().Format(time.RFC3339))
	}
	w.mu.Unlock()
	w.alarm(text)
}
