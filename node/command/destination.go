package command

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/node/upstream"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

const (
	// upgradeWait is how long a command waits for a gateway that loads its tables. It is shorter than pendingLimit.
	upgradeWait = 8 * time.Second
	searchPause = 100 * time.Millisecond
)

// findDevice repeats an incomplete search during an upgrade. The silent gateway still has its devices, and one that is
// away from home would miss a command that goes to its recorded node.
func (s *Service) findDevice(ctx context.Context, key fsm.DeviceKey) fleet.Whereabouts {
	for began := time.Now(); ; time.Sleep(searchPause) {
		found := <-s.searches.Submit(key, 1)
		if found.Complete || len(found.At) > 0 || !s.o.Upgrading() || ctx.Err() != nil || time.Since(began) > upgradeWait {
			return found
		}
	}
}

// findDestination decides where a command goes: to the device's connection, or else to its home. It reads the tables
// anew, because the command may have waited since the API checked it.
func (s *Service) findDestination(ctx context.Context, to api.Target) upstream.Target {
	found := s.findDevice(ctx, to.Key)
	topo := s.o.Tables.Topology()
	record, _ := s.o.Tables.Device(to.Key)
	t := upstream.Target{Key: to.Key}
	if identity, err := route.ParseIdentity(topo.Settings.Identity); err == nil {
		if parts, fits := identity.Parts(to.Key); fits {
			t.Parts = upstream.Parts{ClientID: parts.ClientID, Username: parts.Username}
			t.KeySlashes = fsm.IdentitySlashes(topo.Settings.Identity)
		}
	}
	t.Cluster, t.Node = findHome(topo, &record, to.Cluster)
	switch {
	case len(found.At) > 0:
		followConnection(topo, &t, found.At)
	case found.Complete:
		t.Presence = upstream.Absent
	}
	if t.Presence != upstream.Connected && (t.Node.ID == 0 || t.Cluster.OnStandby) {
		s.followRoute(topo, &t)
	}
	t.Unconfirmed = record.Cluster == 0 && t.Presence != upstream.Connected
	return t
}

// findHome returns the cluster of a record, and its pin or binding if it has one.
func findHome(topo *fsm.Topology, record *fsm.Device, byPolicy *fsm.Cluster) (*fsm.Cluster, fsm.Node) {
	cluster := topo.ClusterByID(record.Cluster)
	if cluster == nil {
		return byPolicy, fsm.Node{}
	}
	node, pinned := cluster.Node(record.Pin)
	if !pinned && !cluster.Spec.NotSticky {
		node, _ = cluster.Node(record.Binding)
	}
	return cluster, node
}

// followConnection changes the target from the device's home to where it is connected. Several devices may share a
// key. Then the one at home counts, if there is one, and else the newest session.
func followConnection(topo *fsm.Topology, t *upstream.Target, sessions []fleet.Location) {
	at := sessions[0]
	shared := slices.ContainsFunc(sessions, func(s fleet.Location) bool { return s.ClientID != at.ClientID })
	if i := slices.IndexFunc(sessions, func(s fleet.Location) bool { return s.Node == t.Node.ID }); shared && i >= 0 {
		at = sessions[i]
	}
	cluster := topo.ClusterByID(at.Cluster)
	if cluster == nil {
		return // it was removed meanwhile
	}
	if node, ok := cluster.Node(at.Node); ok {
		t.Cluster, t.Node, t.Presence = cluster, node, upstream.Connected
		if !shared && t.Parts.ClientID == "" {
			t.Parts.ClientID = at.ClientID
		}
	}
}

// followSession changes the target to the place of a carried session, if that is elsewhere. The message waits there
// until the device fetches it. at may be zero.
func followSession(topo *fsm.Topology, t *upstream.Target, at fsm.Place) {
	cluster, node := topo.ResolvePlace(at)
	if cluster != nil && !topo.SharesSessions(at, fsm.Place{Cluster: t.Cluster.ID, Node: t.Node.ID}) {
		t.Cluster, t.Node = cluster, node
		if t.Presence == upstream.Connected {
			t.Presence = upstream.PresenceUnknown
		}
	}
}

// followRoute changes the target to the node that the device would connect to first, at home or on the standby.
func (s *Service) followRoute(topo *fsm.Topology, t *upstream.Target) {
	e, cluster := s.o.Explain(route.ExplainRequest{Key: t.Key}), t.Cluster
	if cluster.OnStandby {
		cluster = topo.Cluster(cluster.Spec.Standby)
	}
	if cluster == nil || len(e.Candidates) == 0 {
		return
	}
	if node, ok := cluster.Node(e.Candidates[0].ID); ok {
		t.Cluster, t.Node = cluster, node
	}
}
