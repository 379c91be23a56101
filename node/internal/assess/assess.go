package assess

import (
	"context"
	"sync/atomic"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// Options are what an Assessor is made of. Without one of the functions, it assumes that nothing is connected and that
// channels work. Each function returns within seconds.
type Options struct {
	Tables           *fsm.Tables
	ListApplications func(context.Context) client.ApplicationList
	CountSessions    func(context.Context) client.SessionCounts
	// FindConnected says for each key whether a gateway has confirmed a connection of the device.
	FindConnected func(context.Context, []fsm.DeviceKey) []bool
	// IsRunning is false for a gateway that is known to have stopped.
	IsRunning func(fsm.GatewayID) bool
	// FindQuorumZone returns the zone whose loss would cost the quorum, with the names of its voters. It may be nil.
	FindQuorumZone func() (zone string, voters []string)
	// TryChannel logs in at a node as its cluster's channel. An error means that nothing was found out.
	TryChannel func(context.Context, *fsm.Cluster, fsm.Node) (problems []string, err error)
	// TryShare logs in at the members of a shared topic and subscribes. It publishes nothing.
	TryShare func(context.Context, *fsm.Topology, *fsm.PutSharedTopic) []client.Finding
	// Discover asks for the nodes of a cluster that is not stored yet. TryShare needs it.
	Discover func(context.Context, fsm.ClusterSpec) []fsm.NodeChange
	// LacksMQTT5 reports whether a node of the cluster has answered, and did not take a CONNECT of MQTT 5.
	LacksMQTT5 func(context.Context, *fsm.Cluster) bool
	// PredictRemoval names the brokers at which the removal of an absent application cannot unsubscribe, or returns nil.
	PredictRemoval func(context.Context, *fsm.Topology, *fsm.Application) *client.Finding
	// GatherEarlyValues returns the brokers of each retained message that applications published for a key without a record.
	GatherEarlyValues func(context.Context) map[fsm.DeviceKey][][]fsm.Leg
}

// maxScans is how many passes over all device records may run at once. Devices need the processors more.
const maxScans = 2

// Assessor assesses the changes that arrive at one gateway. It is safe for concurrent use.
type Assessor struct {
	o            Options
	scans        chan struct{}
	current      atomic.Pointer[routing] // of the live topology, so that single writes compile no rules
	applications applicationCache
	early        earlyCache
}

// New returns an Assessor. It starts nothing.
func New(o Options) *Assessor {
	if o.ListApplications == nil {
		o.ListApplications = func(context.Context) client.ApplicationList { return client.ApplicationList{} }
	}
	if o.CountSessions == nil {
		o.CountSessions = func(context.Context) client.SessionCounts { return client.SessionCounts{} }
	}
	if o.FindConnected == nil {
		o.FindConnected = func(_ context.Context, keys []fsm.DeviceKey) []bool { return make([]bool, len(keys)) }
	}
	if o.IsRunning == nil {
		o.IsRunning = func(fsm.GatewayID) bool { return true }
	}
	if o.TryChannel == nil {
		o.TryChannel = func(context.Context, *fsm.Cluster, fsm.Node) ([]string, error) { return nil, nil }
	}
	return &Assessor{o: o, scans: make(chan struct{}, maxScans)}
}

func (a *Assessor) findRouting(topo *fsm.Topology) *routing {
	r := a.current.Load()
	if r == nil || r.topo != topo {
		r = newRouting(topo)
		a.current.Store(r)
	}
	return r
}

// errTooSlow has a code that tells the caller that nothing was written.
func errTooSlow() error {
	return fsm.NewError(fsm.CodeNoLeader, "", "looking at all device records took too long; nothing was written")
}

// Scan visits the holdings of the records that a filter takes. It fails with an *fsm.Error if ctx ends first.
func (a *Assessor) Scan(ctx context.Context, f fsm.DeviceFilter, visit func(*fsm.Holding)) error {
	select {
	case a.scans <- struct{}{}:
		defer func() { <-a.scans }()
	case <-ctx.Done():
		return errTooSlow()
	}
	seen := 0
	a.o.Tables.EachHolding(f, func(h *fsm.Holding) bool {
		visit(h)
		seen++
		return seen%4096 != 0 || ctx.Err() == nil
	})
	if ctx.Err() != nil {
		return errTooSlow()
	}
	return nil
}
