package registry

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/signedhttp"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// Results of questions, as metrics show them.
const (
	resultCluster = "cluster"
	resultRefused = "refused"
	resultLater   = "later"
	resultFailed  = "failed"  // no answer, or one that cannot be used
	resultSkipped = "skipped" // not asked: too many devices wait, or the registry has not answered lately
)

const (
	noSecret     = "registry.secret_file is not set on this gateway, so the registry of the policy ask cannot be asked"
	maxTextBytes = 200
)

// Ask implements proxy.Registry.
func (r *Registry) Ask(q proxy.Question, done func(proxy.Answer)) {
	r.mu.Lock()
	failing := r.isFailing(&q.Policy)
	r.mu.Unlock()
	if failing && q.Policy.Fallback != fsm.FallbackLater { // the fallback is final, and the registry may be back
		time.AfterFunc(recoveryGrace, func() { r.askOrSkip(q, done) })
		return
	}
	r.askOrSkip(q, done)
}

// isFailing reports whether the registry has failed repeatedly until just now, and a question is testing it already.
// The caller holds mu.
func (r *Registry) isFailing(p *fsm.Policy) bool {
	return r.failures >= maxFailures && r.running > 0 && time.Since(r.failed) < max(2*askTimeout(p), outageMemory)
}

func (r *Registry) askOrSkip(q proxy.Question, done func(proxy.Answer)) {
	if skipped := r.enqueueQuestion(q, done); skipped != "" {
		r.requests.WithLabelValues(resultSkipped).Inc()
		done(proxy.Answer{Text: skipped})
	}
}

// enqueueQuestion has a question asked now or later. If it returns a text, the question is not asked, and done is not called.
func (r *Registry) enqueueQuestion(q proxy.Question, done func(proxy.Answer)) (skipped string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := r.keyOf(&q)
	if old := r.open[key]; old != nil { // the device has connected again
		old.done = append(old.done, done)
		if q.Deadline.After(old.until) {
			old.until = q.Deadline
		}
		return ""
	}
	switch {
	case r.ctx.Err() != nil:
		return "the gateway is stopping"
	case r.isFailing(&q.Policy):
		return "it has not answered lately: " + r.failure
	case r.running >= r.config.MaxRequests && len(r.queue) >= maxQueued:
		return "too many devices wait for its answers"
	}
	x := &question{Question: q, key: key, done: []func(proxy.Answer){done}, until: q.Deadline}
	if q.Key != "" {
		r.open[key] = x
	}
	if r.running >= r.config.MaxRequests {
		r.queue = append(r.queue, x)
		return ""
	}
	r.running++
	r.asking.Go(func() { r.askAll(x) })
	return ""
}

// askAll asks about a device and then about those in the queue. It ends when the queue is empty; each question has a deadline.
func (r *Registry) askAll(q *question) {
	for q != nil {
		answer, err := r.askAndCount(q)
		r.mu.Lock()
		r.recordOutcome(time.Now(), err)
		if q.Key != "" {
			if answer.Cluster != "" || answer.Refusal != route.Routed {
				r.known.add(time.Now(), q.key, answer)
			}
			if r.open[q.key] == q {
				delete(r.open, q.key)
			}
		}
		done := q.done
		q = r.popQuestion(time.Now())
		r.mu.Unlock()
		for _, f := range done {
			f(answer)
		}
	}
}

// popQuestion takes the next question out of the queue, nil if there is none. The devices of those that are too old have gone on. The caller holds mu.
func (r *Registry) popQuestion(now time.Time) *question {
	for len(r.queue) > 0 {
		q := r.queue[0]
		r.queue[0], r.queue = nil, r.queue[1:]
		if now.Before(q.until) {
			q.Deadline = q.until
			return q
		}
		r.requests.WithLabelValues(resultSkipped).Inc()
		if r.open[q.key] == q {
			delete(r.open, q.key)
		}
	}
	r.queue = nil
	r.running--
	return nil
}

// recordOutcome keeps whether the registry works. An answer that cannot be used says that it is there, so other devices go on asking. The caller holds mu.
func (r *Registry) recordOutcome(now time.Time, err error) {
	if err == nil {
		r.failures, r.failure = 0, ""
		return
	}
	if r.failure == "" {
		r.failing = now
	}
	r.failure, r.failed = err.Error(), now
	if r.failures++; errors.Is(err, errUnusable) {
		r.failures = 0
	}
}

// askAndCount gets one answer and counts its result.
func (r *Registry) askAndCount(q *question) (answer proxy.Answer, err error) {
	answer, err = r.postQuestion(q)
	result := resultCluster
	switch {
	case err != nil:
		result, answer = resultFailed, proxy.Answer{Text: err.Error()}
	case answer.Refusal == route.RegistryRefused:
		result = resultRefused
	case answer.Refusal == route.RegistryLater:
		result = resultLater
	}
	r.requests.WithLabelValues(result).Inc()
	return answer, err
}

// request and reply are documented in docs/tasks/registry.md.
type request struct {
	Device        string `json:"device"`
	ClientID      string `json:"client_id"`
	Username      string `json:"username,omitempty"`
	CertificateCN string `json:"certificate_cn,omitempty"`
	ServerName    string `json:"server_name,omitempty"`
	Listener      string `json:"listener"`
	Source        string `json:"source"`
	Protocol      string `json:"protocol"`
	GatewayName   string `json:"gateway_name"`
}

type reply struct {
	Cluster string `json:"cluster"`
	Refuse  bool   `json:"refuse"`
	Later   bool   `json:"later"`
	Text    string `json:"text"`
}

func (r *Registry) postQuestion(q *question) (proxy.Answer, error) {
	if r.config.SecretFile == "" {
		return proxy.Answer{}, errors.New(noSecret)
	}
	body, err := json.Marshal(q.key.request)
	if err != nil {
		return proxy.Answer{}, errors.New("the request cannot be made")
	}
	resp, err := r.postWithRetries(q, body)
	switch {
	case err != nil:
		return proxy.Answer{}, err
	case resp.Status != http.StatusOK:
		return proxy.Answer{}, fmt.Errorf("it answered with status %d instead of 200", resp.Status)
	case len(resp.Body) > signedhttp.MaxResponseBytes:
		return proxy.Answer{}, fmt.Errorf("its answer has more than %d bytes", signedhttp.MaxResponseBytes)
	}
	return r.parseAnswer(resp.Body)
}

// errUnusable is in the chain of errors about what an answer says.
var errUnusable = errors.New("its answer cannot be used")

// parseAnswer reads an answer, which must say exactly one thing.
func (r *Registry) parseAnswer(text []byte) (proxy.Answer, error) {
	var a reply
	if json.Unmarshal(text, &a) != nil {
		return proxy.Answer{}, fmt.Errorf("%w: it is not a JSON object with cluster, refuse or later", errUnusable)
	}
	said := 0
	for _, one := range []bool{a.Cluster != "", a.Refuse, a.Later} {
		if one {
			said++
		}
	}
	switch {
	case said != 1:
		return proxy.Answer{}, fmt.Errorf("%w: it must have exactly one of cluster, refuse and later", errUnusable)
	case a.Refuse:
		return proxy.Answer{Refusal: route.RegistryRefused, Text: shortenToLine(a.Text)}, nil
	case a.Later:
		return proxy.Answer{Refusal: route.RegistryLater, Text: shortenToLine(a.Text)}, nil
	case r.tables.Topology().Cluster(fsm.ClusterName(a.Cluster)) == nil:
		return proxy.Answer{}, fmt.Errorf("%w: there is no cluster %q", errUnusable, shortenToLine(a.Cluster))
	}
	return proxy.Answer{Cluster: fsm.ClusterName(a.Cluster)}, nil
}

// shortenToLine makes one short line of a text.
func shortenToLine(s string) string {
	s = strings.Map(func(c rune) rune {
		if unicode.IsControl(c) {
			return ' '
		}
		return c
	}, strings.ToValidUTF8(s, "?"))
	if len(s) > maxTextBytes {
		s = strings.ToValidUTF8(s[:maxTextBytes], "") + "…"
	}
	return strings.TrimSpace(s)
}
