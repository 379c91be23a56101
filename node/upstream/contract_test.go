package upstream

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/drivers"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// polled is a cluster with one management URL, whose polls the test makes itself. All nodes answer MQTT.
type polled struct {
	*double
	log  *fakeLog
	loop *pollLoop
	http *driver.HTTPClient
}

func startPolled(t *testing.T, name string, guard *driver.Guard) *polled {
	t.Helper()
	p := &polled{double: startDouble(t, name), log: newFakeLog(), http: driver.NewHTTPClient(guard)}
	t.Cleanup(p.http.Close)
	spec := pollSpec(p.url)
	spec.Driver = name
	p.log.put(t, "west", spec)
	p.loop = NewManager(Options{
		Tables: p.log.tables, Proposer: p.log, Guard: guard, Logger: quiet(), Metrics: newTestMetrics(), Now: time.Now,
	}).prepare(p.readCluster(), p.http, nil)
	p.loop.probe = func(_ context.Context, nodes []fsm.Node) map[fsm.NodeName]ProbeResult {
		results := map[fsm.NodeName]ProbeResult{}
		for _, n := range nodes {
			results[n.Name] = ProbeAnswered
		}
		return results
	}
	p.awaitStates(t, "", "up up up")
	return p
}

func (p *polled) readCluster() *fsm.Cluster { return p.log.tables.Topology().Cluster("west") }

func (p *polled) awaitStates(t *testing.T, fault, want string) {
	t.Helper()
	p.fault.Store(fault)
	waitFor(t, fault+": "+want, func() bool {
		err := p.loop.poll(t.Context())
		var states []string
		for _, n := range p.readCluster().Nodes {
			states = append(states, n.State.String())
		}
		return err == nil && strings.Join(states, " ") == want
	})
}

// TestDriverContract holds for every driver in the table: a bad answer changes no node, and a good one does.
func TestDriverContract(t *testing.T) {
	for name := range drivers.Builtin() {
		if name != fsm.DriverStatic { // it asks nobody
			t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { checkContract(t, name) }) })
		}
	}
}

func checkContract(t *testing.T, name string) {
	p := startPolled(t, name, loopback(t))
	before := p.readCluster().Nodes
	for _, fault := range []string{
		"empty", "shrunken", "paged", "slow", "too many", "huge", "malformed", "wrong types", "failure",
	} {
		p.fault.Store(fault)
		err := p.loop.poll(t.Context())
		if after := p.readCluster().Nodes; !reflect.DeepEqual(after, before) {
			t.Fatalf("%s: the nodes became %+v", fault, after)
		}
		// DNS fetches the rest over TCP, and Go's resolver keeps the whole records of a damaged answer.
		usable := fault == "shrunken" || name == fsm.DriverDNS && (fault == "paged" || fault == "malformed")
		if _, ours := err.(*driver.Error); !usable && !ours {
			t.Errorf("%s: the poll ended with %v", fault, err)
		}
		if fault == "paged" && len(p.loop.misses) > 0 {
			t.Errorf("a page was taken for the whole list")
		}
		p.awaitStates(t, "", "up up up")
	}
	p.awaitStates(t, "grown", "up up up up")
	p.awaitStates(t, "", "up up up suspect")
}

func TestOneURLIsEnough(t *testing.T) {
	for name := range dialects {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := startPolled(t, name, loopback(t))
				for fault, want := range map[string]string{
					"stopped": "down up up", "cut off": "down up up", "left": "suspect up up",
				} {
					p.awaitStates(t, fault, want)
					c := p.readCluster()
					if urls := p.http.SpecOf(c).ManagementURLs; slices.Index(urls, p.url) != 2 {
						t.Errorf("%s: commands go to %v", fault, urls)
					}
					if c.Nodes[0].Address != "127.0.0.1:1883" {
						t.Errorf("%s: the first node moved to %s", fault, c.Nodes[0].Address)
					}
					p.awaitStates(t, "", "up up up")
				}
				p.awaitStates(t, "left, and one stopped", "suspect up down")
				p.fault.Store("strangers")
				if err := p.loop.poll(t.Context()); err == nil {
					t.Errorf("another cluster at the nodes' addresses is believed: %s", p.log.nodes("west"))
				}
				p.asked.Store(0)
				p.fault.Store("unauthorized")
				if err := p.loop.poll(t.Context()); driver.ClassOf(err) != driver.ClassUnauthorized || p.asked.Load() > 0 {
					t.Errorf("a refused credential: %v, and %d further logins", err, p.asked.Load())
				}
			})
		})
	}
}

func TestDiscoveryStaysWithinAllow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startPolled(t, fsm.DriverEMQX, newGuard(t, "127.0.0.1/32"))
		p.fault.Store("stopped")
		if err := p.loop.poll(t.Context()); err == nil || p.asked.Load() > 0 {
			t.Errorf("%v after %d requests to forbidden nodes", err, p.asked.Load())
		}

		guard := newGuard(t, "127.0.0.2/32")
		spec := pollSpec(startDouble(t, fsm.DriverDNS).url)
		spec.Driver = fsm.DriverDNS
		_, err := newDriver(spec, driver.NewHTTPClient(guard)).Members(t.Context(), nil)
		if driver.ClassOf(err) != driver.ClassRefusedAddress {
			t.Errorf("a forbidden DNS server: %v", err)
		}
	})
}

func TestProductsAreRecognized(t *testing.T) {
	c := patientChecker(loopback(t))
	for name := range dialects {
		d := startDouble(t, name)
		for _, fault := range []string{"", "unauthorized"} {
			d.fault.Store(fault)
			if got := c.RecognizeDriver(t.Context(), emqxSpec("http://"+refusing(), d.url+"/")); got != name {
				t.Errorf("%s %s is taken for %q", name, fault, got)
			}
		}
		if f := c.Check(t.Context(), emqxSpec(d.url)); name != fsm.DriverEMQX && !strings.HasSuffix(f[0].Text, name) {
			t.Errorf("%s with the wrong driver: %+v", name, f)
		}
	}
	nanoMQ := emqxSpec(fake(t, reply(200, `{"code":0,"data":[{"connections":31,"node_status":"Running"}]}`)))
	f := c.Check(t.Context(), nanoMQ)
	if len(f) != 1 || !f[0].Wrong || !strings.Contains(f[0].Text, "VerneMQ; for other brokers use --node") {
		t.Errorf("an unknown product: %+v", f)
	}
}

func TestReplacedPodsAreRemovedOneByOne(t *testing.T) {
	plan := Plan(PlanInput{
		Cluster: stored(fsm.DriverDNS, "a/suspect b/suspect c/up d/up"), Answer: listed("c/up d/up"),
		Misses: map[fsm.NodeName]uint32{"a": 9, "b": 9}, Probes: map[fsm.NodeName]ProbeResult{"a": ProbeGone, "b": ProbeGone},
	})
	if plan.Change == nil || len(plan.Change.Remove) != 1 || len(plan.Held) > 0 {
		t.Errorf("%+v", plan)
	}
}
