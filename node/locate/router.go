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
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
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
	LocateAt func(context.Context, fsm.DeviceKey, []fsm.GatewayID) (at []locator.Location, complete bool)
	// Explain says where a device would connect now.
	Explain func(route.ExplainRequest) route.Explanation
	// PredictHomes is [route.View.PredictHomes], or fsm.ErrPlaceUncertain. If it is nil, no unseen device has a home.
	PredictHomes func(fsm.DeviceKey) ([][]fsm.Place, error)
	Fence        *ledger.Fence // may be nil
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
		if legs, done, err = r.findLegs(ctx, topic, retain, clusters); err == nil {
			if legs, err = r.keepListed(legs, clusters); err == nil {
				return legs, done, nil
			}
		}
		if done != nil {
			done()
		}
		if !errors.Is(err, fsm.ErrPlaceUncertain) || !sleep.For(ctx, retryPause) {
			return legs, nil, err
		}
	}
}

// findLegs returns where a message goes now. done may be nil, and may come with an error.
func (r *Router) findLegs(
	ctx context.Context, topic string, retain bool, clusters []fsm.ClusterName,
) (legs []fsm.Leg, done func(), _ error) {
	if !r.Fence.AwaitTables(ctx) {
		return nil, nil, fsm.ErrPlaceUncertain
	}
	facts, to, err := r.findDevice(ctx, topic)
	if facts.Key == "" {
		legs, err = r.findOtherLegs()
		return legs, nil, err
	}
	carried, done, held := r.Fence.BeginPublish(ctx, facts.Key, retain)
	if held != nil {
		return nil, nil, held
	}
	topo := r.Tables.Topology()
	if facts.Carried = carried; carried != (fsm.Place{}) {
		to, err = locator.Choose(topo, &facts, locator.ForApplication)
	}
	if errors.Is(err, fsm.ErrUnknownDevice) {
		legs, err = r.findUnseenLegs(facts.Key, clusters)
		return legs, done, err
	}
	return appendLegs(topo, nil, to.Places...), done, err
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

// findDevice returns the device that a topic names, and its destination. The key is empty if the topic names none. The
// shortest known key wins, so a device called "a/commands" cannot attract the messages of "a". If no key is known, it
// returns the shortest one with fsm.ErrUnknownDevice.
func (r *Router) findDevice(ctx context.Context, topic string) (first locator.Facts, _ locator.Destination, _ error) {
	// A broadcast reaches a device without a record wherever it is, so it need not wait for proof that there is none.
	reachesAll := false
	if r.broadcasts() {
		_, recorded := r.Tables.Device(r.DeviceKey(topic))
		reachesAll = !recorded
	}
	tried := 0
	for key := range r.readKeys(topic) {
		if !reachesAll || r.mayBeConnected(key) {
			f := r.gatherFacts(ctx, key)
			to, err := locator.Choose(r.Tables.Topology(), &f, locator.ForApplication)
			if err == nil || !reachesAll && !errors.Is(err, fsm.ErrUnknownDevice) {
				return f, to, err
			}
		}
		if tried++; tried == 1 {
			first = locator.Facts{Key: key, Found: locator.Whereabouts{Complete: true}}
		} else if tried == maxKeys {
			break
		}
	}
	return first, locator.Destination{}, fsm.ErrUnknownDevice
}

// mayBeConnected reports whether the filter of a gateway that can be asked does not rule out a stray.
func (r *Router) mayBeConnected(key fsm.DeviceKey) bool {
	rec := readRecord(r.Tables, key)
	return len(r.surveyFilters(&rec, false).doubted) > 0
}

// gatherFacts reads the record of a device. It asks for sessions only where the filters cannot vouch for the record.
func (r *Router) gatherFacts(ctx context.Context, key fsm.DeviceKey) locator.Facts {
	rec := readRecord(r.Tables, key)
	hasHome := rec.leg != fsm.Leg{} && !rec.home.Cluster.OnStandby
	s := r.surveyFilters(&rec, false)
	found, answered := r.askDoubted(ctx, key, s)
	isAway := func(at locator.Location) bool { return !rec.isAtHome(at.Cluster, at.Node) }
	askAll := !hasHome || !found.Complete // only a session, or the answers of all, can settle it
	if len(found.At) > 0 {
		askAll = hasHome && slices.ContainsFunc(found.At, isAway) // there may be a newer session at home
	}
	if askAll && s.vouching > 0 {
		found, _ = r.askDoubted(ctx, key, r.surveyFilters(&rec, true))
	}
	f := locator.Facts{Key: key, Home: rec.home, Recorded: rec.home.Cluster != nil, Found: found, Explain: r.Explain}
	// If several clients can share the key, one session does not account for the others. A silent gateway may have a
	// stray. If the sessions found are strays, it may have the one at home.
	if len(found.At) > 0 && !found.Complete && !strings.Contains(r.Tables.Topology().Settings.Identity, "{client_id}") {
		f.Hidden = s.hidden || !answered || hasHome && slices.ContainsFunc(found.At, isAway)
	}
	return f
}

// askDoubted asks the gateways whose filters do not vouch for the record, and reports whether all of them answered.
func (r *Router) askDoubted(ctx context.Context, key fsm.DeviceKey, s survey) (found locator.Whereabouts, answered bool) {
	if answered = len(s.doubted) == 0; !answered {
		found.At, answered = r.LocateAt(ctx, key, s.doubted)
	}
	found.Complete = answered && !s.blind
	return found, answered
}
