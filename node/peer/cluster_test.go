package peer

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/raftstore/faultdisk"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// TestMain fails when a goroutine is left. Some end only with a timeout of memberlist's or of a call that nobody answers, so they are waited for.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "6") // unless -parallel says otherwise: they wait for elections and disks, not for processors
	await.Exit(m.Run())
}

// limit is how long a condition may take before a test gives up.
const limit = 2 * time.Minute

// testTiming is short, and longer than a busy machine keeps a goroutine waiting as a rule. Leaders may be lost all the same.
func testTiming() Timing {
	return Timing{
		Heartbeat: 400 * time.Millisecond, Election: 400 * time.Millisecond, Lease: 300 * time.Millisecond, Commit: 5 * time.Millisecond,
		Hold: 10 * time.Second, Handshake: 3 * time.Second, View: 300 * time.Millisecond, Promise: 6 * time.Second, CaughtUp: 200 * time.Millisecond,
		Tick: 50 * time.Millisecond, Probe: 500 * time.Millisecond, Rejoin: 500 * time.Millisecond, Leave: 500 * time.Millisecond,
	}
}

// patient gives elections more time, for tests with many gateways on a machine that has other things to do.
func patient(o *Options) {
	o.Timing.Heartbeat, o.Timing.Election, o.Timing.Lease = time.Second, time.Second, 500*time.Millisecond
}

// gateway is one gateway under test that can be stopped and started again on its directory.
type gateway struct {
	*Peer
	t        *testing.T
	opts     Options
	tables   *fsm.Tables
	registry *prometheus.Registry
	tune     func(*raft.Config)
	via      func(string) string
	knows    fsm.Features // level that its release knows; 0 for the latest
	faults   faultdisk.Disk
	before   func(*Peer) // called in front of Open
}

// fleet makes gateways that know each other's seeds.
type fleet struct {
	t      *testing.T
	expect int
	adjust func(*Options)
	tune   func(*raft.Config)
	all    []*gateway
}

func newFleet(t *testing.T, expect int) *fleet {
	f := &fleet{t: t, expect: expect}
	return f
}

// add opens one more gateway; the gossip of every one before is its seed.
func (f *fleet) add() *gateway {
	f.t.Helper()
	g := f.prepare()
	g.open()
	return g
}

func (f *fleet) prepare() *gateway {
	own := ownLoopback()
	o := Options{
		Config:  Config{Address: own + ":0", GossipAddress: own + ":0", Expect: f.expect},
		DataDir: f.t.TempDir(),
		Name:    fmt.Sprintf("gw-%d", len(f.all)+1), Zone: "a", Release: "test", APIAddress: "127.0.0.1:8080",
		Seed:   fsm.Settings{Identity: "{client_id}", Unknown: fsm.Policy{Kind: fsm.PolicyRefuse}},
		Timing: testTiming(),
	}
	for _, g := range f.all {
		if g.Peer != nil {
			o.Config.Join = append(o.Config.Join, g.GossipAddr())
		}
	}
	if f.adjust != nil {
		f.adjust(&o)
	}
	g := &gateway{t: f.t, opts: o, tune: f.tune}
	f.all = append(f.all, g)
	f.t.Cleanup(func() { g.stop() })
	return g
}

// loopbacks counts the addresses that ownLoopback gave.
var loopbacks atomic.Uint32

// ownLoopback returns an address on loopback that nobody else listens on, so that the ports of a gateway are still its own when it is started again:
// one on 127.0.0.1 may be given to another test as soon as it is free.
func ownLoopback() string {
	n := loopbacks.Add(1)
	return fmt.Sprintf("127.%d.%d.%d", 64+os.Getpid()%128, n>>8&0xff, n&0xff)
}

// open starts the gateway, on the addresses that it had before if it had any.
func (g *gateway) open() {
	g.t.Helper()
	g.tables = fsm.NewKnowing(cmp.Or(g.knows, fsm.LatestFeatures))
	g.registry = prometheus.NewRegistry()
	o := g.opts
	o.Tables, o.Registerer = g.tables, g.registry
	if os.Getenv("PEER_LOG") != "" {
		o.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelInfo})).With("name", o.Name)
	}
	p, err := New(o)
	if err != nil {
		g.t.Fatalf("New: %v", err)
	}
	p.node.tune, p.via, p.node.faults = g.tune, g.via, &g.faults
	if g.before != nil {
		g.before(p)
	}
	if err := p.Open(context.Background()); err != nil {
		g.t.Fatalf("Open: %v", err)
	}
	g.Peer = p
	g.opts.Config.Address, g.opts.Config.GossipAddress = p.Addr(), p.GossipAddr()
}

func (g *gateway) stop() {
	g.t.Helper()
	if g.Peer == nil {
		return
	}
	if err := g.Peer.Close(); err != nil {
		g.t.Errorf("Close: %v", err)
	}
}

// start opens as many gateways as are expected, plus more, at once, and waits until all are ready.
func start(t *testing.T, expect, more int) *fleet {
	t.Helper()
	f := newFleet(t, expect)
	for range expect + more {
		f.add()
	}
	f.ready()
	levelIs(t, fsm.LatestFeatures, f.all...) // a gateway that the test stops or makes up would hold it back for good
	return f
}

func (f *fleet) ready() {
	f.t.Helper()
	for _, g := range f.all {
		eventually(f.t, "gateway ready", func() error {
			if !g.Ready() {
				return fmt.Errorf("%s: %+v", g.opts.Name, g.Status())
			}
			return nil
		})
	}
}

// leader waits until one of the gateways leads.
func leader(t *testing.T, gs ...*gateway) *gateway {
	t.Helper()
	var found *gateway
	eventually(t, "a leader", func() error {
		for _, g := range gs {
			if g.IsLeader() {
				found = g
				return nil
			}
		}
		return errors.New("none")
	})
	return found
}

func (f *fleet) except(out *gateway) []*gateway {
	return slices.DeleteFunc(slices.Clone(f.all), func(g *gateway) bool { return g == out })
}

var eventually = await.Nil // waits until a check finds nothing wrong

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

// block is a write that leaves one device record.
func block(key string) fsm.Command {
	blocked := true
	return &fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: fsm.DeviceKey(key), Blocked: &blocked}}}
}

// mustPropose writes until it is acknowledged: on a busy machine leadership may change under any write, so this is for what can be written twice.
func mustPropose(t *testing.T, g *gateway, cmd fsm.Command) (res fsm.Result) {
	t.Helper()
	eventually(t, "write on "+g.opts.Name, func() (err error) {
		res, err = g.Propose(within(t, limit), cmd)
		return err
	})
	return res
}

// steady returns what a call says that changes nothing as often as it is refused: again while that is only that leadership was just changing.
func steady(t *testing.T, call func() error) (err error) {
	t.Helper()
	eventually(t, "an answer from a leader", func() error {
		err = call()
		if code := fsm.CodeOf(err); code == fsm.CodeNoLeader || code == fsm.CodeUnknown || errors.Is(err, errNotProposed) {
			return err
		}
		return nil
	})
	return err
}

func voters(g *gateway) (voters, others int) {
	for _, s := range g.Status().Servers {
		if s.Voter {
			voters++
		} else {
			others++
		}
	}
	return voters, others
}

// sameTables waits until the tables of all gateways are at one index with one checksum.
func sameTables(t *testing.T, gs ...*gateway) fsm.Checksum {
	t.Helper()
	var sum fsm.Checksum
	eventually(t, "same tables", func() error {
		sum = gs[0].tables.Status().Checksum
		for _, g := range gs[1:] {
			if s := g.tables.Status().Checksum; s != sum {
				return fmt.Errorf("%v at %d and %v at %d", s, s.Index, sum, sum.Index)
			}
		}
		return nil
	})
	return sum
}

// raftIDOf returns what Raft knows a gateway by.
func raftIDOf(g *gateway) (raft.ServerID, raft.ServerAddress) {
	return raft.ServerID(g.ID()), g.self().ServerAddress()
}
