package registry

import (
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// How long answers are kept. A device that got a cluster has a record soon, so its answer is seldom needed again.
const (
	keepCluster = 5 * time.Minute
	keepRefused = 30 * time.Second
	keepLater   = 5 * time.Second
)

// maxKept is the largest length of one map in answers.
const maxKept = 1 << 14

// questionKey is everything that an answer can depend on. Connections share an answer only if all of it is equal.
type questionKey struct {
	url string
	request
}

func (r *Registry) keyOf(q *proxy.Question) questionKey {
	return questionKey{q.Policy.URL, request{
		Device: string(q.Key), ClientID: q.ClientID, Username: q.Username, CertificateCN: q.CommonName,
		ServerName: q.ServerName, Listener: q.Listener, Source: q.Source.Unmap().String(),
		Protocol: q.Protocol.String(), GatewayName: r.name,
	}}
}

// answers is the cache. The second map is older, and is dropped when the first one is full.
type answers struct {
	kept [2]map[questionKey]keptAnswer
}

type keptAnswer struct {
	proxy.Answer
	until time.Time
}

func (k *answers) add(now time.Time, key questionKey, a proxy.Answer) {
	if k.kept[0] == nil || len(k.kept[0]) >= maxKept {
		k.kept[0], k.kept[1] = map[questionKey]keptAnswer{}, k.kept[0]
	}
	keep := keepCluster
	switch a.Refusal {
	case route.RegistryRefused:
		keep = keepRefused
	case route.RegistryLater:
		keep = keepLater
	}
	k.kept[0][key] = keptAnswer{a, now.Add(keep)}
}

func (k *answers) get(now time.Time, key questionKey) (proxy.Answer, bool) {
	a, ok := k.kept[0][key]
	if !ok {
		a, ok = k.kept[1][key]
	}
	return a.Answer, ok && now.Before(a.until)
}

var _ proxy.AnswerCache = (*Registry)(nil)

// Known implements proxy.Registry.
func (r *Registry) Known(p fsm.Policy, key fsm.DeviceKey) (proxy.Answer, bool) {
	a := r.Recall(proxy.Question{Policy: p, Key: key})
	return a, a != proxy.Answer{}
}

// Cached implements proxy.AnswerCache.
func (r *Registry) Cached(q proxy.Question) (proxy.Answer, bool) {
	key := r.keyOf(&q)
	r.mu.Lock()
	a, ok := r.known.get(time.Now(), key)
	r.mu.Unlock()
	if !ok || a.Cluster != "" && r.tables.Topology().Cluster(a.Cluster) == nil {
		return proxy.Answer{}, false
	}
	return a, true
}

// Recall implements proxy.AnswerCache. It scans the cache, which is good enough for an operator's request.
func (r *Registry) Recall(q proxy.Question) (found proxy.Answer) {
	want, now := r.keyOf(&q), time.Now()
	fits := func(want, have string) bool { return want == "" || want == have }
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, kept := range r.known.kept {
		for k, a := range kept {
			matches := k.Device == want.Device && k.url == want.url && now.Before(a.until) &&
				fits(q.ClientID, k.ClientID) && fits(q.Username, k.Username) && fits(q.CommonName, k.CertificateCN) &&
				fits(q.ServerName, k.ServerName) && fits(q.Listener, k.Listener) &&
				(!q.Source.IsValid() || k.Source == want.Source) && (q.Protocol == 0 || k.Protocol == want.Protocol)
			if !matches {
				continue
			}
			if found != (proxy.Answer{}) && (found.Cluster != a.Cluster || found.Refusal != a.Refusal) {
				return proxy.Answer{}
			}
			found = a.Answer
		}
	}
	return found
}
