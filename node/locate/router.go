package locate

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/node/ledger"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

const (
	retryPause = 200 * time.Millisecond // while a place is uncertain
	maxKeys    = 16                     // readings of one topic that are tried
)

// Network reaches the gateways of the roster, including this one. *peer.Peer is one.
type Network interface {
	ID() fsm.GatewayID
	Ask(ctx context.Context, id fsm.GatewayID, call string, request []byte) ([]byte, error)
	Alive(fsm.GatewayID) bool
}

// Options are what a Router is made of.
type Options struct {
	Tables  *fsm.Tables
	Strays  *Strays // of this gateway
	Network Network
	// LocateAt asks gateways for the sessions of a key; see [Batcher].
	LocateAt func(context.Context, fsm.DeviceKey, []fsm.GatewayID) (at []fleet.Location, complete bool)
	// Explain says where a device would connect now.
	Explain func(route.ExplainRequest) route.Explanation
	Fence   *ledger.Fence // may be nil
}

// Router routes the messages of applications. Any goroutine may call its methods.
type Router struct {
	Options
	templates atomic.Pointer[templates]
	life      context.Context
	end       context.CancelFunc
	running   sync.WaitGroup

	mu        sync.Mutex // guards the rest; only Network.Alive is called under it
	followers map[fsm.GatewayID]*follower
	used      time.Time
}

// templates caches the device topics of one topology.
type templates struct {
	of   *fsm.Topology
	list []fsm.TopicTemplate
}

// NewRouter returns a Router, which must be closed.
func NewRouter(o Options) *Router {
	r := &Router{Options: o, followers: map[fsm.GatewayID]*follower{}}
	r.life, r.end = context.WithCancel(context.Background())
	return r
}

// Close stops following other gateways.
func (r *Router) Close() {
	r.mu.Lock()
	r.end()
	r.mu.Unlock()
	r.running.Wait()
}

// Route returns the legs that get a message, among those of the listed clusters. While the device's place is uncertain,
// it waits until ctx ends. done may be nil; otherwise call it once the brokers have answered. The errors are
// fsm.ErrOtherTopic, fsm.ErrUnknownDevice, fsm.ErrUnlistedCluster and fsm.ErrPlaceUncertain.
func (r *Router) Route(
	ctx context.Context, topic string, retain bool, clusters []fsm.ClusterName,
) (legs []fsm.Leg, done func(), err error) {
	for {
		if legs, done, err = r.followSession(ctx, topic, retain); err == nil {
			if legs, err = r.keepListed(legs, clusters); err == nil {
				return legs, done, nil
			}
		}
		if done != nil {
			done()
		}
		if !errors.Is(err, fsm.ErrPlaceUncertain) || !pause(ctx, retryPause) {
			return legs, nil, err
		}
	}
}

// followSession is findLegs, except that a carried session decides while it is not where its device is. The tables
// know its place also if a gateway is silent. done may be nil, and may come with an error.
func (r *Router) followSession(ctx context.Context, topic string, retain bool) (_ []fsm.Leg, done func(), _ error) {
	key, legs, err := r.findLegs(ctx, topic)
	if key == "" || err != nil && !errors.Is(err, fsm.ErrPlaceUncertain) {
		return legs, nil, err
	}
	at, done, held := r.Fence.BeginPublish(ctx, key, retain)
	if held != nil {
		return nil, nil, held
	}
	if c := r.Tables.Topology().ClusterByID(at.Cluster); c != nil && !slices.Contains(legs, c.LegOf(at.Node)) {
		return []fsm.Leg{c.LegOf(at.Node)}, done, nil
	}
	return legs, done, err
}

func (r *Router) keepListed(legs []fsm.Leg, clusters []fsm.ClusterName) ([]fsm.Leg, error) {
	if len(legs) == 0 {
		return nil, fsm.ErrPlaceUncertain // the cluster has no nodes yet
	}
	topo := r.Tables.Topology()
	legs = slices.DeleteFunc(legs, func(leg fsm.Leg) bool {
		c := topo.ClusterByID(leg.Cluster)
		return c == nil || !c.Name.In(clusters)
	})
	if len(legs) == 0 {
		return nil, fsm.ErrUnlistedCluster
	}
	return legs, nil
}

// findLegs returns the device that a topic names, if any, and where the message goes. The shortest known key wins, so
// a device called "a/commands" cannot attract the messages of "a".
func (r *Router) findLegs(ctx context.Context, topic string) (fsm.DeviceKey, []fsm.Leg, error) {
	topo, t := r.Tables.Topology(), r.templates.Load()
	if t == nil || t.of != topo {
		t = &templates{topo, topo.DeviceTopics()}
		r.templates.Store(t)
	}
	var unknown []fsm.DeviceKey
	slashes := fsm.IdentitySlashes(topo.Settings.Identity)
	for _, template := range t.list {
		for key := range template.Keys(topic) {
			if strings.Count(string(key), "/") < slashes || len(unknown) == maxKeys {
				continue
			}
			if legs, err := r.locateDevice(ctx, key); !errors.Is(err, fsm.ErrUnknownDevice) {
				return key, legs, err
			}
			unknown = append(unknown, key)
		}
	}
	switch other := topo.Settings.OtherTopics; {
	case len(unknown) > 0:
		legs, err := r.predictUnrecorded(topo, unknown[0])
		return unknown[0], legs, err
	case other.Kind == fsm.OtherTopicsAll:
		return "", topo.LegsOf([]fsm.ClusterName{fsm.AllClusters}), nil
	case other.Kind == fsm.OtherTopicsCluster:
		if c := topo.Cluster(other.Cluster); c != nil && c.OnStandby {
			other.Cluster = c.Spec.Standby
		}
		return "", topo.LegsOf([]fsm.ClusterName{other.Cluster}), nil
	}
	return "", nil, fsm.ErrOtherTopic
}

// locateDevice returns the legs of a device's connections, or the one at which it will look for its session.
func (r *Router) locateDevice(ctx context.Context, key fsm.DeviceKey) ([]fsm.Leg, error) {
	rec := readRecord(r.Tables, key)
	hasHome := rec.leg != fsm.Leg{} && !rec.cluster.OnStandby
	s := r.surveyFilters(&rec, false)
	legs, complete := r.askForLegs(ctx, key, s.doubted)
	askAll := !hasHome || s.blind || !complete // only a session, or the answers of all, can settle it
	if len(legs) > 0 {
		askAll = hasHome && !slices.Equal(legs, []fsm.Leg{rec.leg}) // there may be a newer session at home
	}
	if askAll && s.vouching > 0 {
		s = r.surveyFilters(&rec, true)
		legs, complete = r.askForLegs(ctx, key, s.doubted)
	}
	switch {
	case len(legs) > 0:
		return legs, nil
	case s.blind || !complete:
		return nil, fsm.ErrPlaceUncertain
	case hasHome:
		return []fsm.Leg{rec.leg}, nil
	case rec.cluster == nil:
		return nil, fsm.ErrUnknownDevice
	}
	e := r.Explain(route.ExplainRequest{Key: key})
	if c := r.Tables.Topology().Cluster(e.Cluster); c != nil && len(e.Candidates) > 0 {
		return []fsm.Leg{c.LegOf(e.Candidates[0].ID)}, nil
	}
	if e.Refused == route.Blocked || e.Refused == route.RuleRefuses {
		return nil, fsm.ErrUnknownDevice
	}
	return nil, fsm.ErrPlaceUncertain
}

// askForLegs returns the leg of the newest session of each client identifier under a key.
func (r *Router) askForLegs(ctx context.Context, key fsm.DeviceKey, ids []fsm.GatewayID) (legs []fsm.Leg, _ bool) {
	if len(ids) == 0 {
		return nil, true
	}
	sessions, complete := r.LocateAt(ctx, key, ids)
	topo, seen := r.Tables.Topology(), map[string]bool{}
	for _, s := range sessions {
		if c := topo.ClusterByID(s.Cluster); c == nil {
			complete = false
		} else if leg := c.LegOf(s.Node); !seen[s.ClientID] && !slices.Contains(legs, leg) {
			legs = append(legs, leg)
		}
		seen[s.ClientID] = s.ClientID != ""
	}
	return legs, complete
}

// predictUnrecorded serves absent devices of clusters that record none, if the key alone decides their cluster.
func (r *Router) predictUnrecorded(topo *fsm.Topology, key fsm.DeviceKey) ([]fsm.Leg, error) {
	if !topo.Settings.Unknown.Lasting() {
		return nil, fsm.ErrUnknownDevice
	}
	e := r.Explain(route.ExplainRequest{Key: key})
	switch c := topo.Cluster(e.Cluster); {
	case e.Refused == route.NotReady:
		return nil, fsm.ErrPlaceUncertain
	case c == nil, !c.Spec.NotSticky, len(e.Candidates) == 0,
		slices.ContainsFunc(e.Skipped, func(s route.SkippedRule) bool { return s.Unknown }):
		return nil, fsm.ErrUnknownDevice
	default:
		return []fsm.Leg{c.LegOf(e.Candidates[0].ID)}, nil
	}
}
