package proxy

import (
	"bytes"
	"flag"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/health"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// benchDevices is how many devices BenchmarkDecide routes: -fsm.devices=10000000 for the figures in docs/development/benchmarks.md.
var benchDevices = flag.Int("fsm.devices", 1_000_000, "number of device records in BenchmarkDecide")

const benchKeyBytes = 24

// benchKeys are keys in one piece, so that they are nothing to the garbage collector.
func benchKeys(n int) []byte {
	keys := make([]byte, 0, n*benchKeyBytes)
	for i := range n {
		keys = fmt.Appendf(keys, "plant-%08d-device-17", i)
	}
	if len(keys) != n*benchKeyBytes {
		panic("the keys are not of one length")
	}
	return keys
}

// benchRules are rules as a large fleet has them: half by the beginning of client IDs, the others by user name, network or exact client ID.
func benchRules() []fsm.Rule {
	rules := make([]fsm.Rule, fsm.MaxRules)
	for i := range rules {
		m := fsm.RuleMatch{ClientID: fmt.Sprintf("plant-%05d*", i)}
		switch i % 6 {
		case 1:
			m = fsm.RuleMatch{Username: fmt.Sprintf("site-%d", i)}
		case 3:
			m = fsm.RuleMatch{Source: fmt.Sprintf("10.%d.%d.0/24", 100+i/256, i%256)}
		case 5:
			m = fsm.RuleMatch{ClientID: fmt.Sprintf("gate-%d", i)}
		}
		rules[i] = fsm.Rule{Name: fsm.RuleName(fmt.Sprintf("rule-%d", i)), Action: fsm.RuleCluster, Cluster: []fsm.ClusterName{"west", "east"}[i%2], Match: m}
	}
	return rules
}

// BenchmarkDecide is a route decision: the key of a CONNECT, the record, the node; nine keys in ten have a record. It runs alone, beside a writer that
// applies commands at full speed, each of which writes 1 024 records, and with 1 000 routing rules, of which some match. ns/op is the mean, the metrics
// are of single decisions, one in sixteen, with the cost of reading the clock in them.
func BenchmarkDecide(b *testing.B) {
	d := tables.New(b, fsm.Policy{Kind: fsm.PolicyWeighted})
	current := &views{tables: d.Tables, log: discardLog(), changed: func(*route.View) {}}
	nodes := health.NewTracker(time.Now)
	d.AddCluster("west", 1, tables.Up("w1", "h:1"), tables.Up("w2", "h:2"), tables.Up("w3", "h:3"))
	d.AddCluster("east", 2, tables.Up("e1", "h:4"), tables.Up("e2", "h:5"), tables.Up("e3", "h:6"))
	d.Write(&fsm.RaiseFeatures{Level: fsm.LatestFeatures})
	origin := route.Origin{Listener: "tls", ServerName: "mqtt.example.com", Source: netip.MustParseAddr("10.20.7.9")}
	placed := fsm.TenantFacts{Listener: origin.Listener, ServerName: origin.ServerName, Source: origin.Source}
	tenant := placed.Tenant(d.Topology().Settings.Secret)
	current.complete()
	devices := *benchDevices / 1000 * 1000
	count := devices / 9 * 10
	keys := benchKeys(count)
	at := func(i int) []byte { return keys[i*benchKeyBytes:][:benchKeyBytes] }
	for from := 0; from < devices; from += 1000 {
		cmd := &fsm.Bind{Tenants: bytes.Repeat(tenant[:], 1000)}
		for i := from; i < from+1000; i++ {
			dec := route.Decide(current.get(), &route.Request{Hash: route.KeyHash(at(i)), Keyed: true}, nodes, 4)
			cmd.Bindings = append(cmd.Bindings, fsm.Binding{Key: fsm.DeviceKey(at(i)), Cluster: dec.Cluster.ID, Node: dec.Candidates()[0].ID})
		}
		d.Write(cmd)
	}
	var writes [][]byte
	for i := range 64 {
		cmd := &fsm.PutDevices{}
		for j := range 1024 {
			cmd.Changes = append(cmd.Changes, fsm.DeviceChange{Key: fsm.DeviceKey(at((i*1024 + j) * 7919 % devices)), Blocked: ptr(false)})
		}
		data, err := fsm.Encode(cmd)
		if err != nil {
			b.Fatal(err)
		}
		writes = append(writes, data)
	}
	id := current.get().Identity
	buf := make([]byte, 0, fsm.MaxKeyBytes)
	for _, kind := range []string{"alone", "beside-writer", "with-rules"} {
		writing := kind == "beside-writer"
		if kind == "with-rules" {
			d.Write(&fsm.ReplaceRules{Rules: benchRules()})
			current.complete()
		}
		b.Run(kind, func(b *testing.B) {
			done := make(chan struct{})
			var writer sync.WaitGroup
			written := 0
			if writing {
				writer.Go(func() {
					for ; ; written++ {
						select {
						case <-done:
							return
						default:
							d.Apply(&raft.Log{Index: d.Index() + 1, Type: raft.LogCommand, Data: writes[written%len(writes)]})
						}
					}
				})
			}
			took := make([]time.Duration, 0, 1<<20)
			c, facts := &mqtt.Connect{}, &route.Facts{}
			clientID := make([]byte, 0, benchKeyBytes)
			b.ReportAllocs()
			i, failed := 0, 0
			for n := 0; b.Loop(); n++ {
				c.ClientID = append(clientID[:0], at(i)...) // as it comes from a socket: in the processor's cache
				if i += 7919; i >= count {
					i -= count
				}
				sample := n&15 == 0 && len(took) < cap(took)
				var start time.Time
				if sample {
					start = time.Now()
				}
				key, err := id.Key(buf, c, route.Certificate{}, nil)
				req := route.Request{Hash: route.KeyHash(key), Keyed: true}
				req.Device, req.Found = d.Lookup(key)
				v := current.get()
				facts.Describe(c, key, route.Certificate{}, origin)
				req.Facts = facts
				v.FindTenant(&req)
				dec := route.Decide(v, &req, nodes, 4)
				if sample {
					took = append(took, time.Since(start))
				}
				if err != nil || len(dec.Candidates()) == 0 {
					failed++
				}
			}
			close(done)
			writer.Wait()
			if failed > 0 {
				b.Fatalf("%d decisions without a candidate", failed)
			}
			slices.Sort(took)
			b.ReportMetric(float64(took[len(took)/2]), "p50-ns")
			b.ReportMetric(float64(took[len(took)*99/100]), "p99-ns")
			b.ReportMetric(float64(written)*1024/b.Elapsed().Seconds(), "written/s")
		})
	}
}
