package api

import (
	"cmp"
	"context"
	"net/http"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// ClusterPath is the part of a path that names a broker cluster. Like the other Params and Path types it is exported for huma, which reads embedded fields of
// exported types only.
type ClusterPath struct {
	Cluster string `path:"cluster" doc:"Name of a broker cluster"`
}

func (a *API) registerClusters() {
	register(a, RoleRead, read("list-clusters", "/v1/clusters", "List the broker clusters"), a.listClusters)
	register(a, RoleRead, read("get-cluster", "/v1/clusters/{cluster}", "Get a broker cluster"), a.getCluster)
	put := op("put-cluster", http.MethodPut, "/v1/clusters/{cluster}", "Add a broker cluster or replace its settings; fields that are missing in the body get their default, except the ring and fields that the client cannot know")
	put.Description = "To change a cluster, start from its stored settings and send its version in If-Match. This request " +
		"does not test the brokers: send the same body to POST /v1/clusters/{cluster}/check first. With many " +
		"more than 20 nodes, the default ring gives a few of them too small a share; ring algorithm 2 avoids " +
		"that."
	register(a, RoleAdmin, put, a.putCluster)
	register(a, RoleAdmin, op("delete-cluster", http.MethodDelete, "/v1/clusters/{cluster}", "Remove a broker cluster; refused while a device or the policy uses it"), a.deleteCluster)
}

func (a *API) listClusters(context.Context, *struct{}) (*answer[client.ClusterList], error) {
	index, topo := a.tables.Index(), a.tables.Topology()
	out := client.ClusterList{Items: make([]client.Cluster, len(topo.Clusters))}
	for i, c := range topo.Clusters {
		out.Items[i] = a.clusterJSON(c)
	}
	return list(index, out), nil
}

func (a *API) getCluster(_ context.Context, in *ClusterPath) (*answer[client.Cluster], error) {
	index := a.tables.Index()
	c, p := a.cluster(in.Cluster)
	if p != nil {
		return nil, p
	}
	return record(index, c.Version, a.clusterJSON(c)), nil
}

type putClusterInput struct {
	ClusterPath
	CreateParams
	ChangeParams
	RevisionParams
	Body client.ClusterSpec
}

func (a *API) putCluster(ctx context.Context, in *putClusterInput) (*answer[client.WriteResult], error) {
	want, p := in.CreateParams.version()
	if p != nil {
		return nil, p
	}
	name, revision := fsm.ClusterName(in.Cluster), knownRevision[client.ClusterSpec](ctx, in.RevisionParams)
	in.Body.Driver, _ = a.chooseDriver(ctx, name, in.Body, revision)
	before := a.tables.Topology().Cluster(name)
	warning := warnOfCertificate(before, in.Body.TLS)
	out, err := a.writeMerged(ctx, mergedWrite{
		version: func(topo *fsm.Topology) uint64 { return clusterVersion(topo, name) },
		command: func(topo *fsm.Topology, ifVersion *uint64) fsm.Command {
			return &fsm.PutCluster{Name: name, Spec: mergeSpec(topo, name, in.Body, revision), IfVersion: ifVersion}
		},
	}, in.ChangeParams, want)
	if err != nil {
		return nil, err
	}
	if !in.DryRun && changesNodes(before, a.tables.Topology().Cluster(name)) {
		a.awaitNodes(ctx, name)
		wait, _ := in.timeout() // the write has checked it
		if nodes := a.tables.Topology().Index; wait > 0 && nodes > out.Body.Index && len(out.Body.Lagging) == 0 {
			out.Body.Lagging = a.lagging(ctx, nodes, wait)
		}
	}
	out.Body.Warning = warning
	return out, nil
}

// clusterVersion returns 0 for a cluster that does not exist.
func clusterVersion(topo *fsm.Topology, name fsm.ClusterName) uint64 {
	if c := topo.Cluster(name); c != nil {
		return c.Version
	}
	return 0
}

type deleteClusterInput struct {
	ClusterPath
	MatchParams
	ChangeParams
}

func (a *API) deleteCluster(ctx context.Context, in *deleteClusterInput) (*answer[client.WriteResult], error) {
	want, p := in.MatchParams.version()
	if p != nil {
		return nil, p
	}
	name := fsm.ClusterName(in.Cluster)
	before := clusterVersion(a.tables.Topology(), name)
	return a.change(ctx, a.newRemoval(name, want, in.Force), in.ChangeParams, before, want != nil)
}

// newRemoval leaves force out where gateways would not understand it. No sessions are carried there.
func (a *API) newRemoval(name fsm.ClusterName, want *uint64, force bool) *fsm.RemoveCluster {
	return &fsm.RemoveCluster{
		Name: name, IfVersion: want, Force: force && a.tables.Topology().Features.Allowed() >= fsm.FeaturesFourth,
	}
}

// cluster finds a cluster that a path names.
func (a *API) cluster(name string) (*fsm.Cluster, *problem) {
	if c := a.tables.Topology().Cluster(fsm.ClusterName(name)); c != nil {
		return c, nil
	}
	return nil, refusal(fsm.NewError(fsm.CodeNotFound, "name", "no such cluster"), false)
}

func (a *API) clusterJSON(c *fsm.Cluster) client.Cluster {
	return client.Cluster{
		NodesShare: c.Spec.NodesShare(),
		Name:       string(c.Name), Spec: specJSON(&c.Spec), Nodes: len(c.Nodes), Devices: a.tables.DevicesIn(c.ID),
		Version: c.Version, NodesVersion: c.NodesVersion, Trouble: c.Trouble, OnStandby: c.OnStandby,
	}
}

// mergeSpec returns the spec that a cluster has after a PUT by a client of this revision.
func mergeSpec(topo *fsm.Topology, name fsm.ClusterName, sent client.ClusterSpec, revision int) fsm.ClusterSpec {
	var storedRing fsm.RingSpec
	if stored := topo.Cluster(name); stored != nil {
		sent, storedRing = keepLaterFields(sent, specJSON(&stored.Spec), revision), stored.Spec.Ring
	}
	s := specFrom(&sent)
	s.Ring = cmp.Or(storedRing, topo.Features.NewClusterRing())
	if sent.Ring != nil && *sent.Ring != (client.RingSpec{}) {
		s.Ring = ringFrom(sent.Ring, storedRing)
	}
	return s
}

// ringFrom returns the ring that a request names.
func ringFrom(in *client.RingSpec, stored fsm.RingSpec) fsm.RingSpec {
	defaults := fsm.DefaultSpec().Ring
	r := defaults
	if setTo(&r.Algorithm, in.Algorithm); r.Algorithm == fsm.RingAlgorithm2 {
		r = fsm.RingSpec{Algorithm: fsm.RingAlgorithm2}
	}
	setTo(&r.Partitions, in.Partitions)
	setTo(&r.Replication, in.Replication)
	setTo(&r.LoadPercent, in.LoadPercent)
	if r.Algorithm == fsm.RingAlgorithm2 && stored.Algorithm == fsm.RingAlgorithm2 && r != stored {
		// A program that knows only algorithm 1 read the spec, set a parameter and sent the rest back.
		return fsm.RingSpec{
			Algorithm: fsm.RingAlgorithm1, Partitions: cmp.Or(r.Partitions, defaults.Partitions),
			Replication: cmp.Or(r.Replication, defaults.Replication), LoadPercent: cmp.Or(r.LoadPercent, defaults.LoadPercent),
		}
	}
	return r
}

// specFrom returns the defaults with the fields of the request on top, except for the ring.
func specFrom(in *client.ClusterSpec) fsm.ClusterSpec {
	s := fsm.DefaultSpec()
	s.Driver = cmp.Or(in.Driver, s.Driver)
	s.ManagementURLs = in.ManagementURLs
	s.Credential, s.ManagementCA = in.Credential, in.ManagementCA
	setTo(&s.PollSeconds, in.PollSeconds)
	setTo(&s.RemoveAfter, in.RemoveAfter)
	setTo(&s.Port, in.Port)
	setTo(&s.Weight, in.Weight)
	if len(in.Addresses) > 0 {
		s.Addresses = make(map[fsm.NodeName]string, len(in.Addresses))
		for name, addr := range in.Addresses {
			s.Addresses[fsm.NodeName(name)] = addr
		}
	}
	if c := in.Channel; c != nil {
		s.Channel.Kind, s.Channel.URL, s.Channel.Credential = c.Kind, c.URL, c.Credential
		s.Channel.CA, s.Channel.ReplyTopic, s.Channel.ReplyCredential = c.CA, c.ReplyTopic, c.ReplyCredential
		s.Channel.Topic = cmp.Or(c.Topic, s.Channel.Topic)
		setTo(&s.Channel.QoS, c.QoS)
		setTo(&s.Channel.ExpirySeconds, c.ExpirySeconds)
		setTo(&s.Channel.MaxBytes, c.MaxBytes)
	}
	if t := in.TLS; t != nil {
		s.TLS = &fsm.UpstreamTLS{
			ServerName: t.ServerName, CA: t.CA, Insecure: t.Insecure, Cert: t.Cert, Key: t.Key, HandOver: t.HandOver,
		}
	}
	s.ProxyProtocol, s.ConnectsPerSecond, s.NodeConnectsPerSecond = in.ProxyProtocol, in.ConnectsPerSecond, in.NodeConnectsPerSecond
	s.DeviceLimits = fsm.DeviceLimits(in.DeviceLimits)
	s.Sharing = in.Sharing
	s.NotSticky = in.Sticky != nil && !*in.Sticky
	s.MaxDevices, s.NewDevicesPerSecond = in.MaxDevices, in.NewDevicesPerSecond
	s.Capacity = in.Capacity
	s.CarrySessions = in.CarrySessions
	for _, template := range in.DeviceSubscriptions {
		s.DeviceSubscriptions = append(s.DeviceSubscriptions, fsm.SubscriptionTemplate(template))
	}
	s.NoReturns, s.ReturnsPerSecond = in.ReturnHome != nil && !*in.ReturnHome, in.ReturnsPerSecond
	s.Standby, s.StandbyAfter, s.StandbyReturn = fsm.ClusterName(in.Standby), in.StandbyAfterSeconds, in.StandbyReturnSeconds
	s.StandbyWithoutQuorum = in.StandbyWithoutQuorum && in.Standby != "" // an older client that ends the standby cannot clear it
	return s
}

// specJSON is the inverse of specFrom: sent back by PUT it changes nothing.
func specJSON(s *fsm.ClusterSpec) client.ClusterSpec {
	sticky := !s.NotSticky
	out := client.ClusterSpec{
		Driver: s.Driver, ManagementURLs: s.ManagementURLs, Credential: s.Credential, ManagementCA: s.ManagementCA,
		PollSeconds: &s.PollSeconds, RemoveAfter: &s.RemoveAfter, Port: &s.Port, Weight: &s.Weight,
		Ring: &client.RingSpec{
			Algorithm: &s.Ring.Algorithm, Partitions: &s.Ring.Partitions, Replication: &s.Ring.Replication, LoadPercent: &s.Ring.LoadPercent,
		},
		Channel: &client.ChannelSpec{
			Kind: s.Channel.Kind, URL: s.Channel.URL, Credential: s.Channel.Credential, Topic: s.Channel.Topic,
			CA: s.Channel.CA, ReplyTopic: s.Channel.ReplyTopic, ReplyCredential: s.Channel.ReplyCredential,
			QoS: &s.Channel.QoS, ExpirySeconds: &s.Channel.ExpirySeconds, MaxBytes: &s.Channel.MaxBytes,
		},
		ProxyProtocol: s.ProxyProtocol, ConnectsPerSecond: s.ConnectsPerSecond, NodeConnectsPerSecond: s.NodeConnectsPerSecond,
		DeviceLimits: client.DeviceLimits(s.DeviceLimits),
		Sticky:       &sticky, Sharing: s.Sharing, MaxDevices: s.MaxDevices, NewDevicesPerSecond: s.NewDevicesPerSecond,
		Capacity:         s.Capacity,
		ReturnsPerSecond: s.ReturnsPerSecond, CarrySessions: s.CarrySessions,
		Standby: string(s.Standby), StandbyAfterSeconds: s.StandbyAfter, StandbyReturnSeconds: s.StandbyReturn,
		StandbyWithoutQuorum: s.StandbyWithoutQuorum,
	}
	// Always present: released clients of revision 2 do not name their revision, and show it by sending this field back.
	out.ReturnHome = new(!s.NoReturns)
	for _, template := range s.DeviceSubscriptions {
		out.DeviceSubscriptions = append(out.DeviceSubscriptions, string(template))
	}
	if len(s.Addresses) > 0 {
		out.Addresses = make(map[string]string, len(s.Addresses))
		for name, addr := range s.Addresses {
			out.Addresses[string(name)] = addr
		}
	}
	if t := s.TLS; t != nil {
		out.TLS = &client.UpstreamTLS{
			ServerName: t.ServerName, CA: t.CA, Insecure: t.Insecure, Cert: t.Cert, Key: t.Key, HandOver: t.HandOver,
		}
	}
	return out
}

func setTo[T any](dst, v *T) {
	if v != nil {
		*dst = *v
	}
}
