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
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/chaos/traffic"
)

// Options describe a stand.
type Options struct {
	Turnout string // image of the gateways, as make image builds it; required
	Around  string // image of everything else, as make image-test builds it; required
	Host    string // static binary of test/chaos/host, for what runs on this machine; required
	Load    Load
	Log     func(format string, args ...any)

	OfflineAfter time.Duration // of the webhook; required
	Registry     bool          // the registry of the load places unknown devices, not the weights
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

// Stand is the whole. Its methods may be called from three goroutines at once: one each for gateways, broker clusters and load.
type Stand struct {
	roaming roaming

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
	traffic *traffic.Traffic // nil before StartTraffic
	first   []*Gateway       // the first five, for whoever does not have the gateways
	spare   map[int]*Gateway // beyond those, by number
	missing map[need]string

	addressMu sync.Mutex // guards the Client of a gateway for goroutines that do not have the gateways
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
	for _, g := range s.Gateways {
		all = append(all, &Gateway{Name: g.Name + "-moved", Address: s.OtherAddress(g)})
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
		if err := errors.Join(c.announce(ctx), c.announceMirror(ctx)); err != nil {
			return err
		}
	}
	sink := &container{ // answers the probes of clusters that only records name
		name: "values", address: s.address(23), network: s.network, image: s.options.Around,
		command: []string{"/turnout-bench", "broker", "--listen", fmt.Sprintf(":%d", mqttPort)},
	}
	if err := errors.Join(sink.run(ctx), s.announceRegistry(ctx)); err != nil {
		return err
	}
	none, address := uint32(0), fmt.Sprintf("%s:%d", sink.address, mqttPort)
	for i := range values {
		spec := client.ClusterSpec{Driver: "static", Addresses: map[string]string{"n": address}, Weight: &none}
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
