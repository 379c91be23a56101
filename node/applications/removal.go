package applications

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// The kind of the finding about a removal.
const (
	// Brokers keep the subscriptions of a removed application. With a `$share` filter, that is a loss, and otherwise a
	// warning.
	kindSessionsStay = "application_sessions_stay"
)

const (
	unsubscribeWait = 5 * time.Second // for all brokers
	maxExamples     = 5
)

// unsubscribedCall asks at which legs the connection of a removed application has unsubscribed.
var unsubscribedCall = rpc.Method[fsm.ApplicationID, []fsm.Leg]{
	Name: "applications-unsubscribed", Timeout: 3 * time.Second,
}

var (
	errNoChannel = errors.New("no MQTT channel leads there")
	errNotShared = errors.New("only members of a $share group are unsubscribed in their absence")
	errReturned  = errors.New("the application may be connected again")
)

func (o *Overview) answerUnsubscribed(ctx context.Context, id fsm.ApplicationID) ([]fsm.Leg, error) {
	if o.TakeUnsubscribed == nil {
		return nil, nil
	}
	return o.TakeUnsubscribed(ctx, id), nil
}

// listFilters returns the filters that the broker of a leg may have.
func listFilters(record *fsm.Application, leg fsm.Leg) (filters []string) {
	state := record.Leg(leg)
	if state == nil {
		return nil // the broker came while the application was away
	}
	for _, f := range record.Filters {
		filters = append(filters, f.Filter)
	}
	return append(filters, state.OwesUnsubscribe...)
}

// listSubscribedLegs returns the legs whose brokers may have filters of an application.
func listSubscribedLegs(topo *fsm.Topology, record *fsm.Application) []fsm.Leg {
	return slices.DeleteFunc(topo.LegsOf(record.Clusters), func(leg fsm.Leg) bool {
		return len(listFilters(record, leg)) == 0
	})
}

// hasChannel reports whether the gateway can log in at each leg of a cluster. A channel with a URL of its own reaches
// only one broker.
func hasChannel(c *fsm.Cluster) bool {
	if ch := &c.Spec.Channel; ch.Kind != fsm.ChannelMQTT {
		return ch.ReplyCredential != ""
	}
	return c.Spec.Channel.URL == "" || len(c.Legs()) == 1
}

// isInGroup reports whether an application takes messages from others while it is away. Only that is worth taking over
// its sessions: it may have gone to the brokers directly, with the same client identifier.
func isInGroup(record *fsm.Application) bool {
	return slices.ContainsFunc(record.Legs, func(l fsm.ApplicationLeg) bool {
		return slices.ContainsFunc(listFilters(record, l.Leg), isShared)
	})
}

// PredictRemoval returns the finding that the removal of an absent application gets at least, or nil. It logs in at each
// broker under the channel's own client identifier, and leaves the application's sessions alone.
func (o *Overview) PredictRemoval(ctx context.Context, topo *fsm.Topology, record *fsm.Application) *client.Finding {
	return tryLegs(ctx, topo, record, listSubscribedLegs(topo, record), o.tryLogin)
}

// tryLegs calls try for the legs of a group's member side by side, and describes those at which it fails.
func tryLegs(
	ctx context.Context, topo *fsm.Topology, record *fsm.Application, legs []fsm.Leg,
	try func(context.Context, *fsm.Cluster, fsm.Leg, *fsm.Application) error,
) *client.Finding {
	if !isInGroup(record) {
		return describeStayingSessions(topo, record, legs, errNotShared)
	}
	ctx, cancel := context.WithTimeout(ctx, unsubscribeWait)
	defer cancel()
	failures := make([]error, len(legs))
	var running sync.WaitGroup
	for i, leg := range legs {
		running.Go(func() { failures[i] = try(ctx, topo.ClusterByID(leg.Cluster), leg, record) })
	}
	running.Wait()
	var staying []fsm.Leg
	var why error
	for i, err := range slices.Backward(failures) {
		if err != nil {
			staying, why = slices.Insert(staying, 0, legs[i]), err
		}
	}
	return describeStayingSessions(topo, record, staying, why)
}

// describeStayingSessions returns nil without legs. why is the cause at the first leg.
func describeStayingSessions(topo *fsm.Topology, record *fsm.Application, legs []fsm.Leg, why error) *client.Finding {
	if len(legs) == 0 {
		return nil
	}
	f := &client.Finding{
		Kind: kindSessionsStay, Severity: client.SeverityWarning, Count: len(legs), Unit: "broker",
		Remedy: "connect once to the application listener with its client ID, its credentials and a clean session",
	}
	effect, brokers := "go on queueing its messages", "1 broker"
	if isInGroup(record) {
		f.Severity, effect = client.SeverityLoss, "go on taking messages from the other members of its $share group"
	}
	if len(legs) > 1 {
		brokers = fmt.Sprintf("%d brokers", len(legs))
	}
	f.Message = fmt.Sprintf("the subscriptions of application %.64q stay at %s, and %s (%s: %v)",
		record.ID.ClientID, brokers, effect, topo.LegName(legs[0]), why)
	for _, leg := range legs[:min(len(legs), maxExamples)] {
		f.Examples = append(f.Examples, topo.LegName(leg))
	}
	return f
}

// UnsubscribeRemoved removes the filters of an application at its brokers, after its record was deleted and all
// gateways have confirmed the disconnect. It returns a finding if some stay, and otherwise nil.
func (o *Overview) UnsubscribeRemoved(ctx context.Context, record *fsm.Application) *client.Finding {
	topo := o.Tables.Topology()
	legs := listSubscribedLegs(topo, record)
	for _, answer := range unsubscribedCall.Broadcast(ctx, o.Peer, record.ID) {
		legs = slices.DeleteFunc(legs, func(leg fsm.Leg) bool { return slices.Contains(answer.Reply, leg) })
	}
	return tryLegs(ctx, topo, record, legs, o.unsubscribeLeg)
}

// checkAbsent returns an error unless it is known that an application has no record and no connection.
func (o *Overview) checkAbsent(ctx context.Context, id fsm.ApplicationID) error {
	found, coverage := o.gatherConnected(ctx, hashID(id))
	if len(found) > 0 || o.missesRunningGateway(coverage) || o.Tables.Topology().Application(id) != nil {
		return errReturned
	}
	return nil
}
