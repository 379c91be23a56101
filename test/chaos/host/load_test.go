//go:build linux

package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/test/chaos/checker"
	"github.com/turnout-mqtt/turnout/test/chaos/history"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/fleet"
	"github.com/turnout-mqtt/turnout/test/linear"
)

// variety counts events as they are recorded. Reading the files instead would take longer each time, because they grow
// meanwhile, and with the race detector it would keep a processor busy for minutes.
type variety struct {
	mu                 sync.Mutex
	writes, operations int
	byRule, byMove     bool
}

func (v *variety) add(e history.Event) {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch done := e.Outcome == history.Done; e.Kind {
	case history.Write:
		v.writes++
		v.byRule, v.byMove = v.byRule || done && e.Name == history.ByRule, v.byMove || done && e.Name == history.ByMove
	case history.Operation:
		v.operations++
	}
}

func (v *variety) isEnough() (bool, string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.writes >= 5 && v.operations >= 20 && v.byRule && v.byMove, fmt.Sprint(v.writes, v.operations, v.byRule, v.byMove)
}

// TestLoadThroughGateway has the whole load work through one gateway in this process, with nothing broken, and has the checker judge it: everything that
// it judges by is written down, and nothing of it is wrong.
func TestLoadThroughGateway(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	f, err := fleet.New(fleet.Options{Gateways: 1, Dir: t.TempDir(), Configure: func(_ int, c *node.Config) { c.Bootstrap.Unknown.Policy = "weighted" }})
	must(err)
	must(f.Start(ctx))
	defer func() { must(f.Close(context.WithoutCancel(ctx))) }()
	must(f.WaitReady(ctx))
	g := f.Gateways()[0]

	dir := t.TempDir()
	nemesis, err := history.NewRecorder(dir, "nemesis")
	must(err)
	nemesis.Add(history.Event{Kind: history.GatewayAt, Name: g.Name, Gateway: "127.0.0.1"})
	weight := uint32(1)
	for _, name := range []string{"red", "blue"} {
		spec := client.ClusterSpec{Driver: "static", Weight: &weight, Addresses: map[string]string{name + "-1": startBrokerOf(t, dir, name+"-1", name)}}
		_, err := g.API().PutCluster(ctx, name, spec, client.WriteOptions{})
		must(err)
		nemesis.Add(history.Event{Kind: history.Topology, Cluster: name})
		nemesis.Add(history.Event{Kind: history.Topology, Cluster: name, Node: name + "-1"})
	}
	none, sink := uint32(0), startBrokerOf(t, t.TempDir(), "values-1", "values")
	values := linear.Names("value-", 20)
	for _, name := range values {
		_, err := g.API().PutCluster(ctx, name, client.ClusterSpec{Driver: "static", Weight: &none, Addresses: map[string]string{"n": sink}}, client.WriteOptions{})
		must(err)
	}

	record, err := history.NewRecorder(dir, "load")
	must(err)
	var seen variety
	record.Observe = seen.add
	l := &load{record: record, config: loadConfig{
		Seed: 1, Entrance: g.MQTT(), Admin: g.URL(), Gateways: map[string]string{g.Name: g.URL()}, Devices: 11, Arrival: 200 * time.Millisecond, Life: time.Second,
		Pace: 20 * time.Millisecond, Stay: 200 * time.Millisecond, Clusters: []string{"red", "blue"}, Values: values, Clients: 2, Epoch: time.Second,
	}}
	nemesis.Add(history.Event{Kind: history.RunBegin})
	nemesis.Add(history.Event{Kind: history.FaultBegin, Fault: 1, Name: "none", Quorum: true})
	nemesis.Add(history.Event{Kind: history.FaultEnd, Fault: 1, Name: "none", Quorum: true})
	nemesis.Add(history.Event{Kind: history.RunEnd})
	must(l.start(ctx))
	must(harness.Eventually(ctx, "writes of each sort", seen.isEnough))
	nemesis.Add(history.Event{Kind: history.RestEnd})
	for _, step := range []func(context.Context) error{l.quiesce, l.finish} {
		w := httptest.NewRecorder()
		if l.answer(step)(w, httptest.NewRequest(http.MethodPost, "/?within=5m", nil).WithContext(ctx)); w.Code != http.StatusOK {
			t.Fatalf("step: %d %s", w.Code, w.Body)
		}
	}
	must(record.Close())
	status, err := g.API().Status(ctx)
	must(err)
	for _, name := range []string{g.Name, "again"} { // two are compared at least
		nemesis.Add(history.Event{Kind: history.Table, Gateway: name, Index: status.Index, Checksum: status.Checksum})
		nemesis.Add(history.Event{Kind: history.Final, Gateway: g.Name})
	}
	must(nemesis.Close())
	events, err := history.Read(dir)
	must(err)
	report := checker.Check(events, checker.Defaults())
	t.Logf("\n%s", report.Table())
	for _, v := range report.Violations() {
		t.Error(v)
	}
}

// A cluster that has no leader any more does not hold up the end of a run, and the answer says what did not come about.
func TestFinishWithoutLeader(t *testing.T) {
	record, err := history.NewRecorder(t.TempDir(), "load")
	if err != nil {
		t.Fatal(err)
	}
	defer record.Close()
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	defer gateway.Close()
	l := &load{record: record, devicesOver: func() {}, config: loadConfig{Admin: gateway.URL, Gateways: map[string]string{"gw-1": gateway.URL}}}
	l.linear = newWriters(l)
	l.linear.keys = []string{"record-1"}
	w := httptest.NewRecorder()
	l.answer(l.finish)(w, httptest.NewRequest(http.MethodPost, "/?within=100ms", nil).WithContext(t.Context()))
	if w.Code != http.StatusInternalServerError || !strings.Contains(w.Body.String(), "strong reads") || !strings.Contains(w.Body.String(), "record-1") {
		t.Errorf("answered %d %s", w.Code, w.Body)
	}
}

// startBrokerOf runs a broker node of a cluster until the test is over.
func startBrokerOf(t *testing.T, dir, name, cluster string) string {
	t.Helper()
	r, err := history.NewRecorder(dir, name)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &broker{name: name, cluster: cluster, pace: 2 * time.Millisecond, record: r, boot: "b", conns: map[net.Conn]bool{}}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); b.serve(ctx, ln) }()
	t.Cleanup(func() {
		cancel()
		<-done
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	})
	return ln.Addr().String()
}
