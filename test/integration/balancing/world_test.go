//go:build integration

// Package balancing tests how new gateways and clusters get their devices: with the command line, HAProxy and Mosquitto.
package balancing

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/fleet"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "4") // the tests mostly wait; the command line can still override this
	m.Run()
}

// world has four gateways behind HAProxy, of which three run, and the cluster west.
type world struct {
	t       *testing.T
	ctx     context.Context
	fleet   *fleet.Fleet
	haproxy string // its address for devices
	log     string // HAProxy's file
	brokers map[string]*harness.MosquittoServer
	devices int
	online  atomic.Int64
	wills   atomic.Int64
}

func newWorld(t *testing.T, algorithm string) *world {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	w := &world{t: t, ctx: ctx, brokers: map[string]*harness.MosquittoServer{}}
	var err error
	w.fleet, err = fleet.New(fleet.Options{Gateways: 4, Dir: t.TempDir()})
	w.must(err)
	t.Cleanup(func() {
		soon, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		_ = w.fleet.Close(soon)
	})
	for _, g := range w.fleet.Gateways()[:3] {
		w.must(g.Start(ctx))
	}
	w.must(w.fleet.WaitReady(ctx))
	w.startHAProxy(algorithm)
	w.await("the latest feature level", func() (bool, string) {
		out, err := w.try("turnout settings set --close-rate 1000 --rebalance-warm-up 1")
		return err == nil, out
	})
	w.addCluster("west", "")
	w.run("turnout policy set cluster west --wait all")
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) await(what string, holds func() (bool, string)) {
	w.t.Helper()
	w.must(harness.Eventually(w.ctx, what, holds))
}

func (w *world) startHAProxy(algorithm string) {
	ports, err := harness.FreePorts(1)
	w.must(err)
	dir := w.t.TempDir()
	w.haproxy, w.log = fmt.Sprint("127.0.0.1:", ports[0]), filepath.Join(dir, "log")
	config := fmt.Sprintf(`global
 maxconn 1000
 nbthread 1
listen mqtt
 mode tcp
 timeout connect 10s
 timeout check 10s
 timeout client 1h
 timeout server 1h
 option httpchk
 http-check send meth GET uri /readyz ver HTTP/1.1 hdr Host localhost
 bind %s
 balance %s
 hash-type consistent
`, w.haproxy, algorithm)
	for _, g := range w.fleet.Gateways() {
		port := g.URL()[strings.LastIndex(g.URL(), ":")+1:]
		config += fmt.Sprintf(" server %s %s check port %s inter 300ms rise 1\n", g.Name, g.MQTT(), port)
	}
	log, err := os.Create(w.log)
	w.must(err)
	p, err := harness.HAProxyWith(w.ctx, harness.HAProxyWithOptions{Dir: dir, Config: config, Ports: ports, Log: log})
	w.must(err)
	w.t.Cleanup(func() { _, _ = p.Kill9(), log.Close() })
	w.awaitHAProxy("gw-4 is DOWN")
}

func (w *world) awaitHAProxy(line string) {
	w.await(line, func() (bool, string) {
		text, _ := os.ReadFile(w.log)
		return strings.Contains(string(text), line), string(text)
	})
}

func (w *world) addGateway() {
	w.must(w.fleet.Gateways()[3].Start(w.ctx))
	w.awaitHAProxy("gw-4 is UP")
}

func (w *world) addCluster(name, flags string) {
	ports, err := harness.FreePorts(1)
	w.must(err)
	broker, err := harness.Mosquitto(w.ctx, harness.MosquittoOptions{Port: ports[0], Dir: w.t.TempDir()})
	w.must(err)
	w.brokers[name] = broker
	w.t.Cleanup(func() { _ = broker.Kill9() })
	watcher, err := harness.ConnectDevice(w.ctx, harness.DeviceOptions{
		Address: broker.Address(), ClientID: "watcher", Subscribe: []string{"will"}, OnMessage: func(harness.Message) { w.wills.Add(1) },
	})
	w.must(err)
	w.t.Cleanup(watcher.Kill)
	w.run(fmt.Sprintf("turnout cluster add %s --node n=%s --wait all %s", name, broker.Address(), flags))
	w.awaitOutput("turnout cluster node list "+name, " up ")
}

// try runs lines in a shell.
func (w *world) try(lines string) (string, error) {
	bin, err := filepath.Abs("../../../bin")
	w.must(err)
	cmd := exec.CommandContext(w.ctx, "sh", "-ec", lines)
	cmd.Env, cmd.WaitDelay = []string{"PATH=" + bin, "TURNOUT_URL=" + w.fleet.Gateways()[0].URL()}, time.Second
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (w *world) run(lines string) string {
	w.t.Helper()
	out, err := w.try(lines)
	w.t.Logf("$ %s\n%s", lines, out)
	w.must(err)
	return out
}

func (w *world) wantOutput(line, want string) {
	w.t.Helper()
	if !strings.Contains(w.run(line), want) {
		w.t.Fatalf("the output lacks %q", want)
	}
}

func (w *world) awaitOutput(line, want string) {
	w.t.Helper()
	w.await(want, func() (bool, string) {
		time.Sleep(200 * time.Millisecond) // each try is a process
		out, _ := w.try(line)
		return strings.Contains(out, want), out
	})
}

// connectDevices starts devices with wills, which reconnect through HAProxy until the test ends.
func (w *world) connectDevices(kind string, n int) {
	var running sync.WaitGroup
	w.t.Cleanup(running.Wait)
	for i := range n {
		o := harness.DeviceOptions{
			Address: w.haproxy, ClientID: fmt.Sprint("dev-", kind, "-", i), Version: byte(4 + i%2),
			Will: &harness.Message{Topic: "will", Payload: []byte("gone")},
		}
		running.Go(func() {
			for ; w.ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
				if d, err := harness.ConnectDevice(w.ctx, o); err == nil {
					w.online.Add(1)
					select {
					case <-d.Done():
					case <-w.ctx.Done():
					}
					w.online.Add(-1)
					d.Kill()
				}
			}
		})
	}
	w.devices += n
	w.awaitDevices()
}

func (w *world) awaitDevices() {
	w.await("all devices", func() (bool, string) { return int(w.online.Load()) == w.devices, fmt.Sprint(w.online.Load()) })
}

// countConnects reads from a broker's log how often each device has connected.
func (w *world) countConnects(cluster string) map[string]int {
	text, err := os.ReadFile(w.brokers[cluster].LogFile())
	w.must(err)
	counts := map[string]int{}
	for line := range strings.Lines(string(text)) {
		if _, rest, ok := strings.Cut(line, " as dev-"); ok {
			counts[strings.Fields(rest)[0]]++
		}
	}
	return counts
}

// wantReconnects checks that at most so many devices have reconnected, all of the kind "pump", none twice, and without wills.
func (w *world) wantReconnects(most int) {
	w.t.Helper()
	w.awaitDevices()
	total := 0
	for id, n := range w.countConnects("west") {
		if total += n - 1; n > 2 || n > 1 && !strings.HasPrefix(id, "pump") {
			w.t.Errorf("%s has connected %d times", id, n)
		}
	}
	w.t.Logf("%d reconnects, %d wills", total, w.wills.Load())
	if total == 0 || total > most || w.wills.Load() > 0 {
		w.t.Errorf("want 1 to %d reconnects and no will", most)
	}
}

func (w *world) wantEvenGateways() {
	w.t.Helper()
	counts, err := w.fleet.Gateways()[0].API().SessionCounts(w.ctx)
	w.must(err)
	mean, even := w.devices/4, 0
	for _, g := range counts.Gateways {
		if max(g.Sessions-mean, mean-g.Sessions) <= mean/10 {
			even++
		}
	}
	if even != 4 {
		w.t.Errorf("not all gateways are within 10 %% of %d sessions: %+v", mean, counts.Gateways)
	}
}
