package node

import (
	"context"
	"maps"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/applications"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/locate"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// buildApplications makes the listeners of applications, the router for their messages, and the overview for operators.
func (n *Node) buildApplications(o Options, mux rpc.Mux) (err error) {
	strays := locate.NewStrays(n.tables)
	mux[locate.CallName] = strays.Answer
	n.router = locate.NewRouter(locate.Options{
		Tables: n.tables, Strays: strays, Network: runningGateways{n.peer, n.locator}, Explain: n.gateway.Explain,
		LocateAt: locate.NewBatcher(n.locator.FindAt).LocateAt, Fence: n.fence, PredictHomes: n.gateway.PredictHomes,
	})
	if n.listeners, err = n.newApplicationServer(o); err != nil {
		return err
	}
	n.listeners.ReportRefusedConnects(n.noteRefusedApplication)
	n.fence.WatchGroups(n.listeners.KeepsMessagesFor)
	n.applications = applications.Overview{
		Tables: n.tables, Peer: n.peer, ListLocal: n.listApplications, DisconnectLocal: n.listeners.Disconnect,
		ListReordered: n.listeners.ListReordered, TakeUnsubscribed: n.listeners.TakeUnsubscribed,
		ListFilters: n.listeners.ListFilters, ListFailures: n.listFailures, ForgetFailures: n.listeners.ForgetFailures,
		DialChannel: n.commander.DialChannel, IsConnectedAt: n.isConnectedAt, ListEarlyValues: n.listEarlyValues,
		Devices: connectedDevices{n.gateway}, ListOccupied: n.fleet.ListOccupied,
	}
	maps.Copy(mux, n.applications.Calls())
	maps.Copy(mux, fleet.ServeClaims(n.listeners.AnswerClaim))
	return n.buildSharing(o, mux)
}

// isConnectedAt asks the management API of a cluster, if it has one that can tell.
func (n *Node) isConnectedAt(ctx context.Context, c *fsm.Cluster, clientID string) bool {
	broker := n.commander.SessionDeleter(c)
	if broker == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	found, _ := broker.Client(ctx, clientID)
	return found != nil && found.Connected
}

// connectedDevices shows the sessions of the gateway to the alarms for unheard devices.
type connectedDevices struct{ gateway *proxy.Gateway }

func (d connectedDevices) CountByPlace() map[fsm.Place]int {
	counts := map[fsm.Place]int{}
	for place, n := range d.gateway.SessionCounts() {
		counts[fsm.Place(place)] = n
	}
	return counts
}

func (d connectedDevices) ScanConnected(yield func(applications.ConnectedDevice) bool) {
	for s := range d.gateway.SessionTable().Scan(0, false) {
		if !yield(applications.ConnectedDevice{Key: s.Key, Place: fsm.Place(s.Place), StandbyOf: s.StandbyOf()}) {
			return
		}
	}
}

// runningGateways gives the router the locator's view of which gateways run.
type runningGateways struct {
	locate.Network
	locator *locator.Locator
}

func (g runningGateways) Alive(id fsm.GatewayID) bool { return g.locator.IsRunning(id) }

// listApplications describes the applications of this gateway for the admin API.
func (n *Node) listApplications() (list []client.Application) {
	topo := n.tables.Topology()
	for _, s := range n.listeners.Summaries() {
		a := client.Application{
			Listener: s.Key.Listener, User: s.Key.User, ClientID: s.Key.ClientID, Persistent: s.Persistent,
			FilterCount: s.FilterCount,
			Connection: &client.ApplicationConnection{
				Gateway: n.config.Name, Remote: s.Remote, Protocol: s.Protocol, Since: s.Since.UTC(),
				Received: s.Received, Published: s.Published, Refused: s.Refused, LastRefusal: s.LastRefusal,
			},
		}
		for _, name := range s.Clusters {
			a.Clusters = append(a.Clusters, string(name))
		}
		for _, l := range s.Legs {
			if l.Behind {
				a.Behind = append(a.Behind, l.Name)
			}
			if l.Unacknowledged {
				a.Unacknowledged = append(a.Unacknowledged, l.Name)
			}
			if l.Problem != "" {
				a.Missing = append(a.Missing, l.Name)
			}
			if name, known := topo.NameSessionNode(l.Leg, l.At); known {
				a.Nodes = append(a.Nodes, name)
			}
			a.Legs = append(a.Legs, client.ApplicationLeg{
				Name: l.Name, Connected: l.Connected, Subscribed: l.Subscribed,
				Problem: l.Problem, Warning: l.Warning,
			})
		}
		list = append(list, a)
	}
	return list
}

func (n *Node) listFailures() (list []applications.Failure) {
	for _, f := range n.listeners.ListFailures() {
		list = append(list, applications.Failure{
			Application: f.Key, Reason: f.Reason, Dropped: f.Dropped, Count: f.Count, LastMillis: f.Last.UnixMilli(),
			Detail: f.Detail, Remedy: f.Remedy, Flagged: f.Flagged,
		})
	}
	return list
}

func (n *Node) listEarlyValues() (list []applications.EarlyValue) {
	for _, v := range n.listeners.ListEarlyValues() {
		list = append(list, applications.EarlyValue(v))
	}
	return list
}

// noteRefusedApplication shows a refused application where refused devices are: in the connection log and the events.
func (n *Node) noteRefusedApplication(e connlog.Entry) {
	if log := n.gateway.Connections(); log != nil {
		n.fleet.Events().NoteConnections([]connlog.Entry{e}, 0)
		log.Add(e)
	}
}

func (n *Node) startApplicationDuties(ctx context.Context) {
	n.wg.Go(func() { n.runRouter(ctx) })
	n.wg.Go(func() { n.applications.WatchConnections(ctx) })
	n.wg.Go(func() { n.peer.RunWhileLeader(ctx, n.applications.Lead) })
	n.wg.Go(func() { n.peer.RunWhileLeader(ctx, n.applications.WatchReach) })
	n.wg.Go(func() {
		if n.awaitParts(ctx) == nil {
			n.applications.WatchRemovedNodes(ctx)
		}
	})
	n.wg.Go(func() {
		if n.awaitParts(ctx) == nil {
			n.sharing.Run(ctx)
		}
	})
}

func (n *Node) runRouter(ctx context.Context) {
	defer n.router.Close()
	if n.awaitParts(ctx) == nil { // a filter must cover all sessions of the gateway
		n.router.Strays.Run(ctx, n.gateway.SessionTable())
	}
}
