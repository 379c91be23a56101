// Package registry asks the operator's registry of devices where unknown devices belong, for the policy ask.
//
// Questions are HTTP requests, signed like those of the webhook. Only a few are under way at a time, and the others wait in a queue. A device that waits for
// too long is dropped from it, because the gateway has gone on with the fallback by then. While the registry does not answer, it gets one question at a
// time, and the other devices hardly wait. Transient failures are retried. Answers are cached by the whole question.
//
// The package refuses to decide what follows from an answer, or from none: that is up to package proxy.
package registry

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/signedhttp"
	"github.com/turnout-mqtt/turnout/proxy"
)

// Config is the part of the configuration file under "registry". The address of the registry is in the replicated policy.
type Config struct {
	// File with the signing key, one line of at least 16 bytes. Without it the registry is not asked.
	SecretFile string `yaml:"secret_file"`
	// CAs of the registry's certificate, PEM. If unset, the system's CAs apply.
	CAFile string `yaml:"ca_file"`
	// Concurrent requests per gateway, 1 to 1000.
	MaxRequests int `yaml:"max_requests"`
	// Decode a `whsec_` secret and stop after status 410, as [Standard Webhooks](docs/tasks/webhook.md) describes.
	Standard bool `yaml:"standard"`
}

// DefaultConfig has no secret, so the registry is not asked.
func DefaultConfig() Config { return Config{MaxRequests: 64} }

// Validate checks the values, but reads no files. Errors name the key and its bound.
func (c *Config) Validate() error {
	if c.MaxRequests < 1 || c.MaxRequests > 1000 {
		return errors.New("registry.max_requests: must be 1 to 1000")
	}
	return nil
}

// CheckFiles reads the files that the configuration names, as New does.
func CheckFiles(c Config) error { return newSender(Options{Config: c}).Reload() }

// Warnings returns what is probably a mistake in the files that the configuration names.
func Warnings(c Config) []string { return newSender(Options{Config: c}).Warnings() }

func newSender(o Options) *signedhttp.Sender {
	return &signedhttp.Sender{
		Section: "registry", SecretFile: o.Config.SecretFile, CAFile: o.Config.CAFile, MaxConns: o.Config.MaxRequests,
		Header: http.Header{"Content-Type": {"application/json"}, "Accept": {"application/json"}}, Dial: o.Dial,
		Standard: o.Config.Standard,
	}
}

// Options are what a Registry is made of.
type Options struct {
	Config     Config
	Tables     *fsm.Tables
	Name       string                                                               // of this gateway
	Dial       func(ctx context.Context, network, address string) (net.Conn, error) // refuses addresses that upstream.allow does not allow
	Alarm      func(text string)
	Registerer prometheus.Registerer
}

// Limits of what a Registry keeps and how long it waits.
const (
	maxQueued   = 10_000 // devices that wait for their turn
	maxFailures = 5      // questions without an answer in a row, after which the others do not wait
	alarmAfter  = 5 * time.Second
	alarmPause  = 5 * time.Second
	alarmMemory = 10 * time.Minute // after the last question without an answer
)

// Registry asks about devices. It implements proxy.Registry.
type Registry struct {
	config   Config
	tables   *fsm.Tables
	name     string
	sender   *signedhttp.Sender
	alarm    func(string)
	requests *prometheus.CounterVec
	epoch    string // makes ids unique over restarts
	number   atomic.Uint64
	ctx      context.Context // of all questions; ends with Close
	cancel   context.CancelFunc
	asking   sync.WaitGroup

	mu       sync.Mutex // guards what follows
	running  int        // questions that are being asked
	queue    []*question
	open     map[questionKey]*question // in the queue or being asked
	known    answers
	failures int // questions without an answer in a row
	failure  string
	failing  time.Time // since when
	failed   time.Time // last
}

// question is one device, with the connections that wait for its answer.
type question struct {
	proxy.Question // not changed while it is being asked
	key            questionKey
	done           []func(proxy.Answer)
	until          time.Time // when the last of the connections goes on without an answer
}

// New reads the files that the configuration names.
func New(o Options) (*Registry, error) {
	r := &Registry{
		config: o.Config, tables: o.Tables, name: o.Name, sender: newSender(o), alarm: o.Alarm, open: map[questionKey]*question{},
		epoch: strconv.FormatInt(time.Now().UnixMicro(), 36),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "turnout", Name: "registry_requests_total",
			Help: "Requests to the registry of the policy ask: cluster, refused, later, failed, or skipped if it " +
				"was not asked because it does not answer or too many devices wait.",
		}, []string{"result"}),
	}
	for _, result := range []string{resultCluster, resultRefused, resultLater, resultFailed, resultSkipped} {
		r.requests.WithLabelValues(result)
	}
	if o.Registerer != nil {
		if err := o.Registerer.Register(r.requests); err != nil {
			return nil, fmt.Errorf("register metrics: %w", err)
		}
	}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r, r.Reload()
}

// Close ends the questions. Those that wait get no answer.
func (r *Registry) Close() {
	r.mu.Lock() // no question begins after this
	r.cancel()
	r.queue = nil
	r.mu.Unlock()
	r.asking.Wait()
	r.sender.CloseIdleConnections()
}

// Reload reads the files again.
func (r *Registry) Reload() error { return r.sender.Reload() }

// Files is a filewatch.Source.
func (r *Registry) Files(each func(what string, reload func() error, paths ...string)) {
	r.sender.Files(each)
}

// Run keeps the alarm until ctx ends.
func (r *Registry) Run(ctx context.Context) {
	for {
		r.alarm(r.alarmText(time.Now()))
		select {
		case <-ctx.Done():
			return
		case <-time.After(sleep.UntilRound(alarmPause)):
		}
	}
}

// alarmText says why devices get the fallback instead of an answer.
func (r *Registry) alarmText(now time.Time) string {
	policy := r.tables.Topology().Settings.Unknown
	if policy.Kind != fsm.PolicyAsk {
		return ""
	}
	if r.config.SecretFile == "" {
		return noSecret
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failure == "" || now.Sub(r.failing) < alarmAfter || now.Sub(r.failed) > alarmMemory {
		return ""
	}
	return fmt.Sprintf("%s has not said since %s where unknown devices belong: %s", hostOf(policy.URL), r.failing.UTC().Format(time.RFC3339), r.failure)
}

func hostOf(address string) string {
	if u, err := url.Parse(address); err == nil {
		return u.Host
	}
	return "the registry"
}
