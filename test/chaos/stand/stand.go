//go:build linux

// Package stand is the world of a chaos run in docker containers: five gateways behind HAProxy in plain TCP mode, two broker clusters of three nodes,
// each with a management API, two whose nodes the tables list, of mosquitto and of a fake broker, devices and operators, on a private network with fixed
// addresses. The gateways run from the image that is shipped, everything else from one for tests. Nothing is published on this machine; whoever drives the
// stand speaks to the containers' addresses.
//
// Close removes everything, and New what an aborted run left. One run at a time is possible on a machine.
//
// What breaks a part and what mends it stands side by side. When to do what, and what may follow from it, is decided elsewhere.
package stand

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// Options describe a stand.
type Options struct {
	Turnout string // image of the gateways, as make image builds it; required
	Around  string // image of everything else, as make image-test builds it; required
	Host    string // static binary of test/chaos/host, for what runs on this machine; required
	Load    Load
	Log     func(format string, args ...any)
}

// Load is what the load does.
type Load struct {
	Seed    uint64
	Devices int           // at the beginning, which stay
	Arrival time.Duration // from one new device to the next
	Life    time.Duration // of those
	Pace    time.Duration // from one message to the next, in either direction of a session
	Stay    time.Duration // mean length of a session
	Clients int           // of the admin API, whose history must be linearizable
	Epoch   time.Duration // for which those use the same records
}

// Stand is the whole. Its methods may be called from two goroutines at once as long as one has the gateways and the other the broker clusters.
type Stand struct {
	Gateways []*Gateway // that are to serve
	Clusters []*Cluster
	Records  string // directory of recordings

	options Options
	dir     string
	locked  *os.File
	network string
	base    string // of addresses
	token   string // of the admin API
	proxy   *container
	statics []*static
	load    *container
	first   []*Gateway       // the first five, for whoever does not have the gateways
	spare   map[int]*Gateway // beyond those, by number
	missing map[need]string
}

// values is how many clusters the linearizable records may name.
const values = 40

// New removes what is left of an aborted run, and brings everything up. When it fails nothing is left either.
func New(ctx context.Context, o Options) (*Stand, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("only root may mount data volumes and break networks")
	}
	s := &Stand{options: o, dir: filepath.Join(os.TempDir(), "turnout-chaos"), spare: map[int]*Gateway{}}
	s.Records = filepath.Join(s.dir, "record")
	var err error
	if s.locked, err = lock(s.dir); err != nil {
		return nil, err
	}
	if err := s.up(ctx); err != nil {
		return nil, errors.Join(err, s.Close(context.WithoutCancel(ctx)))
	}
	return s, nil
}

// Close removes everything but the images.
func (s *Stand) Close(ctx context.Context) error {
	err := removeLeftovers(ctx)
	for _, g := range s.Gateways {
		err = errors.Join(err, g.volume.close())
		g.Client.Close()
	}
	for n, g := range s.spare {
		if n > len(s.Gateways) {
			err = errors.Join(err, g.volume.close())
			g.Client.Close()
		}
	}
	return errors.Join(err, clearDirectory(s.dir), os.Remove(s.dir), s.locked.Close())
}

// address returns that of a host by its number, which is the last two bytes.
func (s *Stand) address(host int) string { return fmt.Sprintf("%s%d.%d", s.base, host>>8, host&0xff) }

func (s *Stand) up(ctx context.Context) error {
	if err := errors.Join(removeLeftovers(ctx), clearDirectory(s.dir)); err != nil {
		return err
	}
	for _, d := range []string{"config", "data", "record", "result"} {
		if err := os.MkdirAll(filepath.Join(s.dir, d), 0o755); err != nil {
			return err
		}
	}
	err := errors.Join(os.Chmod(s.Records, 0o777), os.Chmod(filepath.Join(s.dir, "result"), 0o777))
	if err != nil {
		return err
	}
	if s.network, s.base, err = createNetwork(ctx); err != nil {
		return err
	}
	for i, name := range []string{"red", "blue"} {
		c, err := s.newCluster(name, clusterHosts*(i+1))
		if err != nil {
			return err
		}
		s.Clusters = append(s.Clusters, c)
	}
	s.Clusters[0].Standby = s.Clusters[1].Name
	if s.statics, err = s.newStatics(); err != nil {
		return err
	}
	steps := []struct {
		name string
		do   func(context.Context) error
	}{
		{"broker clusters", func(ctx context.Context) error { return each(s.Clusters, func(c *Cluster) error { return c.up(ctx) }) }},
		{"static broker clusters", func(ctx context.Context) error { return each(s.statics, func(c *static) error { return c.up(ctx) }) }},
		{"what this machine has", func(ctx context.Context) error {
			s.look(ctx, s.Clusters[0].manager)
			return s.Clusters[0].manager.do(ctx, "restart", "--time", "1") // rid of what was tried on it
		}},
		{"certificates, gossip key and token", s.makeSecrets},
		{"gateways", s.gatewaysUp},
		{"load balancer", s.proxyUp},
		{"clusters in the tables", s.announce},
	}
	for _, step := range steps {
		began := time.Now()
		if err := step.do(ctx); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		s.options.Log("%s: %.1fs", step.name, time.Since(began).Seconds())
	}
	return nil
}

// gatewaysUp starts the founders, and the others once there is a cluster to join.
func (s *Stand) gatewaysUp(ctx context.Context) error {
	for n := 1; n <= beginners; n++ {
		g, err := s.newGateway(n)
		if err != nil {
			return err
		}
		s.Gateways = append(s.Gateways, g)
	}
	all := s.Gateways
	s.first = all
	if err := each(all, func(g *Gateway) error { return g.container.create(ctx) }); err != nil {
		return err
	}
	s.Gateways = all[:voters]
	err := errors.Join(s.Start(ctx, s.Gateways...), s.Settle(ctx))
	s.Gateways = all
	if err != nil {
		return err
	}
	return errors.Join(s.Start(ctx, all[voters:]...), s.Settle(ctx))
}

func (s *Stand) proxyUp(ctx context.Context) error {
	all := append([]*Gateway(nil), s.Gateways...)
	for n := len(all) + 1; n <= mostGateways; n++ { // those to come, which are down until then
		all = append(all, &Gateway{Name: gatewayName(n), Address: s.address(10 + n)})
	}
	if err := os.WriteFile(filepath.Join(s.dir, "config", "haproxy.cfg"), []byte(haproxyConfig(all)), 0o644); err != nil {
		return err
	}
	s.proxy = &container{
		name: "haproxy", address: s.address(10), network: s.network, image: s.options.Around,
		mounts: []string{filepath.Join(s.dir, "config") + ":/config:ro"}, command: []string{"/haproxy", "-db", "-f", "/config/haproxy.cfg"},
	}
	return s.proxy.run(ctx)
}

// announce tells the gateways of the clusters, and waits until they know the nodes.
func (s *Stand) announce(ctx context.Context) error {
	for _, c := range slices.Backward(s.Clusters) { // a standby has to be there first
		if err := c.announce(ctx); err != nil {
			return err
		}
	}
	none := uint32(0)
	for i := range values {
		spec := client.ClusterSpec{Driver: "static", Addresses: map[string]string{"n": "127.0.0.1:1"}, Weight: &none}
		if _, err := s.Gateways[0].Client.PutCluster(ctx, valueName(i), spec, client.WriteOptions{}); err != nil {
			return err
		}
	}
	if err := each(s.statics, func(c *static) error { return s.announceStatic(ctx, c) }); err != nil {
		return err
	}
	return until(ctx, "nodes of the clusters", time.Minute, func() error {
		for _, c := range s.Clusters {
			nodes, err := s.Gateways[0].Client.Nodes(ctx, c.Name)
			if err != nil || len(nodes) != len(c.Nodes) {
				return errors.Join(err, fmt.Errorf("%s has %d nodes", c.Name, len(nodes)))
			}
		}
		return nil
	})
}

func valueName(i int) string { return fmt.Sprintf("value-%d", i+1) }

// StartLoad lets the load begin.
func (s *Stand) StartLoad(ctx context.Context) error {
	o := s.options.Load
	gateways := map[string]string{}
	for _, g := range s.Gateways {
		gateways[g.Name] = g.URL
	}
	var clusters, names []string
	for _, c := range s.Clusters {
		clusters = append(clusters, c.Name)
	}
	for i := range values {
		names = append(names, valueName(i))
	}
	text, err := json.Marshal(map[string]any{
		"seed": o.Seed, "entrance": fmt.Sprintf("%s:%d", s.proxy.address, mqttPort), "admin": fmt.Sprintf("http://%s:%d", s.proxy.address, apiPort),
		"gateways": gateways, "token": s.token, "devices": o.Devices, "arrival": o.Arrival, "life": o.Life, "pace": o.Pace, "stay": o.Stay, "clusters": clusters,
		"values": names, "clients": o.Clients, "epoch": o.Epoch,
	})
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(s.dir, "config", "load.json"), text, 0o644); err != nil {
		return err
	}
	s.load = &container{
		name: "load", address: s.address(9), network: s.network, image: s.options.Around,
		mounts:  []string{filepath.Join(s.dir, "config") + ":/config:ro", s.Records + ":/record"},
		command: []string{"/host", "load", "-record", "/record", "-config", "/config/load.json", "-control", fmt.Sprintf(":%d", controlPort)},
	}
	if err := s.load.run(ctx); err != nil {
		return err
	}
	return until(ctx, "the load", time.Minute, func() error { return s.tellLoad(ctx, http.MethodGet, "ready", 10*time.Second) })
}

// QuiesceLoad ends writes and arrivals. What has not come to its end within that time is told by the error.
func (s *Stand) QuiesceLoad(ctx context.Context, within time.Duration) error {
	return s.tellLoad(ctx, http.MethodPost, "quiesce", within)
}

// FinishLoad ends the devices and has everything written down. Records are read through a leader: without one it ends by the bound.
func (s *Stand) FinishLoad(ctx context.Context, within time.Duration) error {
	return errors.Join(s.tellLoad(ctx, http.MethodPost, "finish", within), s.load.stop(ctx))
}

// overdue is how much longer than it may take the answer of the load is waited for.
const overdue = 30 * time.Second

func (s *Stand) tellLoad(ctx context.Context, method, step string, within time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, within+overdue)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, fmt.Sprintf("http://%s:%d/%s?within=%s", s.load.address, controlPort, step, within), nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		why, _ := io.ReadAll(io.LimitReader(resp.Body, 4096)) // what has come of it will do
		return fmt.Errorf("load: %s within %s: %s", step, within, strings.TrimSpace(string(why)))
	}
	return nil
}

// Logs returns what every container printed, by name, newest lines only.
func (s *Stand) Logs(ctx context.Context) map[string]string {
	out := map[string]string{}
	names, err := labelledNames(ctx)
	if err != nil {
		return out
	}
	for _, name := range names {
		text, err := combined(ctx, "docker", "logs", "--tail", "20000", name)
		if err != nil {
			text += err.Error()
		}
		out[name] = text
	}
	return out
}

// each calls f for all of them at once.
func each[T any](all []T, f func(T) error) error {
	errs := make([]error, len(all))
	var wg sync.WaitGroup
	for i, one := range all {
		wg.Go(func() { errs[i] = f(one) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
