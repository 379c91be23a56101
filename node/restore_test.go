package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// A backup whose identity template the API would refuse would leave a gateway without any key for its devices: it is not restored, nor said to be fit for it.
func TestRestoreRefusesAnIdentityThatIsNone(t *testing.T) {
	defer leavesNothing(t)()
	n := newNode(t, testConfig(t))
	if err := n.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	waitReady(t, n)
	ctx, cancel := context.WithTimeout(t.Context(), testLimit)
	defer cancel()
	set := func(template string) {
		t.Helper()
		until(t, ctx, "the template "+template, func() error { // no proposal looks at more than its letters; the API does
			_, err := n.peer.Propose(ctx, &fsm.PutSettings{Identity: &template, Force: true})
			return err
		})
	}
	door := snapshots{n.peer, n.assessor}
	save := func() []byte {
		t.Helper()
		var b bytes.Buffer
		if err := door.Save(ctx, &b); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	set("{nobody_knows}")
	bad := save()
	set("{username}")
	good := save()
	set("{client_id}")
	for _, dry := range []bool{true, false} {
		if _, err := door.Restore(ctx, bytes.NewReader(bad), client.RestoreOptions{DryRun: dry}, nil); fsm.CodeOf(err) != fsm.CodeInvalid || !strings.Contains(err.Error(), "identity") {
			t.Errorf("dry run %t: %v", dry, err)
		}
	}
	if have := n.tables.Topology().Settings.Identity; have != "{client_id}" {
		t.Errorf("the template is %q", have)
	}
	until(t, ctx, "a restore of the other one", func() error {
		_, err := door.Restore(ctx, bytes.NewReader(good), client.RestoreOptions{}, nil)
		return err
	})
	if have := n.tables.Topology().Settings.Identity; have != "{username}" {
		t.Errorf("the template is %q", have)
	}
	if err := n.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// A device reaches a node between the dry run and a forced restore that forgets this node.
func TestForcedRestoreAcceptsOnlyTheFindingsOfItsDryRun(t *testing.T) {
	n := newNode(t, testConfig(t))
	if err := n.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer closeNode(t, n)
	waitReady(t, n)
	ctx, cancel := context.WithTimeout(t.Context(), testLimit)
	defer cancel()
	write := func(c fsm.Command) {
		t.Helper()
		until(t, ctx, fmt.Sprintf("%T", c), func() error { _, err := n.peer.Propose(ctx, c); return err })
	}
	spec := fsm.DefaultSpec()
	spec.Driver, spec.Addresses = fsm.DriverStatic, map[fsm.NodeName]string{}
	addNode := func(name fsm.NodeName) (node fsm.Node) {
		broker, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = broker.Close() })
		spec.Addresses[name] = broker.Addr().String()
		write(&fsm.PutCluster{Name: "west", Spec: spec})
		await.True(t, "the node", func() (found bool) {
			node, found = n.tables.Topology().Cluster("west").NodeByName(name)
			return found
		})
		return node
	}
	addNode("w1")
	write(&fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: "pump", Cluster: new(fsm.ClusterName("west"))}}})
	var backup bytes.Buffer
	door := snapshots{n.peer, n.assessor}
	until(t, ctx, "a backup", func() error { backup.Reset(); return door.Save(ctx, &backup) })
	restore := func(o client.RestoreOptions) (client.RestoreResult, error) {
		return door.Restore(ctx, bytes.NewReader(backup.Bytes()), o, nil)
	}
	runDry := func() client.Accepted {
		t.Helper()
		res, err := restore(client.RestoreOptions{DryRun: true})
		if err != nil {
			t.Fatal(err)
		}
		return res.Accept
	}
	added, west := addNode("w2"), n.tables.Topology().Cluster("west")
	early := runDry()
	write(&fsm.Bind{Bindings: []fsm.Binding{{Key: "pump", Cluster: west.ID, Node: added.ID}}})

	namesPump := func(f client.Finding) bool { return slices.Contains(f.Examples, "pump") }
	res, err := restore(client.RestoreOptions{Force: true, Accept: early})
	if blocked, ok := errors.AsType[*api.BlockedError](err); !ok || !slices.ContainsFunc(blocked.New, namesPump) {
		t.Fatalf("no dry run has named the device, and the restore ends with %+v, %v", res.Assessment, err)
	}
	if len(n.tables.Topology().Cluster("west").Nodes) != 2 {
		t.Fatal("the refused restore has changed the tables")
	}
	res, err = restore(client.RestoreOptions{Force: true, Accept: runDry()})
	if err != nil || !slices.ContainsFunc(res.Assessment.Findings, namesPump) {
		t.Fatalf("%+v, %v", res.Assessment, err)
	}
}

// until tries again what a busy machine may keep from happening at once.
func until(t *testing.T, ctx context.Context, what string, try func() error) {
	t.Helper()
	for {
		err := try()
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatal(fmt.Errorf("%s: %w", what, err))
		case <-time.After(10 * time.Millisecond):
		}
	}
}
