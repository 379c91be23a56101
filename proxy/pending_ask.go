package proxy

import (
	"cmp"
	"net/netip"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// Registry is the operator's registry of devices. Under the policy ask it says where unknown devices belong. Event loops call Known and Ask, so these must
// not wait.
type Registry interface {
	// Known returns an answer that the registry gave lately. It is not called for an [AnswerCache].
	Known(fsm.Policy, fsm.DeviceKey) (Answer, bool)
	// Ask has the registry asked. done is called at most once, on any goroutine. After the deadline of the question it may never be called.
	Ask(q Question, done func(Answer))
}

// AnswerCache is a Registry whose answers may depend on more than the device key.
type AnswerCache interface {
	// Cached returns an answer that the registry gave lately to the same question.
	Cached(Question) (Answer, bool)
	// Recall is Cached for explanations, where empty fields match anything. Conflicting answers count as none.
	Recall(Question) Answer
}

// Question is what the registry learns of a device. Texts are as the device sent them, cut to maxShownID bytes.
type Question struct {
	Policy     fsm.Policy
	Key        fsm.DeviceKey // empty: the device has none, and the answer is for this connection only
	ClientID   string
	Username   string
	CommonName string // of its certificate
	ServerName string
	Listener   string
	Source     netip.Addr
	Protocol   mqtt.Version
	Deadline   time.Time // the device does not wait for longer
}

// Answer is what the registry says of a device. Without cluster and refusal there is no answer, and Text says why.
type Answer struct {
	Cluster fsm.ClusterName
	Refusal route.Refusal
	Text    string // for the connection log
}

// choose finds the cluster of a device for a policy that needs more than the tables. It returns false if the device has to wait for that; it is then routed
// again. The registry is asked at most once for each connection.
func (p *pendingConn) choose(v *route.View, req *route.Request, key []byte, c *mqtt.Connect) (chosen bool) {
	policy, g := v.Topology.Settings.Unknown, p.g
	if policy.Kind == fsm.PolicyAsk && g.registry != nil && !p.asked && (!req.Keyed || req.Found || g.mayPlace()) {
		from := p.origin()
		q := Question{
			Policy: policy, Key: fsm.DeviceKey(key), ClientID: shown(c.ClientID), Username: shown(c.Username),
			CommonName: p.tls.CommonName, ServerName: shown([]byte(from.ServerName)), Listener: from.Listener,
			Source: from.Source, Protocol: p.version,
		}
		if cache, ok := g.registry.(AnswerCache); ok {
			p.answer, p.asked = cache.Cached(q)
		} else {
			p.answer, p.asked = g.registry.Known(policy, q.Key)
		}
		if !p.asked {
			p.askRegistry(q)
			return false
		}
	}
	req.Choice = g.choose(v, req, p.answer)
	return true
}

// askRegistry lets the device wait for half of connect_timeout at most, so that there is time left for the nodes.
func (p *pendingConn) askRegistry(q Question) {
	wait := min(time.Duration(q.Policy.AskMillis())*time.Millisecond, p.g.cfg.ConnectTimeout/2)
	q.Deadline = time.Now().Add(wait)
	p.asking = true
	p.arm(wait)
	p.dev.Resume()
	post := p.poster()
	p.g.registry.Ask(q, func(a Answer) { post(func() { p.answered(a) }) })
}

// answered goes on with the answer of the registry, unless the device has left meanwhile or waited for too long.
func (p *pendingConn) answered(a Answer) {
	if !p.asking || p.stage != stageAttempt {
		return
	}
	p.asking, p.asked, p.answer = false, true, a
	p.routeAgain()
}

// choose returns the cluster of a new device for a policy that does not follow from the tables.
func (g *Gateway) choose(v *route.View, req *route.Request, a Answer) route.Choice {
	policy := &v.Topology.Settings.Unknown
	if policy.Kind == fsm.PolicyAsk {
		if a.Refusal != route.Routed {
			return route.Choice{Refusal: a.Refusal, Asked: true}
		}
		if c := v.Topology.Cluster(a.Cluster); c != nil {
			return route.Choice{Cluster: c.ID, Asked: true}
		}
	}
	if policy.NeedsLoads() {
		return g.loads.choose(v, req, g.health)
	}
	return route.Choice{}
}

// explainChoice returns the same without asking anybody.
func (g *Gateway) explainChoice(v *route.View, key fsm.DeviceKey, req *route.Request, ask *route.ExplainRequest) route.Choice {
	var a Answer
	if g.registry != nil && v.Topology.Settings.Unknown.Kind == fsm.PolicyAsk {
		none, from := new(string), ask.From
		q := Question{
			Policy: v.Topology.Settings.Unknown, Key: key, Source: from.Source, Protocol: from.Protocol,
			Listener: *cmp.Or(from.Listener, none), ServerName: strings.ToLower(*cmp.Or(from.ServerName, none)),
		}
		if c := ask.Connect; c != nil {
			q.ClientID, q.Username, q.CommonName = c.ClientID, *cmp.Or(c.Username, none), c.Certificate.CommonName
		}
		if cache, ok := g.registry.(AnswerCache); ok {
			a = cache.Recall(q)
		} else {
			a, _ = g.registry.Known(q.Policy, key)
		}
	}
	return g.choose(v, req, a)
}
