package fsm

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var update = flag.Bool("update", false, "write golden files that are missing; what is there was perhaps released")

// golden has one command of every kind with every field set. Its entries lie in testdata: later versions must read them.
func golden() []Command {
	spec := ClusterSpec{
		Driver: DriverEMQX, ManagementURLs: []string{"https://10.20.7.1:18083", "https://10.20.7.2:18083"}, Credential: "file:/run/secrets/emqx",
		PollSeconds: 5, RemoveAfter: 12, Port: 1883, Addresses: map[NodeName]string{"emqx@10.20.7.31": "10.20.8.31:1884", "emqx@10.20.7.32": "[2001:db8::1]:1883"},
		Weight: 3, Ring: RingSpec{Algorithm: RingAlgorithm1, Partitions: 4093, Replication: 40, LoadPercent: 125},
		Channel: ChannelSpec{Kind: ChannelMQTT, URL: "mqtts://10.20.7.9:8883", Credential: "env:CHANNEL", Topic: "devices/{key}/commands", QoS: 1, ExpirySeconds: 60, MaxBytes: 65536},
	}
	return []Command{
		initCommand(),
		&PutCluster{Name: "west", Spec: spec, IfVersion: ptr(uint64(0))},
		&RemoveCluster{Name: "east", IfVersion: ptr(uint64(1 << 40))},
		&UpdateNodes{Cluster: "west", Upsert: []NodeChange{
			{Name: "emqx@10.20.7.31", Address: "10.20.8.31:1884", State: NodeUp}, {Name: "emqx@10.20.7.32", State: NodeDown}, {Name: "emqx@10.20.7.33", State: NodeSuspect},
		}, IfNodesVersion: ptr(uint64(2))},
		&SetNode{Cluster: "west", Node: "emqx@10.20.7.32", Draining: true, IfVersion: ptr(uint64(4))},
		&PutDevices{Changes: []DeviceChange{
			{Key: "pump/Ü 1", Cluster: ptr(ClusterName("west")), Pin: ptr(NodeName("emqx@10.20.7.31")), PinStrict: ptr(true), IfVersion: ptr(uint64(0))},
			{Key: "pump/2", Cluster: ptr(ClusterName("")), Pin: ptr(NodeName("")), PinStrict: ptr(false), Blocked: ptr(true)},
			{Key: "pump/3"},
		}},
		&RemoveDevices{Keys: []DeviceKey{"pump/3"}, IfVersion: ptr(uint64(6))},
		&Bind{Bindings: []Binding{{Key: "pump/Ü 1", Cluster: 1, Node: 1}, {Key: "pump/4", Cluster: 1, Node: 3}, {Key: "pump/5", Cluster: 1 << 31, Node: 1<<32 - 1}}},
		&PutSettings{Identity: ptr("{username}/{client_id}"), Unknown: &Policy{Kind: PolicyCluster, Cluster: "west"}, Force: true, IfVersion: ptr(uint64(1))},
		&PutGateway{Gateway: Gateway{ID: "7b1d0a52-5b0e-4a52-9d5f-0a3d4f4e9a11", Name: "gw-1", Zone: "a", PeerAddress: "gw-1.turnout:7400", APIAddress: "gw-1.turnout:8080", Release: "v0.1.0"}},
		&RemoveGateway{ID: "00000000-0000-4000-8000-000000000000"},
		&NoteDiscovery{Cluster: "west", Trouble: "polls fail: unauthorized"},
	}
}

// goldenLater has the fields that were added to commands after their golden entries, each with every value set.
func goldenLater() []Command {
	spec := golden()[1].(*PutCluster).Spec
	spec.TLS = &UpstreamTLS{ServerName: "brokers.example", CA: "file:/etc/turnout/brokers.pem"}
	spec.ProxyProtocol, spec.ConnectsPerSecond, spec.NodeConnectsPerSecond = ProxyV2, 500, 100
	lab := staticSpec("lab-1")
	lab.TLS = &UpstreamTLS{Insecure: true}
	return []Command{
		&PutCluster{Name: "west", Spec: spec},
		&PutCluster{Name: "lab", Spec: lab},
		&PutDevices{Changes: []DeviceChange{{Key: "pump/4"}}, Close: &CloseOrder{Mode: ClosePlain, PerSecond: 70}},
		&PutDevices{Changes: []DeviceChange{{Key: "pump/5", Cluster: ptr(ClusterName("west"))}, {Key: "pump/6", Blocked: ptr(true)}}, Close: &CloseOrder{Mode: CloseDisconnect}},
		&PutDevices{Changes: []DeviceChange{{Key: "pump/7"}}, Close: &CloseOrder{}},
		&PutSettings{Closing: &ClosingChange{PerSecond: ptr(uint32(250)), Stopped: ptr(true)}},
	}
}

// goldenExpiry has the kinds behind those of golden, and the fields that came with them. The log of a cluster may begin with levels below FeaturesFirst.
func goldenExpiry() []Command {
	spec := staticSpec("lab-1", "lab-2")
	spec.NotSticky, spec.MaxDevices, spec.NewDevicesPerSecond = true, 1000, 50
	return []Command{
		&RaiseFeatures{Level: 2},
		&AdvanceDay{From: 0},
		&Seen{Keys: []DeviceKey{"pump/Ü 1", "pump/9"}},
		&Expire{Keys: []DeviceKey{"pump/4"}},
		&PutCluster{Name: "lab", Spec: spec},
		&PutSettings{Expiry: &ExpiryChange{Days: ptr(uint32(7)), Never: ptr(false), PerDay: ptr(uint32(500))}},
	}
}

// goldenSecond has the kinds that came with FeaturesSecond.
func goldenSecond() []Command {
	return []Command{
		&Recorded{
			Author:  Author{Token: "ops", Address: "10.20.0.5", Millis: 1_790_000_000_123, Request: "00112233aabbccdd", Parts: true},
			Command: &PutDevices{Changes: []DeviceChange{{Key: "pump/10", Blocked: ptr(true)}}},
		},
	}
}

func goldenFile(t *testing.T, name string, got func() []byte) []byte {
	t.Helper()
	path := filepath.Join("testdata", name)
	if _, err := os.Stat(path); *update && errors.Is(err, fs.ErrNotExist) {
		if err := os.WriteFile(path, got(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestGoldenEntries(t *testing.T) {
	for i, c := range golden() {
		if c.Kind() != Kind(i+1) {
			t.Fatalf("%T has kind %d, its number is %d", c, c.Kind(), i+1)
		}
		goldenEntry(t, fmt.Sprintf("entry-v1-%02d-%s.hex", c.Kind(), commandName(c)), c)
	}
	for i, c := range goldenLater() {
		goldenEntry(t, fmt.Sprintf("entry-v1-later-%02d-%s.hex", i+1, commandName(c)), c)
	}
	for i, c := range goldenExpiry() {
		goldenEntry(t, fmt.Sprintf("entry-v1-expiry-%02d-%s.hex", i+1, commandName(c)), c)
	}
	for _, c := range goldenSecond() {
		goldenEntry(t, fmt.Sprintf("entry-v1-%02d-%s.hex", c.Kind(), commandName(c)), c)
	}
	goldenEntry(t, "entry-v1-50-NoteInvite.hex",
		&NoteInvite{ID: "0123456789ab", Action: "use", Expires: "2030-05-01T12:00:00Z", Gateway: "gw-2"})
	have := map[Kind]bool{KindNoteInvite: true, KindEndBlocks: true, KindNoteKeyless: true}
	for _, c := range slices.Concat(every(), goldenRules(), goldenMoves(), goldenApplications(), goldenSharedTopics(), []Command{&SwitchStandby{}, &ChangeRebalance{}, &NoteSessions{}}) {
		have[c.Kind()] = true
	}
	for k := range Kind(100) { // some are reserved
		if newCommand(k) != nil && !have[k] {
			t.Errorf("kind %d has no golden entry", k)
		}
	}
}

func commandName(c Command) string { return strings.TrimPrefix(fmt.Sprintf("%T", c), "*fsm.") }

func goldenEntry(t *testing.T, name string, c Command) {
	t.Run(name, func(t *testing.T) {
		data, err := Encode(c)
		if err != nil {
			t.Fatal(err)
		}
		text := goldenFile(t, name, func() []byte { return []byte(hex.EncodeToString(data) + "\n") })
		stored, err := hex.DecodeString(strings.TrimSpace(string(text)))
		if err != nil {
			t.Fatal(err)
		}
		got, err := Decode(stored)
		if err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(c, got, cmp.AllowUnexported(Binding{})); d != "" {
			t.Fatal(d)
		}
		if !bytes.Equal(stored, data) {
			t.Fatalf("now encoded as\n%x, stored\n%x", data, stored)
		}
	})
}

// TestGoldenSnapshot reads a stored snapshot. How they are compressed may change, what comes out may not.
func TestGoldenSnapshot(t *testing.T) {
	w := newWorld(t)
	for _, c := range golden() {
		w.do(c) // some are refused, which is part of it
	}
	w.must(goldenLater()...)
	w.must(goldenExpiry()...)
	bound := w.Topology().Cluster("west").Nodes[0]
	w.must(&Bind{Bindings: []Binding{{Key: "pump/8", Cluster: w.cluster("west"), Node: bound.ID}}})
	got := goldenSnapshot(t, "snapshot-v3", w)
	if d, ok := got.Device("pump/8"); !ok || d.Seen != 1 || got.Topology().Day != 1 || got.Topology().Features != 2 || len(got.Topology().Gateways) != 1 {
		t.Fatalf("the golden tables hold little: %+v", d)
	}
	enforced := map[CloseMode]int{}
	for _, d := range all(got, DeviceFilter{}, 100) {
		enforced[d.Enforce]++
	}
	if enforced[ClosePlain] != 1 || enforced[CloseDisconnect] != 2 || !got.Topology().Settings.Closing.Stopped || got.Topology().Cluster("west").Spec.TLS == nil {
		t.Fatalf("the golden tables hold little: %v", enforced)
	}
}

// goldenSnapshot restores the stored snapshot of these tables.
func goldenSnapshot(t *testing.T, name string, w *world) *Tables {
	t.Helper()
	stored := goldenFile(t, name+".bin", func() []byte { return snapshot(t, w.Tables) })
	text := goldenFile(t, name+".txt", func() []byte {
		return fmt.Appendf(nil, "index %d checksum %s\n", w.Index(), w.Status().Checksum)
	})
	got := restored(t, stored)
	if is := fmt.Sprintf("index %d checksum %s\n", got.Index(), got.Status().Checksum); is != string(text) {
		t.Fatalf("restored to %swant %s", is, text)
	}
	same(t, w.Tables, got)
	return got
}
