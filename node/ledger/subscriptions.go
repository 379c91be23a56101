package ledger

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

const (
	prepareWait = time.Second     // the device's CONNACK waits for Prepare
	apiWait     = 5 * time.Second // if the device would otherwise lose its subscriptions
	apiPause    = 2 * time.Second
	maxAPICalls = 32
)

// finder finds the subscriptions of devices.
type finder struct {
	o      Options
	slots  chan struct{}
	failed sync.Map // fsm.ClusterID → time.Time at which its API last failed
}

func newFinder(o Options) *finder { return &finder{o: o, slots: make(chan struct{}, maxAPICalls)} }

// findSubscriptions asks the old broker, which also knows subscriptions that never passed a gateway. The noted ones
// fill in what its API leaves out. An inexact list helps a device that never subscribes again, but does not make the
// result complete.
func (f *finder) findSubscriptions(ctx context.Context, o fsm.SessionOwner, to fsm.Place) ([]fsm.Subscription, bool) {
	noted, complete := f.o.Tables.Subscriptions(o)
	s, sources := f.o.Tables.StoredSession(o.Key, o.Tenant), f.o.Tables.SessionSources(o.Key, o.Tenant, to)
	if len(sources) == 0 || s.Clean || complete && !slices.Contains(sources, s.At) {
		return noted, complete
	}
	wait := apiWait
	if complete {
		sources = []fsm.Place{s.At}
	}
	if complete || f.hasFailedLately(sources[len(sources)-1].Cluster) {
		wait = prepareWait / 2 // leaves time for the retained messages
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	all := true
	for _, source := range slices.Backward(sources) {
		listed := f.askBroker(ctx, source.Cluster, o.ClientID, complete)
		// The carry's own CONNECT creates an empty session where there was none, so an empty list proves nothing.
		all = all && listed != nil && listed.Exact && len(listed.List) > 0
		if listed != nil && (listed.Exact || !complete) {
			replace := listed.Exact && len(sources) == 1 && source == s.At
			if replace && len(listed.List) == 0 && len(noted) > 0 {
				complete = false // the broker has lost the session that the device remembers
			}
			noted = mergeSubscriptions(noted, listed, replace)
		}
	}
	return noted, complete || all
}

func (f *finder) hasFailedLately(id fsm.ClusterID) bool {
	at, ok := f.failed.Load(id)
	return ok && time.Since(at.(time.Time)) < apiPause
}

// askBroker returns nil if the broker does not tell. An optional question is left out if the API failed lately.
func (f *finder) askBroker(ctx context.Context, id fsm.ClusterID, clientID string, optional bool) *driver.Subscribed {
	cluster := f.o.Tables.Topology().ClusterByID(id)
	if cluster == nil || optional && f.hasFailedLately(id) {
		return nil
	}
	lister := f.o.Lister(cluster)
	if lister == nil || clientID == "" {
		return nil
	}
	select {
	case f.slots <- struct{}{}:
		defer func() { <-f.slots }()
	case <-ctx.Done():
		return nil
	}
	listed, err := lister.ListSubscriptions(ctx, clientID)
	if err != nil {
		if !f.hasFailedLately(id) {
			f.o.Logger.Warn("the broker's API did not list subscriptions", "cluster", string(cluster.Name), "error", err)
		}
		f.failed.Store(id, time.Now())
		return nil
	}
	return listed
}

// mergeSubscriptions adds the listed subscriptions to the noted ones. With replace, only the subscription identifiers
// of the noted ones are kept, which no API lists.
func mergeSubscriptions(noted []fsm.Subscription, listed *driver.Subscribed, replace bool) (all []fsm.Subscription) {
	if !replace {
		all = slices.Clip(noted)
	}
	for _, sub := range listed.List {
		i := slices.IndexFunc(noted, func(n fsm.Subscription) bool {
			return n.Filter == sub.Filter || !listed.Exact && dotsToSlashes(n.Filter) == dotsToSlashes(sub.Filter)
		})
		if i >= 0 {
			sub.ID = noted[i].ID
		}
		if i < 0 || replace {
			all = append(all, sub)
		}
	}
	return all
}

func dotsToSlashes(filter string) string { return strings.ReplaceAll(filter, ".", "/") }
