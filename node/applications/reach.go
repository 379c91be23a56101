package applications

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

var (
	audiencesCall = rpc.Method[rpc.None, []audience]{Name: "applications-audiences", Codec: reachCodec}
	displacedCall = rpc.Method[rpc.None, []displacement]{Name: "applications-displaced", Codec: reachCodec}
	reachCodec    = rpc.NewCBOR(fsm.MaxClusters * fsm.MaxClusters)
)

// audience says which devices an application wants to hear.
type audience struct {
	ClientID string            `cbor:"1,keyasint"`
	Clusters []fsm.ClusterName `cbor:"2,keyasint,omitempty"`
	// Filters and Shared have the hashes of its plain filters and of its $share filters.
	Filters []uint64 `cbor:"3,keyasint,omitempty"`
	Shared  []uint64 `cbor:"4,keyasint,omitempty"`
}

// displacement counts the connected devices that a move, a rule or a standby took from one cluster to another.
type displacement struct {
	From    fsm.ClusterID `cbor:"1,keyasint"`
	To      fsm.ClusterID `cbor:"2,keyasint"`
	Devices int           `cbor:"3,keyasint"`
}

// newAudience leaves out the filters that do not hear a whole fleet: those without a wildcard, and those that a device
// topic reads as the topics of one device. Most moves do not concern them.
func newAudience(templates []fsm.TopicTemplate, clientID string, clusters []fsm.ClusterName, filters []string) audience {
	a := audience{ClientID: fmt.Sprintf("%.64s", clientID), Clusters: clusters}
	listsAll := slices.Contains(clusters, fsm.AllClusters)
	for _, filter := range filters {
		switch rest, shared := packet.CutShare(filter); {
		case listsAll && !shared: // it misses no device, and stands in only for members of its groups
		case !hasWildcard(rest) || namesOneDevice(templates, rest):
		case shared:
			a.Shared = append(a.Shared, xxhash.Sum64String(filter))
		default:
			a.Filters = append(a.Filters, xxhash.Sum64String(filter))
		}
	}
	a.Filters, a.Shared = foldHashes(a.Filters), foldHashes(a.Shared)
	return a
}

// foldHashes replaces a long list with one hash, so that hubs fit into the answer of their gateway. Only an application
// with the same filters then stands in.
func foldHashes(hashes []uint64) []uint64 {
	const maxHashes = 1024
	if len(hashes) <= maxHashes {
		return hashes
	}
	var sum uint64
	for _, hash := range hashes {
		sum += hash
	}
	return []uint64{sum}
}

func hasWildcard(filter string) bool { return strings.ContainsAny(filter, "+#") }

func namesOneDevice(templates []fsm.TopicTemplate, filter string) bool {
	for _, template := range templates {
		for key := range template.Keys(filter) {
			return !hasWildcard(string(key))
		}
	}
	return false
}

// lists reports whether the application lists a cluster. The name of a removed cluster is not known any more, so any
// name without a cluster may be the one.
func (a *audience) lists(topo *fsm.Topology, id fsm.ClusterID) bool {
	if c := topo.ClusterByID(id); c != nil {
		return c.Name.In(a.Clusters)
	}
	return slices.ContainsFunc(a.Clusters, func(name fsm.ClusterName) bool { return topo.Cluster(name) == nil })
}

// listDeaf returns the applications that heard the displaced devices before, and for which nobody hears them now.
// Another member of its $share group stands in for an application. So does an application with the same filter that
// lists only the new cluster, as with one instance for each cluster. One that lists both has a purpose of its own.
func listDeaf(topo *fsm.Topology, audiences []audience, d displacement) (clientIDs []string) {
	heard := map[uint64]bool{}
	for _, a := range audiences {
		if !a.lists(topo, d.To) {
			continue
		}
		for _, filter := range a.Shared {
			heard[filter] = true
		}
		if !a.lists(topo, d.From) {
			for _, filter := range a.Filters {
				heard[filter] = true
			}
		}
	}
	unheard := func(filter uint64) bool { return !heard[filter] }
	for _, a := range audiences {
		if a.lists(topo, d.From) && !a.lists(topo, d.To) &&
			(slices.ContainsFunc(a.Filters, unheard) || slices.ContainsFunc(a.Shared, unheard)) {
			clientIDs = append(clientIDs, a.ClientID)
		}
	}
	return clientIDs
}

// answerAudiences describes the connected applications that have no record.
func (o *Overview) answerAudiences(context.Context, rpc.None) (list []audience, _ error) {
	templates := o.Tables.Topology().DeviceTopics()
	for _, a := range o.ListLocal() {
		if a.Persistent {
			continue
		}
		var clusters []fsm.ClusterName
		for _, name := range a.Clusters {
			clusters = append(clusters, fsm.ClusterName(name))
		}
		list = append(list, newAudience(templates, a.ClientID, clusters, o.listFilters(&a)))
	}
	return list, nil
}

// displacedDevices is the result of this gateway's last scan.
type displacedDevices struct {
	mu   sync.Mutex // held while scanning
	rest scanPause
	list []displacement
}

// answerDisplaced looks only at the records of this gateway's connected devices.
func (o *Overview) answerDisplaced(context.Context, rpc.None) ([]displacement, error) {
	last := &o.displaced
	last.mu.Lock()
	defer last.mu.Unlock()
	last.rest.runIfDue(func() {
		counts := map[displacement]int{}
		for d := range o.Devices.ScanConnected {
			if from := o.findOrigin(d); from != 0 && from != d.Place.Cluster {
				counts[displacement{From: from, To: d.Place.Cluster}]++
			}
		}
		last.list = listDisplacements(counts)
	})
	return last.list, nil
}

// findOrigin returns the cluster from which a standby, a move or a rule took a device, or 0. A rule leaves no mark in
// the record, so only a carried session shows where the device was.
func (o *Overview) findOrigin(d ConnectedDevice) fsm.ClusterID {
	if d.StandbyOf != 0 {
		return d.StandbyOf
	}
	record, _ := o.Tables.Device(d.Key)
	if record.Cluster != d.Place.Cluster || record.Moved.Stage.Returning() {
		return 0
	}
	topo := o.Tables.Topology()
	if record.Moved.By != 0 || record.Origin != fsm.OriginPlaced || topo.RuleOf(record.Tenant) == nil {
		return record.Moved.Cluster
	}
	home := topo.ClusterByID(record.Cluster)
	for _, left := range slices.Backward(o.Tables.StoredSession(d.Key, fsm.Tenant{}).Left) {
		if c := topo.ClusterByID(left.Cluster); c != nil && home != nil && c != home && c.Name != home.Spec.Standby {
			return c.ID
		}
	}
	return 0
}

func listDisplacements(counts map[displacement]int) (list []displacement) {
	for d, n := range counts {
		list = append(list, displacement{d.From, d.To, n})
	}
	return list
}

// WatchReach keeps the alarm for devices that are out of an application's reach, until ctx ends. It is a duty of the
// leader.
func (o *Overview) WatchReach(ctx context.Context) {
	defer o.Peer.SetAlarm(peer.AlarmApplicationReach, "") // the next leader has it
	checks, previous := 0, ""
	repeatCheck(ctx, func() {
		if checks++; checks%settleChecks != 0 {
			return
		}
		text, complete := o.describeUnreached(ctx)
		if !complete {
			return
		}
		if text == "" || previous != "" { // an application that stands in may just be reconnecting
			o.Peer.SetAlarm(peer.AlarmApplicationReach, text)
		}
		previous = text
	})
}

// describeUnreached returns the text of the alarm. It asks no more than it has to: most fleets have no move, rule or
// standby, or only applications that list all clusters.
func (o *Overview) describeUnreached(ctx context.Context) (text string, complete bool) {
	topo := o.Tables.Topology()
	hasStandby := func(c *fsm.Cluster) bool { return c.Spec.Standby != "" }
	if len(o.Tables.Moves())+len(topo.Rules.List()) == 0 && !slices.ContainsFunc(topo.Clusters, hasStandby) {
		return "", true
	}
	audiences, complete := gatherLists(ctx, o, audiencesCall)
	templates := topo.DeviceTopics()
	for _, record := range topo.Applications {
		audiences = append(audiences, newAudience(templates, record.ID.ClientID, record.Clusters, listStoredFilters(record)))
	}
	missesCluster := func(a audience) bool {
		return len(a.Filters)+len(a.Shared) > 0 &&
			slices.ContainsFunc(topo.Clusters, func(c *fsm.Cluster) bool { return !c.Name.In(a.Clusters) })
	}
	if !complete || !slices.ContainsFunc(audiences, missesCluster) {
		return "", complete
	}
	displaced, complete := gatherLists(ctx, o, displacedCall)
	counts := map[displacement]int{}
	for _, d := range displaced {
		counts[displacement{From: d.From, To: d.To}] += d.Devices
	}
	var texts []string
	for _, d := range listDisplacements(counts) {
		if topo.ClusterByID(d.To) == nil {
			continue // the alarm for removed nodes has these
		}
		for _, id := range listDeaf(topo, audiences, d) {
			texts = append(texts, fmt.Sprintf("application %q does not list cluster %s, where %s connected that came from %s",
				id, topo.LegName(fsm.Leg{Cluster: d.To}), countDevices(d.Devices), topo.LegName(fsm.Leg{Cluster: d.From})))
		}
	}
	return joinFirst(texts), complete || len(texts) > 0
}

// gatherLists joins the answers of all gateways. They are complete unless a running gateway that knows the call fails.
func gatherLists[T any](ctx context.Context, o *Overview, call rpc.Method[rpc.None, []T]) (all []T, complete bool) {
	complete = true
	for _, answer := range call.Broadcast(ctx, o.Peer, rpc.None{}) {
		if answer.Err != nil && fsm.CodeOf(answer.Err) != fsm.CodeUnsupported && o.isAlive(answer.Gateway) {
			complete = false
		}
		all = append(all, answer.Reply...)
	}
	return all, complete
}
