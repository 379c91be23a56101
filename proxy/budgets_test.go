package proxy

import (
	"bytes"
	"io"
	"runtime"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// answers of a gateway that has no room, by version.
var (
	busy5  = []byte{0x20, 3, 0, 0x89, 0} // Server busy
	often5 = []byte{0x20, 3, 0, 0x9F, 0} // Connection rate exceeded
	later3 = []byte{0x20, 2, 0, 3}
)

// TestBudgetsRefuse spends each budget and looks at what the next devices of each version are told. The budget is one a second, so that what
// comes within the same second is refused; a second that ends in between is given another try.
func TestBudgetsRefuse(t *testing.T) {
	for _, tc := range []struct {
		result string
		budget func(*Config, *tables.Tables)
	}{
		{"gateway_rate", func(c *Config, _ *tables.Tables) { c.ConnectsPerSecond = 1 }},
		{"cluster_rate", func(_ *Config, tb *tables.Tables) { tb.SetBudget(1, 0) }},
		{"node_rate", func(_ *Config, tb *tables.Tables) { tb.SetBudget(0, 1) }},
		{"source_rate", func(c *Config, _ *tables.Tables) {
			c.Listeners[0].ProxyProtocol, c.Listeners[0].Trusted, c.Listeners[0].ConnectsPerSource = ProxyRequire, []string{"127.0.0.0/8"}, 1
		}},
	} {
		t.Run(tc.result, func(t *testing.T) {
			b := newBroker(t, "w1")
			tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
			tb.AddCluster("west", 1, b.change())
			tb.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"}})
			cfg := testConfig()
			tc.budget(&cfg, tb)
			w := newTestGateway(t, tb, cfg)
			header := []byte(nil)
			if tc.result == "source_rate" {
				header = []byte("PROXY TCP4 192.0.2.9 192.0.2.1 40000 1883\r\n")
			}
			refused := 0
			for _, v := range []struct{ packet, taken, refused []byte }{
				{packet31("a"), accept3, later3}, {packet3("a"), accept3, later3}, {packet5("a"), accept5, often5},
			} {
				eventually(t, "a refusal", func() bool {
					c := w.dial()
					defer c.Close()
					_, _ = c.Write(append(header[:len(header):len(header)], v.packet...))
					answer := make([]byte, len(v.taken))
					if _, err := c.Read(answer); err != nil {
						t.Fatal(err)
					}
					if string(answer) == string(v.taken) {
						return false
					}
					if string(answer) != string(v.refused) {
						t.Fatalf("answer % x", answer)
					}
					expectEnd(t, c, nil)
					return true
				})
				refused++
				eventually(t, "its result", func() bool { return w.results(tc.result) == refused })
			}
			eventually(t, "all accounted for", func() bool { return w.gw.pendingCount.Load() == 0 && w.gw.sessions.Len() == 0 })
			if w.results("accepted") == 0 || w.results("accepted") != len(b.seen()) {
				t.Errorf("%d accepted, %d at the broker", w.results("accepted"), len(b.seen()))
			}
			if n := w.gw.admission.Sessions(); n != 0 {
				t.Errorf("%d places are not given back", n)
			}
			if header != nil { // another source has a limit of its own
				c := w.dial()
				_, _ = c.Write(append([]byte("PROXY TCP4 192.0.2.10 192.0.2.1 40000 1883\r\n"), packet5("b")...))
				expect(t, c, accept5)
			}
		})
	}
}

// TestMaxSessionsRefuse fills the gateway through each kind of listener and makes room again.
func TestMaxSessionsRefuse(t *testing.T) {
	ca := newAuthority(t, "devices")
	cfg := everyKind(ca, nil)
	cfg.MaxSessions = len(kinds)
	w, b := oneCluster(t, cfg)
	p := &testListeners{testGateway: w, broker: b, ca: ca}
	var in []*device
	for _, kind := range kinds {
		d, _ := p.join(t, kind, entry{}, packet5("a"), accept5)
		in = append(in, d)
	}
	for _, kind := range kinds {
		for _, v := range []struct{ packet, want []byte }{{packet31("b"), later3}, {packet3("b"), later3}, {packet5("b"), busy5}} {
			d := p.arrive(kind, entry{})
			_, _ = d.Write(v.packet)
			if got, inOrder := d.ended(); string(got) != string(v.want) || !inOrder {
				t.Errorf("%s: answer % x, in order: %v", kind, got, inOrder)
			}
			_ = d.Close()
		}
	}
	eventually(t, "the results", func() bool { return p.results("too_many_sessions") == 3*len(kinds) })
	if len(b.seen()) != len(kinds) {
		t.Errorf("%d at the broker", len(b.seen()))
	}
	for i, d := range in { // each way of leaving makes room for one
		if i%2 == 0 {
			d.reset()
		} else {
			_ = d.finish()
			_ = d.Close()
		}
		eventually(t, "room", func() bool { return w.gw.admission.Sessions() == len(kinds)-1 })
		p.join(t, kinds[i], entry{}, packet5("c"), accept5)
		d := p.arrive("tcp", entry{})
		_, _ = d.Write(packet5("d"))
		expect(t, d, busy5)
	}
}

// TestBudgetIsSharedByTheRoster has three gateways on the roster: this one spends a third.
func TestBudgetIsSharedByTheRoster(t *testing.T) {
	b := newBroker(t, "w1")
	tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	tb.AddCluster("west", 1, b.change())
	tb.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"}})
	tb.SetBudget(30, 0)
	for i := range 3 {
		tb.AddGateway(i)
	}
	w := newTestGateway(t, tb, testConfig())
	start := time.Now()
	for range 200 {
		c := w.dial()
		_, _ = c.Write(packet3("a"))
		if _, err := c.Read(make([]byte, 4)); err != nil {
			t.Fatal(err)
		}
		_ = c.Close()
	}
	seconds := time.Since(start).Seconds()
	if n := float64(len(b.seen())); n < 1 || n > 10*seconds+2 {
		t.Errorf("%v at the broker in %.2f s, at a third of 30 a second", n, seconds)
	}
}

// TestTallyHasASlotForEachLoop makes a gateway, lets the number of processors change, as the runtime does when the limit of a container is raised, and
// opens it: each loop needs its place to count in.
func TestTallyHasASlotForEachLoop(t *testing.T) {
	tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	g, err := New(testConfig(), Options{Tables: tb.Tables, Proposer: tb})
	if err != nil {
		t.Fatal(err)
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 1))
	if err := g.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer g.Close(t.Context())
	if g.traffic.loops < len(g.loops) {
		t.Errorf("%d loops count in %d slots: the last one panics with its first session", len(g.loops), g.traffic.loops)
	}
}

// TestBudgetOfCONNECTsIsForThoseThatAreMade refuses a device because too many dials are in flight: the one that comes after it finds the
// cluster's token of this second, since no CONNECT went there.
func TestBudgetOfCONNECTsIsForThoseThatAreMade(t *testing.T) {
	b := newBroker(t, "w1")
	tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	tb.AddCluster("west", 1, b.change())
	tb.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"}})
	tb.SetBudget(1, 1)
	w := newTestGateway(t, tb, testConfig())
	west := tb.Topology().Cluster("west").ID
	for w.gw.retries.BeginDial(west) { // all that may be in progress
	}
	expectEnd(t, w.connect(packet3("a"), nil), later3)
	w.gw.retries.EndDial(west)
	w.connect(packet3("b"), accept3)
	eventually(t, "one without a token", func() bool {
		c := w.connect(packet3("c"), nil)
		defer c.Close()
		answer := make([]byte, len(accept3))
		_, _ = io.ReadFull(c, answer)
		return bytes.Equal(answer, later3)
	}) // its dial is given back
	eventually(t, "room for one dial, as before", func() bool { return w.gw.retries.BeginDial(west) })
	if w.gw.retries.BeginDial(west) {
		t.Error("a dial was given back twice")
	}
	eventually(t, "the refusal to be counted", func() bool { return w.results("unavailable") == 1 }) // which it is when the device has closed
	if n := w.attempts("over_budget"); n != 1 {
		t.Errorf("%d over budget", n)
	}
}
