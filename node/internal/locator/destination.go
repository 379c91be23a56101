package locator

import (
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// Policy names what differs between the kinds of messages.
type Policy struct {
	// GuessHome sends a message to the device's home if its place is unknown. Otherwise Choose returns an error.
	GuessHome bool
	// EveryClient serves each client identifier under a key. Otherwise the one at home counts, or else the newest.
	EveryClient bool
	// NeedsNode chooses a node even if the nodes of the cluster share their messages.
	NeedsNode bool
}

var (
	// ForCommand is the policy for commands of the admin API. Their result says what is known, so they never wait.
	ForCommand = Policy{GuessHome: true, NeedsNode: true}
	// ForApplication is the policy for messages of applications. Their PUBACK is a promise, so they never guess.
	ForApplication = Policy{EveryClient: true}
)

// Home is where the tables expect a device. The cluster may be nil, and the node 0.
type Home struct {
	Cluster *fsm.Cluster
	Node    fsm.NodeID
}

// FindHome returns the cluster of a record, and its pin or binding if it has one.
func FindHome(topo *fsm.Topology, record *fsm.Device) Home {
	cluster := topo.ClusterByID(record.Cluster)
	if cluster == nil {
		return Home{}
	}
	node, pinned := cluster.Node(record.Pin)
	if !pinned && !cluster.Spec.NotSticky {
		node, _ = cluster.Node(record.Binding)
	}
	return Home{cluster, node.ID}
}

// Facts are what is known about one device.
type Facts struct {
	Key      fsm.DeviceKey
	Home     Home
	Recorded bool // false: Home is only where the policy for unknown devices would put it
	Found    Whereabouts
	// Hidden says that a silent gateway may have another client identifier of this key, besides those in Found.
	Hidden  bool
	Carried fsm.Place // of a session that Turnout carries, from ledger.Fence; may be zero
	// Explain says where the device would connect now. Choose calls it only if the home does not decide.
	Explain func(route.ExplainRequest) route.Explanation
}

// Destination is where a message goes.
type Destination struct {
	Places   []fsm.Place // exactly one, unless Policy.EveryClient is set
	Presence Presence    // of the device at these places
	ClientID string      // of the connection, if the key has only one
}

// Choose is the one function that decides where a message for a device goes. In this order, it goes
//  1. to a carried session that is not where the device is, because the device will fetch it from there;
//  2. to the device's connections;
//  3. to its home;
//  4. to the node that it would connect to now.
//
// The errors are fsm.ErrUnknownDevice and fsm.ErrPlaceUncertain.
func Choose(topo *fsm.Topology, f *Facts, p Policy) (d Destination, err error) {
	if p.EveryClient && f.Hidden {
		return d, fsm.ErrPlaceUncertain
	}
	if d = p.followConnections(topo, f); len(d.Places) == 0 {
		d.Places, err = p.findAbsent(topo, f, d.Presence)
	}
	if d.Presence == Here && f.Home.Cluster != nil && topo.IsSwitchedLocally(f.Home.Cluster.ID) {
		// Without a quorum, the tables cannot learn that the session has left the lost cluster. Its connection knows.
		if !slices.ContainsFunc(f.Found.At, func(at Location) bool { return at.Arriving }) {
			return d, err
		} else if !p.GuessHome {
			return Destination{}, fsm.ErrPlaceUncertain
		}
	}
	cluster, node := topo.ResolvePlace(f.Carried)
	shared := func(at fsm.Place) bool { return topo.SharesSessions(f.Carried, at) }
	if cluster == nil || slices.ContainsFunc(d.Places, shared) {
		return d, err
	}
	if d.Places = []fsm.Place{{Cluster: cluster.ID, Node: node.ID}}; d.Presence == Here {
		d.Presence = Unknown
	}
	return d, nil // the tables know this place even if a gateway is silent
}

// followConnections returns the places of the newest sessions. It skips a place that has just left the tables.
func (p Policy) followConnections(topo *fsm.Topology, f *Facts) (d Destination) {
	sessions := f.Found.At
	if len(sessions) == 0 {
		return Destination{Presence: f.Found.Presence()}
	}
	sharedKey := slices.ContainsFunc(sessions, func(s Location) bool { return s.ClientID != sessions[0].ClientID })
	if !p.EveryClient {
		i := max(0, slices.IndexFunc(sessions, func(s Location) bool { return sharedKey && s.Node == f.Home.Node }))
		sessions = sessions[i : i+1]
	}
	seen := map[string]bool{}
	for _, s := range sessions {
		if c := topo.ClusterByID(s.Cluster); c != nil && !seen[s.ClientID] {
			if _, ok := c.Node(s.Node); ok || !p.NeedsNode {
				d.Places, d.Presence = append(d.Places, fsm.Place{Cluster: s.Cluster, Node: s.Node}), Here
			}
		}
		seen[s.ClientID] = s.ClientID != ""
	}
	if d.Presence == Here && !sharedKey {
		d.ClientID = sessions[0].ClientID
	}
	return d
}

// findAbsent returns the place at which a device without a known connection will look for its messages.
func (p Policy) findAbsent(topo *fsm.Topology, f *Facts, presence Presence) ([]fsm.Place, error) {
	c := f.Home.Cluster
	switch {
	case presence == Unknown && !p.GuessHome:
		return nil, fsm.ErrPlaceUncertain
	case c == nil:
		return nil, fsm.ErrUnknownDevice
	}
	home := []fsm.Place{{Cluster: c.ID, Node: f.Home.Node}}
	if !c.OnStandby && (f.Home.Node != 0 || !p.NeedsNode && c.Spec.NodesShare()) {
		return home, nil
	}
	e := f.Explain(route.ExplainRequest{Key: f.Key})
	next := topo.Cluster(e.Cluster)
	switch {
	case next != nil && len(e.Candidates) > 0 && (f.Recorded || next.ID == c.ID || next.Name == c.Spec.Standby):
		return []fsm.Place{{Cluster: next.ID, Node: e.Candidates[0].ID}}, nil
	case p.GuessHome:
		return home, nil
	case e.Refused == route.Blocked || e.Refused == route.RuleRefuses:
		return nil, fsm.ErrUnknownDevice
	}
	return nil, fsm.ErrPlaceUncertain
}
