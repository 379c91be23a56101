package main

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"text/template"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// proxy is a started proxy.
type proxy struct {
	name     string
	process  *harness.Process
	plain    string // host:port for MQTT
	tls      string // host:port for MQTT over TLS
	movable  string // the same with tls.hand_over; only Turnout has it
	resuming string // the same with session tickets
	noRing   string // why Turnout does not use io_uring
	log      *tail
	remove   string // directory to remove at the end
}

// maxConnections is what HAProxy may have open at once: two descriptors each of the 20 000 of a process.
const maxConnections = 9900

//go:embed haproxy.cfg.tmpl
var haproxyText string

//go:embed turnout.yaml.tmpl
var turnoutText string

var (
	haproxyTemplate = template.Must(template.New("haproxy.cfg").Parse(haproxyText))
	turnoutTemplate = template.Must(template.New("turnout.yaml").Parse(turnoutText))
)

// starter starts a proxy of one kind.
type starter struct {
	name  string
	start func(w *world, ctx context.Context) (*proxy, error)
}

var (
	haproxyStarter = starter{"HAProxy", (*world).startHAProxy}
	turnoutStarter = starter{"Turnout", (*world).startTurnout}
	epollStarter   = starter{withoutRing, (*world).startWithoutRing}
)

func (p *proxy) pid() int { return p.process.Pid() }

// stop ends the proxy at once.
func (p *proxy) stop() {
	_ = p.process.Kill9()
	if p.remove != "" {
		_ = os.RemoveAll(p.remove)
	}
}

// explain adds what the proxy printed last to an error.
func (p *proxy) explain(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w; it said last: %s", p.name, err, p.log)
}

func render(t *template.Template, values any) (string, error) {
	var b bytes.Buffer
	if err := t.Execute(&b, values); err != nil {
		return "", fmt.Errorf("write %s: %w", t.Name(), err)
	}
	return b.String(), nil
}

type haproxyValues struct {
	Threads, MaxConnections, Plain, TLS int
	Certificate                         string
	Nodes                               []string
	Resuming                            int // port
}

func (w *world) startHAProxy(ctx context.Context) (*proxy, error) {
	ports, err := harness.FreePorts(3)
	if err != nil {
		return nil, err
	}
	config, err := render(haproxyTemplate, haproxyValues{w.threads, maxConnections, ports[0], ports[1], w.certificate.BothFile, w.nodes, ports[2]})
	if err != nil {
		return nil, err
	}
	p := &proxy{name: "HAProxy", plain: loopback(ports[0]), tls: loopback(ports[1]), resuming: loopback(ports[2]), log: &tail{}}
	p.process, err = harness.HAProxyWith(ctx, harness.HAProxyWithOptions{Dir: w.dir, Config: config, Ports: ports, Log: p.log})
	if err != nil {
		return nil, p.explain(err)
	}
	return p, nil
}

type turnoutValues struct {
	Name, Data                    string
	Plain, TLS, API, Peer, Gossip int
	Certificate                   harness.Certificate
	Join                          string
	Expect                        int
	Movable, Resuming             int // ports
}

func (w *world) startTurnout(ctx context.Context) (*proxy, error) {
	all, err := w.startTurnouts(ctx, 1)
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

const withoutRing = "Turnout without io_uring"

func (w *world) startWithoutRing(ctx context.Context) (*proxy, error) {
	all, err := w.startTurnouts(ctx, 1, "io_uring: false")
	if err != nil {
		return nil, err
	}
	all[0].name = withoutRing
	return all[0], nil
}

// startTurnouts starts gateways that found a cluster together: 1, 3 or 5. settings are more lines of their configuration.
func (w *world) startTurnouts(ctx context.Context, n int, settings ...string) (all []*proxy, err error) {
	defer func() {
		if err != nil {
			for _, p := range all {
				err = p.explain(err)
				p.stop()
			}
			all = nil
		}
	}()
	const each = 7
	ports, err := harness.FreePorts(each * n)
	if err != nil {
		return nil, err
	}
	var join []string
	for i := range n {
		join = append(join, strconv.Quote(loopback(ports[i*each+4])))
	}
	for i := range n {
		q := ports[i*each:]
		data, err := os.MkdirTemp(w.dir, "turnout-")
		if err != nil {
			return all, err
		}
		p := &proxy{name: "Turnout", plain: loopback(q[0]), tls: loopback(q[1]), movable: loopback(q[5]), log: &tail{}, remove: data}
		p.resuming = loopback(q[6])
		text, err := render(turnoutTemplate, turnoutValues{
			fmt.Sprintf("gw-%d", i+1), filepath.Join(data, "data"), q[0], q[1], q[2], q[3], q[4], w.certificate, strings.Join(join, ", "), n, q[5], q[6]})
		if err != nil {
			return all, err
		}
		config := filepath.Join(data, "turnout.yaml")
		if err := os.WriteFile(config, []byte(text+strings.Join(settings, "\n")), 0o600); err != nil {
			return all, fmt.Errorf("write config: %w", err)
		}
		p.process, err = harness.StartProcess(ctx, harness.ProcessOptions{
			Path: w.turnout, Args: []string{"serve", "--config", config}, Dir: w.dir, Log: p.log,
			Env: []string{"GOMAXPROCS=" + strconv.Itoa(w.threads)},
		})
		if err != nil {
			return all, fmt.Errorf("start gateway: %w", err)
		}
		all = append(all, p)
	}
	for i, p := range all {
		if err := w.prepare(ctx, p, loopback(ports[i*each+2]), i == 0); err != nil {
			return all, err
		}
	}
	return all, nil
}

// prepare waits until a gateway is ready and, once for all of them, names the brokers: unknown devices go to their cluster.
func (w *world) prepare(ctx context.Context, p *proxy, api string, first bool) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	admin, err := client.New(client.Options{URL: "http://" + api, Timeout: 10 * time.Second})
	if err != nil {
		return err
	}
	defer admin.Close()
	var ended error
	err = harness.Eventually(ctx, "the gateway to be ready", func() (bool, string) {
		select {
		case <-p.process.Exited():
			ended = fmt.Errorf("wait for gateway: it ended: %v", p.process.ExitError())
			return true, ""
		default:
		}
		r, err := admin.Ready(ctx)
		return err == nil && r.Ready, fmt.Sprint(r, err)
	})
	if err := errors.Join(ended, err); err != nil {
		return err
	}
	status, err := admin.Status(ctx)
	if err != nil {
		return err
	}
	p.noRing = status.IOReason
	if first {
		addresses := map[string]string{}
		for i, node := range w.nodes {
			addresses[fmt.Sprintf("node-%d", i)] = node
		}
		if _, err := admin.PutCluster(ctx, "site", client.ClusterSpec{Driver: "static", Addresses: addresses}, client.WriteOptions{WaitAll: true}); err != nil {
			return err
		}
		if _, err := admin.PutPolicy(ctx, client.PolicyPut{Policy: "cluster", Cluster: "site"}, client.WriteOptions{WaitAll: true}); err != nil {
			return err
		}
	}
	return harness.Eventually(ctx, "the broker nodes", func() (bool, string) {
		nodes, err := admin.Nodes(ctx, "site")
		return err == nil && len(nodes) == len(w.nodes), fmt.Sprint(nodes, err)
	})
}

// tail keeps the end of what a process prints.
type tail struct {
	mu sync.Mutex
	b  []byte
}

// Write implements io.Writer.
func (t *tail) Write(p []byte) (int, error) {
	const most = 1 << 10
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b = append(t.b, p...)
	if len(t.b) > most {
		t.b = append(t.b[:0], t.b[len(t.b)-most:]...)
	}
	return len(p), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return strings.TrimSpace(string(t.b))
}
