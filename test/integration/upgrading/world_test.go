//go:build integration && linux

// Package upgrading replaces the processes of real gateways under traffic. Mosquitto's logs, the devices and a webhook
// receiver judge the result.
package upgrading

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// world is three gateways before two Mosquittos. They reach the second one over TLS.
type world struct {
	t           testing.TB
	ctx         context.Context
	dir         string
	programs    [2]string // copies of the product, which are installed in turn
	authority   *harness.Authority
	certificate harness.Certificate
	gateways    []*gateway
	brokers     []*harness.MosquittoServer
	webhook     receiver

	adjustTLS func(*tls.Config) // of each new device; may be nil
}

func newWorld(t testing.TB) *world { return newWorldOf(t, current, current, current) }

// newWorldOf starts a gateway for each release in the list.
func newWorldOf(t testing.TB, releases ...release) *world {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	t.Cleanup(cancel)
	w := &world{t: t, ctx: ctx, dir: t.TempDir()}
	var files syscall.Rlimit // Go has raised its own limit, but Mosquitto inherits only one that is set explicitly
	w.must(syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files))
	w.must(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files))
	program, err := os.ReadFile(cmp.Or(os.Getenv("TEST_TURNOUT_BINARY"), "../../../bin/turnout"))
	if err != nil {
		t.Fatalf("run make build first: %v", err)
	}
	for i := range w.programs {
		w.programs[i] = filepath.Join(w.dir, fmt.Sprint("turnout-", i))
		syscall.ForkLock.RLock() // a child of another test that inherits the open file would make the program busy
		err := os.WriteFile(w.programs[i], program, 0o700)
		syscall.ForkLock.RUnlock()
		w.must(err)
	}
	w.authority, err = harness.NewAuthority(w.dir)
	w.must(err)
	w.certificate, err = w.authority.Issue("server")
	w.must(err)
	server := httptest.NewServer(&w.webhook)
	t.Cleanup(server.Close)
	w.must(os.WriteFile(filepath.Join(w.dir, "secret"), []byte("0123456789abcdef0123456789abcdef\n"), 0o600))
	gossip := w.choosePorts(len(releases))
	for i := range gossip {
		w.gateways = append(w.gateways, w.startGateway(i, gossip, server.URL, releases[i]))
	}
	w.awaitFleet()
	w.addCluster("plain", nil)
	secure := &client.UpstreamTLS{CA: "file:" + w.authority.CAFile(), HandOver: true}
	if cmp.Or(releases...) != current {
		secure = nil // an older release holds the switch back
	}
	w.addCluster("secure", secure)
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// await is await.Nil with longer pauses, for conditions that are expensive to test.
func (w *world) await(what string, check func() error) {
	w.t.Helper()
	await.Nil(w.t, what, func() error {
		err := check()
		if err != nil {
			time.Sleep(50 * time.Millisecond)
		}
		return err
	})
}

func (w *world) choosePorts(n int) []int {
	ports, err := harness.FreePorts(n)
	w.must(err)
	return ports
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }

// awaitFleet waits until each gateway is ready, knows a leader and sees all voters alive.
func (w *world) awaitFleet() {
	for _, g := range w.gateways {
		w.await(g.name+" to be well", func() error {
			status, err := g.api.Status(w.ctx)
			if err != nil || len(status.NotReady) > 0 || status.Leader == "" {
				return fmt.Errorf("%+v, %v", status, err)
			}
			g.id = status.ID
			all, err := g.api.Gateways(w.ctx)
			unwell := func(g client.Gateway) bool { return g.Role != "voter" || g.Liveness != "alive" }
			if len(all) != len(w.gateways) || slices.ContainsFunc(all, unwell) {
				return fmt.Errorf("%+v, %v", all, err)
			}
			return nil
		})
	}
}

// addCluster starts a Mosquitto. A subscriber makes it log every will that it publishes.
func (w *world) addCluster(name string, secure *client.UpstreamTLS) {
	ports := w.choosePorts(2)
	_, measuring := w.t.(*testing.B)
	broker, err := harness.MosquittoWith(w.ctx, harness.MosquittoWithOptions{
		Dir: w.dir, NoPacketLog: measuring,
		Listeners: []harness.MosquittoListener{{Port: ports[0]}, {Port: ports[1], Certificate: &w.certificate}},
	})
	w.must(err)
	w.t.Cleanup(func() { _ = broker.Kill9() })
	w.brokers = append(w.brokers, broker)
	watcher, err := harness.ConnectDevice(w.ctx, harness.DeviceOptions{
		Address: broker.Address(), ClientID: "watcher", CleanStart: true, KeepAlive: 3600, Subscribe: []string{"wills/#"},
	})
	w.must(err)
	w.t.Cleanup(func() { watcher.Disconnect() })
	spec := client.ClusterSpec{Driver: "static", Addresses: map[string]string{"n": broker.Address()}, TLS: secure}
	if secure != nil {
		spec.Addresses["n"] = loopback(ports[1])
	}
	w.await("cluster "+name, func() error {
		_, err := w.gateways[0].api.PutCluster(w.ctx, name, spec, client.WriteOptions{})
		return err
	})
	for _, g := range w.gateways {
		w.await("the node of "+name, func() error {
			if nodes, err := g.api.Nodes(w.ctx, name); len(nodes) != 1 || nodes[0].State != "up" {
				return fmt.Errorf("%v, %v", nodes, err)
			}
			return nil
		})
	}
}

// logged is what the brokers' logs say about one client.
type logged struct{ broker, connects, publishes, wills int }

func (w *world) readBrokerLogs() map[string]logged {
	all := map[string]logged{}
	for i, broker := range w.brokers {
		ids, err := broker.ClientsSeen()
		w.must(err)
		for _, id := range ids {
			l := all[id]
			l.broker, l.connects = i, l.connects+1
			all[id] = l
		}
		text, err := os.ReadFile(broker.LogFile())
		w.must(err)
		for line := range strings.Lines(string(text)) {
			if _, rest, ok := strings.Cut(line, "Received PUBLISH from "); ok {
				id, _, _ := strings.Cut(rest, " ")
				l := all[id]
				l.publishes++
				all[id] = l
			} else if _, rest, ok := strings.Cut(line, "'wills/"); ok {
				id, _, _ := strings.Cut(rest, "'")
				l := all[id]
				l.wills++
				all[id] = l
			}
		}
	}
	return all
}

// receiver collects the events of the webhook.
type receiver struct {
	down atomic.Bool

	mu     sync.Mutex
	seen   map[string]bool // a delivery may be repeated, with the same source and ID
	events []string        // such as "device.online meter-7"
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	var batch []struct{ Source, ID, Type, Subject string }
	if err := json.NewDecoder(req.Body).Decode(&batch); err != nil || r.down.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.seen == nil {
		r.seen = map[string]bool{}
	}
	for _, e := range batch {
		if !r.seen[e.Source+e.ID] {
			r.seen[e.Source+e.ID] = true
			r.events = append(r.events, strings.TrimPrefix(e.Type, "turnout.")+" "+e.Subject)
		}
	}
}

// awaitEvents waits for an event of a type about each device, and removes these events.
func (w *world) awaitEvents(kind string, devices []*device) {
	w.t.Helper()
	due := map[string]bool{}
	for _, d := range devices {
		due[kind+" "+d.id] = true
	}
	w.await("webhook events", func() error {
		w.webhook.mu.Lock()
		defer w.webhook.mu.Unlock()
		w.webhook.events = slices.DeleteFunc(w.webhook.events, func(e string) bool {
			defer delete(due, e)
			return due[e]
		})
		for e := range due {
			return fmt.Errorf("%d are missing, such as %s", len(due), e)
		}
		return nil
	})
}

// expectNoEvents fails if the webhook has reported anything that awaitEvents did not ask for.
func (w *world) expectNoEvents() {
	w.t.Helper()
	w.webhook.mu.Lock()
	defer w.webhook.mu.Unlock()
	if n := len(w.webhook.events); n > 0 {
		w.t.Fatalf("the webhook reported %d unexpected events: %q", n, w.webhook.events[:min(n, 10)])
	}
}
