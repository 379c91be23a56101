// Package applications shows the applications of all gateways to operators. It joins the replicated records with what
// each gateway says about its connections, raises the alarms for missing legs, failed messages and unheard devices,
// and on the leader tidies up the records. It unsubscribes removed applications at their brokers. It carries no messages.
package applications

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Both calls name an application by its hash. A list without a hash has all applications.
var (
	listCall       = rpc.Method[[]byte, client.ApplicationList]{Name: "applications-list", Codec: rpc.Bytes, ReplyCodec: rpc.JSON}
	disconnectCall = rpc.Method[[]byte, rpc.None]{Name: "applications-disconnect", Codec: rpc.Bytes}
)

// Values of client.Application.State.
const (
	stateConnected = "connected"
	stateAway      = "away"
	stateUnknown   = "unknown"
)

// Peer is this gateway among the others. *peer.Peer is one.
type Peer interface {
	AskAll(ctx context.Context, call string, request []byte) []peer.Reply
	Propose(context.Context, fsm.Command) (fsm.Result, error)
	SetAlarm(name, text string)
}

// Overview implements api.Applications. All fields are needed, unless they say otherwise.
type Overview struct {
	Tables *fsm.Tables
	Peer   Peer
	// ListLocal returns the applications that are connected to this gateway, with connection and legs. It is called
	// each second, so it only counts their filters, unless ListFilters is nil.
	ListLocal       func() []client.Application
	DisconnectLocal func(fsm.ApplicationID) bool
	// ListFilters returns the filters of one of them, in any order. It may be nil.
	ListFilters func(fsm.ApplicationID) []string
	// ListFailures returns what this gateway has lately refused or dropped, also for applications that have left.
	// ForgetFailures removes an application from that list. Both may be nil.
	ListFailures   func() []Failure
	ForgetFailures func(fsm.ApplicationID)
	// ListEarlyValues returns those that went through this gateway. It may be nil.
	ListEarlyValues func() []EarlyValue
	// ListReordered returns the client IDs of those that lately got messages in an uncertain order. It may be nil.
	ListReordered func() []string

	// These serve the removal of an application, and may be nil.
	// TakeUnsubscribed returns the legs at which its connection to this gateway has unsubscribed.
	TakeUnsubscribed func(context.Context, fsm.ApplicationID) []fsm.Leg
	// DialChannel connects to a node, and returns a CONNECT with the credential of the cluster's channel.
	DialChannel func(context.Context, *fsm.Cluster, fsm.Node) (net.Conn, mqtt.Connect, error)
	// IsConnectedAt reports whether the brokers of a cluster say that a client is connected.
	IsConnectedAt func(ctx context.Context, c *fsm.Cluster, clientID string) bool

	// Devices is needed by WatchRemovedNodes, and by WatchReach on any gateway.
	Devices Devices
	// ListOccupied is needed by IsDeserted. It returns the places at which devices are connected through any gateway.
	ListOccupied func(context.Context) (places []fsm.Place, complete bool)

	occupancy occupancy
	displaced displacedDevices
	leads     atomic.Bool // Lead is running
}

// Calls returns what other gateways may ask this one.
func (o *Overview) Calls() map[string]peer.Call {
	mux := rpc.Mux{}
	listCall.Serve(mux, o.answerList)
	disconnectCall.Serve(mux, o.answerDisconnect)
	unsubscribedCall.Serve(mux, o.answerUnsubscribed)
	filtersCall.Serve(mux, o.answerFilters)
	failuresCall.Serve(mux, o.answerFailures)
	earlyCall.Serve(mux, o.answerEarlyValues)
	audiencesCall.Serve(mux, o.answerAudiences)
	if o.Devices != nil {
		displacedCall.Serve(mux, o.answerDisplaced)
	}
	return mux
}

func identify(a *client.Application) fsm.ApplicationID {
	return fsm.ApplicationID{Listener: a.Listener, User: a.User, ClientID: a.ClientID}
}

// hashID returns a name for paths and command lines. No part of an id contains U+0000.
func hashID(id fsm.ApplicationID) string {
	sum := sha256.Sum256([]byte(id.Listener + "\x00" + id.User + "\x00" + id.ClientID))
	return hex.EncodeToString(sum[:8])
}

// summarize fills the fields that follow from the others. Without detail, it drops filters and legs.
func summarize(a client.Application, detail bool) client.Application {
	a.ID, a.FilterCount, a.LegCount = hashID(identify(&a)), max(a.FilterCount, len(a.Filters)), len(a.Legs)
	for _, leg := range a.Legs {
		if leg.Problem != "" {
			a.MissingLegs, a.Problem = a.MissingLegs+1, cmp.Or(a.Problem, leg.Name+": "+leg.Problem)
		}
	}
	if !detail {
		a.Filters, a.Legs = nil, nil
	}
	return a
}

// answerList returns a list that is partial if the rest does not fit into an answer.
func (o *Overview) answerList(_ context.Context, id []byte) (out client.ApplicationList, _ error) {
	for _, a := range o.ListLocal() {
		a = summarize(a, len(id) > 0)
		if a.ID == string(id) {
			a.Filters = selectShown(o.listFilters(&a))
		}
		if a.State = stateConnected; len(id) == 0 || a.ID == string(id) {
			out.Items = append(out.Items, a)
		}
	}
	for {
		b, err := json.Marshal(out)
		if err != nil || len(b) <= peer.MaxCallReply {
			return out, err
		}
		if first := &out.Items[0]; len(first.Filters) > 0 {
			first.Filters = first.Filters[:len(first.Filters)/2]
		} else {
			out.Items, out.Partial = out.Items[:len(out.Items)/2], true
		}
	}
}

func (o *Overview) answerDisconnect(_ context.Context, hash []byte) (rpc.None, error) {
	for _, a := range o.ListLocal() {
		if id := identify(&a); hashID(id) == string(hash) {
			o.DisconnectLocal(id)
		}
	}
	for _, f := range o.listLocalFailures() {
		if o.ForgetFailures != nil && hashID(f.Application) == string(hash) {
			o.ForgetFailures(f.Application)
		}
	}
	return rpc.None{}, nil
}

// DisconnectApplication implements api.Applications.
func (o *Overview) DisconnectApplication(ctx context.Context, id fsm.ApplicationID) {
	o.DisconnectEverywhere(ctx, id)
}

// DisconnectEverywhere tells all gateways to disconnect an application. It returns those that did not confirm this and
// may have its connection: the running ones.
func (o *Overview) DisconnectEverywhere(ctx context.Context, id fsm.ApplicationID) (unconfirmed []string) {
	for _, reply := range disconnectCall.Broadcast(ctx, o.Peer, []byte(hashID(id))) {
		if reply.Err != nil && fsm.CodeOf(reply.Err) != fsm.CodeUnsupported && o.isAlive(reply.Gateway) {
			unconfirmed = append(unconfirmed, string(reply.Gateway))
		}
	}
	return unconfirmed
}

// ListApplications implements api.Applications. An application that has left stays in the list while a gateway remembers
// a failure of it.
func (o *Overview) ListApplications(ctx context.Context, id string) client.ApplicationList {
	var failures map[fsm.ApplicationID][]client.ApplicationFailure
	var missing []string
	var asking sync.WaitGroup
	asking.Go(func() { failures, missing = o.gatherFailures(ctx, id) })
	found, coverage := o.gatherSessions(ctx, id)
	asking.Wait()
	for key, list := range failures {
		a, known := found[key]
		if !known {
			a = client.Application{Listener: key.Listener, User: key.User, ClientID: key.ClientID, State: stateAway}
			if a.ID = hashID(key); o.missesRunningGateway(coverage) {
				a.State = stateUnknown
			}
		}
		a.Failures = list
		found[key] = a
	}
	for _, gateway := range missing {
		if !slices.Contains(coverage.Missing, gateway) {
			coverage.Missing, coverage.Partial = append(coverage.Missing, gateway), true
		}
	}
	return sortApplications(found, coverage)
}

// ListSessions lists the applications that are connected or have a persistent session, without their failures.
func (o *Overview) ListSessions(ctx context.Context) client.ApplicationList {
	return sortApplications(o.gatherSessions(ctx, ""))
}

// gatherSessions joins the connected applications with the records of the others.
func (o *Overview) gatherSessions(
	ctx context.Context, id string,
) (map[fsm.ApplicationID]client.Application, client.Coverage) {
	found, coverage := o.gatherConnected(ctx, id)
	topo, now := o.Tables.Topology(), time.Now().UnixMilli()
	for _, record := range topo.Applications {
		if _, connected := found[record.ID]; connected || record.Expired(now) || id != "" && id != hashID(record.ID) {
			continue
		}
		a := summarize(describeRecord(topo, record), id != "")
		if id != "" {
			a.Filters = selectShown(listStoredFilters(record))
		}
		if record.Left == 0 && slices.Contains(coverage.Missing, string(record.Gateway)) {
			a.State = stateUnknown
		}
		found[record.ID] = a
	}
	return found, coverage
}

func sortApplications(found map[fsm.ApplicationID]client.Application, coverage client.Coverage) client.ApplicationList {
	out := client.ApplicationList{Items: []client.Application{}, Coverage: coverage}
	for _, id := range slices.SortedFunc(maps.Keys(found), fsm.ApplicationID.Compare) {
		out.Items = append(out.Items, found[id])
	}
	return out
}

// gatherConnected asks all gateways. During a takeover, the newer connection counts.
func (o *Overview) gatherConnected(
	ctx context.Context, id string,
) (found map[fsm.ApplicationID]client.Application, coverage client.Coverage) {
	found = map[fsm.ApplicationID]client.Application{}
	replies := listCall.Broadcast(ctx, o.Peer, []byte(id))
	for _, reply := range replies {
		if fsm.CodeOf(reply.Err) == fsm.CodeUnsupported { // an older release has no applications
			continue
		}
		if reply.Err != nil || reply.Reply.Partial {
			coverage.Missing = append(coverage.Missing, string(reply.Gateway))
		}
		for _, a := range reply.Reply.Items {
			other, twice := found[identify(&a)]
			if a.Connection != nil && (!twice || a.Connection.Since.After(other.Connection.Since)) {
				found[identify(&a)] = a
			}
		}
	}
	coverage.Partial = len(replies) == 0 || len(coverage.Missing) > 0
	return found, coverage
}

// describeRecord describes an application that is not connected. It only counts the filters.
func describeRecord(topo *fsm.Topology, record *fsm.Application) client.Application {
	id := record.ID
	a := client.Application{Listener: id.Listener, User: id.User, ClientID: id.ClientID, Persistent: true}
	if a.State = stateAway; record.Left != 0 {
		a.Left = new(time.UnixMilli(record.Left).UTC())
		if record.ExpirySeconds != fsm.NeverExpires {
			a.Expires = new(a.Left.Add(time.Duration(record.ExpirySeconds) * time.Second))
		}
	}
	a.FilterCount = len(record.Filters)
	for _, name := range record.Clusters {
		a.Clusters = append(a.Clusters, string(name))
	}
	for _, leg := range topo.LegsOf(record.Clusters) {
		state := record.Leg(leg)
		if state != nil {
			if name, known := topo.NameSessionNode(leg, state.At); known {
				a.Nodes = append(a.Nodes, name)
			}
		}
		out := client.ApplicationLeg{Name: topo.LegName(leg), Subscribed: state != nil && state.Subscribed}
		if !out.Subscribed && len(record.Filters) > 0 {
			out.Problem = "not subscribed until the application connects"
		}
		a.Legs = append(a.Legs, out)
	}
	return a
}
