package proxy

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"runtime/metrics"
	"runtime/pprof"
	"strconv"
	"strings"
	"testing"
	"time"

	gometrics "github.com/hashicorp/go-metrics"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/budget"
)

var (
	gatewaysDevices = flag.Int("gateways.devices", 300_000, "devices that BenchmarkGateways binds")
	gatewaysProfile = flag.String("gateways.profile", "", "directory for a CPU profile of each gateway while they are bound")
)

// gatewayVariable makes the test binary one gateway of BenchmarkGateways; its value is the directory.
const gatewayVariable = "TURNOUT_BENCH_GATEWAY"

// BenchmarkGateways is three gateways in three processes, with real TCP and real fsync. Bindings of distinct devices go into the queue of the writer
// on each, and count when the tables of all three have them. Then one is killed and started again, until it has caught up.
//
//	go test -run '^$' -bench Gateways -benchtime 1x ./proxy -gateways.devices 10000000
func BenchmarkGateways(b *testing.B) {
	for b.Loop() {
		benchGateways(b, *gatewaysDevices)
	}
}

func benchGateways(b *testing.B, devices int) {
	root := b.TempDir()
	var gateways []*gatewayProcess
	for i := range 3 {
		join := ""
		if i > 0 {
			join = gateways[0].gossip
		}
		gateways = append(gateways, startGateway(b, root, i, "", join))
	}
	leader := gateways[0]
	for i, r := range everywhere(b, gateways, gatewayOrder{Do: "await"}) {
		if r.Leader {
			leader = gateways[i]
		}
	}
	leader.do(b, gatewayOrder{Do: "found"})
	everywhere(b, gateways, gatewayOrder{Do: "await", Nodes: 1})
	before := costOf(everywhere(b, gateways, gatewayOrder{Do: "profile", Profile: *gatewaysProfile}))
	begin := time.Now()
	fed := make(chan gatewayReport)
	for i, g := range gateways {
		go func() { fed <- g.try(gatewayOrder{Do: "feed", From: i * devices / 3, To: (i + 1) * devices / 3}) }()
	}
	lost := 0.0
	for range gateways {
		r := <-fed
		if r.Error != "" {
			b.Fatalf("feed: %s", r.Error)
		}
		lost += r.Lost
	}
	reports := everywhere(b, gateways, gatewayOrder{Do: "await", Devices: devices - int(lost)})
	took := time.Since(begin)
	b.ReportMetric(float64(devices)/took.Seconds(), "bindings/s")
	b.ReportMetric(lost, "lost")
	costOf(reports).report(b, before, devices)
	everywhere(b, gateways, gatewayOrder{Do: "profile"})
	most := int64(0)
	for _, r := range reports {
		if r.Checksum != reports[0].Checksum {
			b.Errorf("tables differ: %s and %s", r.Checksum, reports[0].Checksum)
		}
		most = max(most, r.RSS)
	}
	b.ReportMetric(float64(most)/float64(devices), "RssAnon-bytes/device")
	gateways[2].kill()
	begin = time.Now()
	gateways[2] = startGateway(b, root, 2, gateways[2].gossip, gateways[0].gossip)
	r := gateways[2].do(b, gatewayOrder{Do: "await", Devices: devices - int(lost)})
	b.ReportMetric(time.Since(begin).Seconds(), "restart-s")
	b.ReportMetric(r.Cost.User+r.Cost.System, "restart-cpu-s")
	b.ReportMetric(float64(r.RSS)/float64(devices), "restarted-RssAnon-bytes/device")
	b.ReportMetric(float64(r.PeakRSS)/float64(devices), "restart-VmHWM-bytes/device")
	for _, g := range gateways {
		g.kill()
	}
}

// gatewayOrder is what the benchmark tells a gateway, a JSON object a line; a gatewayReport answers each.
type gatewayOrder struct {
	Do      string `json:"do"` // found a cluster, feed bindings, profile from now on, or await until the tables are complete and have so much
	From    int    `json:"from"`
	To      int    `json:"to"`
	Devices int    `json:"devices"`
	Nodes   int    `json:"nodes"`
	Profile string `json:"profile"` // directory; empty: no profile from now on
}

type gatewayReport struct {
	Error    string      `json:"error"`
	Leader   bool        `json:"leader"`
	Checksum string      `json:"checksum"`
	RSS      int64       `json:"rss"`      // anonymous, in bytes: pages of the log's file are the kernel's cache
	PeakRSS  int64       `json:"peak_rss"` // with them
	Lost     float64     `json:"lost"`     // bindings that were dropped
	Cost     gatewayCost `json:"cost"`     // since the process began
}

// gatewayCost is what gateways have used.
type gatewayCost struct {
	User      float64 `json:"user"`      // CPU seconds
	System    float64 `json:"system"`    // the same, in the kernel
	Written   float64 `json:"written"`   // bytes
	Logs      float64 `json:"logs"`      // transactions of the log's file, of two fdatasync each
	Snapshots float64 `json:"snapshots"` // that were written whole
}

// costOf adds up.
func costOf(reports []gatewayReport) (sum gatewayCost) {
	for _, r := range reports {
		sum.User += r.Cost.User
		sum.System += r.Cost.System
		sum.Written += r.Cost.Written
		sum.Logs += r.Cost.Logs
		sum.Snapshots += r.Cost.Snapshots
	}
	return sum
}

// report shows what the bindings have cost all gateways together.
func (c gatewayCost) report(b *testing.B, before gatewayCost, bindings int) {
	n := float64(bindings)
	b.ReportMetric((c.User+c.System-before.User-before.System)/n*1e6, "cpu-us/binding")
	b.ReportMetric((c.System-before.System)/n*1e6, "sys-us/binding")
	b.ReportMetric((c.Written-before.Written)/n, "written-bytes/binding")
	b.ReportMetric((c.Logs-before.Logs)/n*1e3, "log-writes/1000")
	b.ReportMetric(c.Snapshots-before.Snapshots, "snapshots")
}

// cost is what this process has used.
func (g *benchGateway) cost() (c gatewayCost) {
	var used unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &used); err == nil {
		c.User, c.System = time.Duration(used.Utime.Nano()).Seconds(), time.Duration(used.Stime.Nano()).Seconds()
	}
	if io, err := os.ReadFile("/proc/self/io"); err == nil {
		_, rest, _ := strings.Cut(string(io), "\nwrite_bytes: ")
		n, _, _ := strings.Cut(rest, "\n")
		c.Written, _ = strconv.ParseFloat(n, 64)
	}
	families, _ := g.figures.Gather()
	for _, family := range families {
		for _, m := range family.GetMetric() {
			if family.GetName() == "turnout_raft_store_duration_seconds" && m.GetLabel()[0].GetValue() == "log" {
				c.Logs = float64(m.GetHistogram().GetSampleCount())
			}
		}
	}
	for _, interval := range g.raft.Data() {
		interval.RLock()
		if taken, ok := interval.Samples["raft.snapshot.persist"]; ok {
			c.Snapshots += float64(taken.Count)
		}
		interval.RUnlock()
	}
	return c
}

// gatewayProcess is a gateway as the benchmark sees it.
type gatewayProcess struct {
	cmd    *exec.Cmd
	in     *json.Encoder
	out    *json.Decoder
	gossip string
}

// startGateway starts gateway i, at the gossip address that it had before if it had one.
func startGateway(b *testing.B, root string, i int, gossip, join string) *gatewayProcess {
	b.Helper()
	g := &gatewayProcess{cmd: exec.Command(os.Args[0])}
	g.cmd.Env = append(os.Environ(), gatewayVariable+"="+filepath.Join(root, strconv.Itoa(i)), gatewayVariable+"_GOSSIP="+gossip, gatewayVariable+"_JOIN="+join)
	g.cmd.Stderr = os.Stderr
	in, err := g.cmd.StdinPipe()
	if err != nil {
		b.Fatal(err)
	}
	out, err := g.cmd.StdoutPipe()
	if err != nil {
		b.Fatal(err)
	}
	if err := g.cmd.Start(); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(g.kill)
	g.in, g.out = json.NewEncoder(in), json.NewDecoder(bufio.NewReader(out))
	if err := g.out.Decode(&g.gossip); err != nil {
		b.Fatal(err)
	}
	return g
}

func (g *gatewayProcess) kill() {
	_ = g.cmd.Process.Kill()
	_ = g.cmd.Wait()
}

// try has the gateway do something and waits for its report.
func (g *gatewayProcess) try(o gatewayOrder) (r gatewayReport) {
	err := g.in.Encode(o)
	if err == nil {
		err = g.out.Decode(&r)
	}
	if err != nil {
		r.Error = err.Error()
	}
	return r
}

func (g *gatewayProcess) do(b *testing.B, o gatewayOrder) gatewayReport {
	b.Helper()
	r := g.try(o)
	if r.Error != "" {
		b.Fatalf("%s: %s", o.Do, r.Error)
	}
	return r
}

// everywhere has every gateway do something, one after the other.
func everywhere(b *testing.B, gateways []*gatewayProcess, o gatewayOrder) (reports []gatewayReport) {
	b.Helper()
	for _, g := range gateways {
		reports = append(reports, g.do(b, o))
	}
	return reports
}

// benchGateway is this process as a gateway: peers, tables and the writer of bindings.
type benchGateway struct {
	peer    *peer.Peer
	tables  *fsm.Tables
	writer  *bindingWriter
	figures *prometheus.Registry
	raft    *gometrics.InmemSink
}

// runBenchGateway is the other side of BenchmarkGateways. It ends with the process.
func runBenchGateway(dir string) error {
	c := peer.DefaultConfig()
	c.Address, c.GossipAddress, c.Expect = "127.0.0.1:0", "127.0.0.1:0", 3
	if gossip := os.Getenv(gatewayVariable + "_GOSSIP"); gossip != "" {
		c.GossipAddress = gossip
	}
	if join := os.Getenv(gatewayVariable + "_JOIN"); join != "" {
		c.Join = []string{join}
	} else {
		c.Join = []string{"127.0.0.1:1"} // nobody, and so not alone
	}
	results := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "results"}, []string{"result"})
	g := benchGateway{tables: fsm.New(), figures: prometheus.NewRegistry(), raft: gometrics.NewInmemSink(24*time.Hour, 24*time.Hour)}
	err := g.figures.Register(results)
	if err != nil {
		return err
	}
	if _, err := gometrics.NewGlobal(&gometrics.Config{TimerGranularity: time.Millisecond, FilterDefault: true}, g.raft); err != nil {
		return err
	}
	g.peer, err = peer.New(peer.Options{
		Config: c, DataDir: dir, Name: filepath.Base(dir), Tables: g.tables, Registerer: g.figures, Seed: fsm.Settings{Identity: "{client_id}", Unknown: fsm.Policy{Kind: fsm.PolicyRefuse}},
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})),
	})
	if err != nil {
		return err
	}
	if err := g.peer.Open(context.Background()); err != nil {
		return err
	}
	go boundBenchHeap()
	g.writer = newBindingWriter(g.peer, slog.New(slog.DiscardHandler), results)
	go g.writer.run(context.Background())
	out := json.NewEncoder(os.Stdout)
	if err := out.Encode(g.peer.GossipAddr()); err != nil {
		return err
	}
	for in := json.NewDecoder(os.Stdin); ; {
		var o gatewayOrder
		if err := in.Decode(&o); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		r, err := g.obey(o)
		if err != nil {
			r.Error = err.Error()
		}
		if err := out.Encode(r); err != nil {
			return err
		}
	}
}

func (g *benchGateway) obey(o gatewayOrder) (r gatewayReport, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	switch o.Do {
	case "found":
		spec := fsm.DefaultSpec()
		spec.Driver, spec.Addresses = fsm.DriverStatic, map[fsm.NodeName]string{"n1": "127.0.0.1:1883"}
		if _, err := g.peer.Propose(ctx, &fsm.PutCluster{Name: "west", Spec: spec}); err != nil {
			return r, err
		}
		up := []fsm.NodeChange{{Name: "n1", Address: "127.0.0.1:1883", State: fsm.NodeUp}}
		if _, err := g.peer.Propose(ctx, &fsm.UpdateNodes{Cluster: "west", Upsert: up}); err != nil {
			return r, err
		}
		_, err = g.peer.Propose(ctx, &fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"}})
	case "feed":
		err = g.feed(ctx, o.From, o.To)
		r.Lost = g.lost()
	case "profile":
		err = profile(o.Profile)
	case "await":
		err = g.await(ctx, o)
	}
	r.Cost = g.cost()
	r.Leader = g.peer.IsLeader()
	r.Checksum = g.tables.Status().Checksum.String()
	if status, e := os.ReadFile("/proc/self/status"); e == nil {
		r.RSS, r.PeakRSS = statusBytes(string(status), "RssAnon:"), statusBytes(string(status), "VmHWM:")
	}
	return r, err
}

// boundBenchHeap has the collector come as often as it does in serve (cmd/turnout/heap.go), as long as the process lives.
func boundBenchHeap() {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	for ; ; time.Sleep(time.Second) {
		metrics.Read(live)
		debug.SetGCPercent(min(100, max(25, int(100*(64<<20)/max(1, live[0].Value.Uint64())))))
	}
}

// profile begins a CPU profile of this process in a directory, or ends the one that there is.
func profile(dir string) error {
	pprof.StopCPUProfile()
	if dir == "" {
		return nil
	}
	f, err := os.Create(filepath.Join(dir, filepath.Base(os.Getenv(gatewayVariable))+".pprof"))
	if err != nil {
		return err
	}
	return pprof.StartCPUProfile(f) // which writes when it ends
}

// feed gives the devices to the writer, as fast as it takes them, and returns when it has let go of all.
func (g *benchGateway) feed(ctx context.Context, from, to int) error {
	cluster := g.tables.Topology().Cluster("west")
	at := Place{Cluster: cluster.ID, Node: cluster.Nodes[0].ID}
	tenant := new(fsm.TenantFacts).Tenant(nil)
	for topo := g.tables.Topology(); topo.Features < fsm.FeaturesFourth; {
		var err error
		if topo, err = g.tables.WaitTopology(ctx, topo); err != nil {
			return err
		}
	}
	for i := from; i < to; i++ {
		for i%256 == 0 && g.writer.depth() > bindingQueue/2 {
			if !budget.Sleep(ctx, time.Millisecond) {
				return ctx.Err()
			}
		}
		key := fsm.DeviceKey(fmt.Sprintf("plant-%08d-device-m041", i))
		g.writer.add(record{fsm.Binding{Key: key, Cluster: at.Cluster, Node: at.Node}, tenant})
	}
	for g.writer.depth() > 0 {
		if !budget.Sleep(ctx, time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

// lost is the number of bindings that were dropped for one reason or another.
func (g *benchGateway) lost() (n float64) {
	families, _ := g.figures.Gather()
	for _, family := range families {
		if family.GetName() != "results" {
			continue
		}
		for _, m := range family.GetMetric() {
			switch m.GetLabel()[0].GetValue() {
			case recordFull, recordFailed, recordUnknown, bindingStale:
				n += m.GetCounter().GetValue()
			}
		}
	}
	return n
}

func (g *benchGateway) await(ctx context.Context, o gatewayOrder) error {
	for {
		st, nodes := g.tables.Status(), 0
		for _, c := range g.tables.Topology().Clusters {
			nodes += len(c.Nodes)
		}
		if g.peer.CaughtUp() && st.Devices >= o.Devices && nodes >= o.Nodes {
			return nil
		}
		if !budget.Sleep(ctx, 5*time.Millisecond) {
			return fmt.Errorf("%d devices at index %d, complete %v: %w", st.Devices, st.Checksum.Index, g.peer.CaughtUp(), ctx.Err())
		}
	}
}

// statusBytes finds a figure in proc_pid_status(5).
func statusBytes(status, name string) int64 {
	_, rest, _ := strings.Cut(status, name)
	fields := strings.Fields(rest)
	if len(fields) == 0 {
		return 0
	}
	kb, _ := strconv.ParseInt(fields[0], 10, 64)
	return kb << 10
}
