// Package tables gives the tests of a package that reads the replicated tables a set of its own: a state machine without Raft, written to
// directly. It knows neither gateways nor brokers, and it does not import package testing.
package tables

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Test is the part of testing.TB that this package needs.
type Test interface {
	Helper()
	Fatalf(format string, args ...any)
}

// Tables are replicated tables with a single writer. Any goroutine may call the methods.
type Tables struct {
	*fsm.Tables
	t Test

	mu     sync.Mutex // guards index and refuse, and orders the writes
	index  uint64
	refuse error
}

// Empty returns tables without settings, as a gateway has them before the bootstrap.
func Empty(t Test) *Tables { return &Tables{Tables: fsm.New(), t: t} }

// New returns tables with settings: the device key is the client identifier, and policy decides about devices without a cluster.
func New(t Test, policy fsm.Policy) *Tables {
	w := Empty(t)
	w.Init(policy)
	return w
}

// Init writes the first settings.
func (w *Tables) Init(policy fsm.Policy) {
	w.t.Helper()
	w.Write(&fsm.Init{Settings: fsm.Settings{ClusterID: "test", Secret: make([]byte, 32), Identity: "{client_id}", Unknown: policy}})
}

// Refuse makes Propose return this error instead of writing; nil ends that.
func (w *Tables) Refuse(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refuse = err
}

// Propose writes a command as the leader of a cluster would. It has the signature of the proposers that packages declare.
func (w *Tables) Propose(_ context.Context, cmd fsm.Command) (fsm.Result, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.refuse != nil {
		return fsm.Result{}, w.refuse
	}
	return w.write(cmd)
}

// write applies one command. The caller holds w.mu.
func (w *Tables) write(cmd fsm.Command) (fsm.Result, error) {
	entry, err := fsm.Encode(cmd)
	if err != nil {
		return fsm.Result{}, err
	}
	w.index++
	res := w.Tables.Apply(&raft.Log{Index: w.index, Type: raft.LogCommand, Data: entry}).(fsm.Result)
	return res, res.Err()
}

// Write applies a command that must succeed.
func (w *Tables) Write(cmd fsm.Command) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, err := w.write(cmd); err != nil {
		w.t.Fatalf("apply %T: %v", cmd, err)
	}
}

type memorySink struct {
	raft.DiscardSnapshotSink
	saved bytes.Buffer
}

func (s *memorySink) Write(b []byte) (int, error) { return s.saved.Write(b) }

// RestoreItself takes a backup of the tables and restores it.
func (w *Tables) RestoreItself() {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	var backup memorySink
	var rebased bytes.Buffer
	w.index++
	snapshot, err := w.Snapshot()
	if err == nil {
		err = snapshot.Persist(&backup)
		snapshot.Release()
	}
	if err == nil {
		_, err = fsm.Rebase{Onto: w.Topology(), Index: w.index, Author: &fsm.Author{}}.Copy(&backup.saved, &rebased)
	}
	if err == nil {
		err = w.Restore(io.NopCloser(&rebased))
	}
	if err != nil {
		w.t.Fatalf("restore: %v", err)
	}
}

// AddCluster adds a static cluster with these nodes.
func (w *Tables) AddCluster(name fsm.ClusterName, weight uint32, nodes ...fsm.NodeChange) {
	w.t.Helper()
	spec := fsm.DefaultSpec()
	spec.Driver, spec.Weight, spec.Addresses = fsm.DriverStatic, weight, map[fsm.NodeName]string{"any": "127.0.0.1:1"}
	w.Write(&fsm.PutCluster{Name: name, Spec: spec})
	if len(nodes) > 0 {
		w.Write(&fsm.UpdateNodes{Cluster: name, Upsert: nodes})
	}
}

// EditSpec changes the spec of the cluster west.
func (w *Tables) EditSpec(edit func(*fsm.ClusterSpec)) {
	w.t.Helper()
	spec := w.Topology().Cluster("west").Spec
	edit(&spec)
	w.Write(&fsm.PutCluster{Name: "west", Spec: spec})
}

// SetBudget gives the cluster west its CONNECTs per second, for the cluster and for each node; 0 is no limit.
func (w *Tables) SetBudget(cluster, node uint32) {
	w.t.Helper()
	w.EditSpec(func(s *fsm.ClusterSpec) { s.ConnectsPerSecond, s.NodeConnectsPerSecond = cluster, node })
}

// AddGateway adds gateway number i to the roster.
func (w *Tables) AddGateway(i int) {
	w.t.Helper()
	w.Write(&fsm.PutGateway{Gateway: fsm.Gateway{ID: fsm.GatewayID(fmt.Sprintf("id-%03d", i)), Name: fmt.Sprintf("gw-%d", i), PeerAddress: "10.0.0.9:7400"}})
}

// FindNode returns a node of a cluster that must be there.
func (w *Tables) FindNode(cluster fsm.ClusterName, name fsm.NodeName) fsm.Node {
	w.t.Helper()
	n, ok := w.Topology().Cluster(cluster).NodeByName(name)
	if !ok {
		w.t.Fatalf("no node %s in %s", name, cluster)
	}
	return n
}

// ChangeDevice changes the record of one device.
func (w *Tables) ChangeDevice(d fsm.DeviceChange) {
	w.t.Helper()
	w.Write(&fsm.PutDevices{Changes: []fsm.DeviceChange{d}})
}

// Assign assigns a device to a cluster.
func (w *Tables) Assign(key fsm.DeviceKey, cluster fsm.ClusterName) {
	w.t.Helper()
	w.ChangeDevice(fsm.DeviceChange{Key: key, Cluster: &cluster})
}

// Bind records the node of a device.
func (w *Tables) Bind(key fsm.DeviceKey, cluster fsm.ClusterName, node fsm.NodeName) {
	w.t.Helper()
	c := w.Topology().Cluster(cluster)
	w.Write(&fsm.Bind{Bindings: []fsm.Binding{{Key: key, Cluster: c.ID, Node: w.FindNode(cluster, node).ID}}})
}

// Up is a node that discovery sees running.
func Up(name, address string) fsm.NodeChange {
	return fsm.NodeChange{Name: fsm.NodeName(name), Address: address, State: fsm.NodeUp}
}

// WithBudget returns tables with the cluster west of three nodes, limits for CONNECTs per second as in SetBudget, and a roster of gateways.
func WithBudget(t Test, cluster, node uint32, gateways int) *Tables {
	w := New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	w.AddCluster("west", 1, Up("w1", "h:1"), Up("w2", "h:2"), Up("w3", "h:3"))
	w.SetBudget(cluster, node)
	for i := range gateways {
		w.AddGateway(i)
	}
	return w
}
