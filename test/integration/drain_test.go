//go:build integration

package integration

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// ferry is a device with a will that connects again through the load balancer whenever its connection ends.
type ferry struct {
	id   string
	told []byte // reason codes of the servers' DISCONNECTs; read it behind stop
}

// ferries keeps devices connected until stop, which waits for them.
func (w *world) ferries(number int) (all []*ferry, stop func()) {
	w.t.Helper()
	ctx, cancel := context.WithCancel(w.ctx)
	var wg sync.WaitGroup
	for i := range number {
		f := &ferry{id: fmt.Sprintf("ferry-%02d", i)}
		all = append(all, f)
		wg.Go(func() { f.sail(ctx, loopback(w.mqtt), []byte{4, 5}[i%2]) })
	}
	stop = sync.OnceFunc(func() { cancel(); wg.Wait() })
	w.t.Cleanup(stop)
	return all, stop
}

func (f *ferry) sail(ctx context.Context, address string, version byte) {
	for ctx.Err() == nil {
		var d *harness.Device
		_ = harness.Eventually(ctx, f.id+" to be connected", func() (bool, string) {
			var err error
			d, err = harness.ConnectDevice(ctx, harness.DeviceOptions{
				Address: address, ClientID: f.id, Version: version, CleanStart: true,
				Will: &harness.Message{Topic: "wills/" + f.id, Payload: []byte("gone"), QoS: 1},
			})
			return err == nil, fmt.Sprint(err)
		})
		if d == nil {
			return
		}
		select {
		case <-d.Done():
		case <-ctx.Done():
			d.Disconnect()
			return
		}
		if code, ok := d.ServerDisconnect(); ok {
			f.told = append(f.told, code)
		}
	}
}

// afloat waits until all ferries are connected through the gateways named, and through no other.
func (w *world) afloat(number int, gateways ...*gateway) {
	w.t.Helper()
	w.eventually(fmt.Sprintf("%d ferries", number), func() (bool, string) {
		page, err := gateways[0].client.SessionPage(w.ctx, client.SessionQuery{Cluster: "west", Limit: 1000})
		if err != nil {
			return false, err.Error()
		}
		ids := map[string]bool{}
		for _, s := range page.Items {
			if !slices.ContainsFunc(gateways, func(g *gateway) bool { return g.name == s.GatewayName }) {
				return false, s.ClientID + " is on " + s.GatewayName
			}
			ids[s.ClientID] = true
		}
		return len(ids) == number && len(page.Items) == number, fmt.Sprint(len(page.Items), " sessions of ", len(ids))
	})
}

// ends waits for the end of a gateway's process and returns how it ended.
func (g *gateway) ends(w *world) error {
	w.t.Helper()
	select {
	case <-g.process.Exited():
		return g.process.ExitError()
	case <-w.ctx.Done():
		w.t.Fatalf("%s does not end:\n%s", g.name, g.log)
		return nil
	}
}

func (g *gateway) signal(w *world, s syscall.Signal) {
	w.t.Helper()
	if err := syscall.Kill(g.process.Pid(), s); err != nil {
		w.t.Fatal(err)
	}
}

// TestGatewaysLeaveInOrder drains one gateway by the CLI and stops another by signal, behind a load balancer and before real brokers: the
// processes end with success, the devices are back on the others, and nobody's will fires. A third is told twice, and ends at once.
func TestGatewaysLeaveInOrder(t *testing.T) {
	const number = 18
	t.Setenv("TURNOUT_SHUTDOWN__CLOSE_RATE", "10") // for the gateways
	w := newWorld(t)
	var mourners []*harness.Device
	for _, b := range w.brokers["west"] {
		d, err := harness.ConnectDevice(w.ctx, harness.DeviceOptions{
			Address: loopback(b.opts.Port), ClientID: "mourner", Version: 5, CleanStart: true, Subscribe: []string{"wills/#"},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(d.Kill)
		mourners = append(mourners, d)
	}
	w.insist("the policy", func() error {
		_, err := w.admin.PutPolicy(w.ctx, client.PolicyPut{Policy: "cluster", Cluster: "west"}, client.WriteOptions{WaitAll: true})
		return err
	})
	ferries, stop := w.ferries(number)
	w.afloat(number, w.gateways...)

	first, second, third := w.gateways[0], w.gateways[1], w.gateways[2]
	s, err := first.client.Status(w.ctx)
	if err != nil {
		t.Fatal(err)
	}
	// A load balancer may ask the very gateway that is to go: it answers before it does.
	w.eventually("the gateway to be told", func() (bool, string) {
		out, done := w.tryTurnout("gateway", "drain", s.ID)
		if done && out != "gateway "+s.ID+": draining\n" {
			t.Errorf("gateway drain printed %q", out)
		}
		select {
		case <-first.process.Exited(): // it was told by a try whose answer came too late
			return true, ""
		default:
			return done, out
		}
	})
	if err := first.ends(w); err != nil {
		t.Errorf("the drained gateway: %v", err)
	}
	w.afloat(number, second, third)
	first.start(w)
	first.waitReady(w)

	second.signal(w, syscall.SIGTERM)
	if err := second.ends(w); err != nil {
		t.Errorf("SIGTERM: %v", err)
	}
	w.afloat(number, first, third)
	for _, g := range []*gateway{first, second} {
		if log := g.log.String(); !strings.Contains(log, "msg=drained") {
			t.Errorf("%s did not drain:\n%s", g.name, log)
		}
	}
	for i, m := range mourners {
		if err := m.Publish(w.ctx, harness.Message{Topic: "wills/mark", QoS: 1}); err != nil {
			t.Fatal(err)
		}
		if _, err := m.Await(w.ctx, func(got harness.Message) bool { return got.Topic == "wills/mark" }); err != nil {
			t.Fatal(err)
		}
		if got := m.Received(); len(got) != 1 {
			t.Errorf("wills at west-%d: %v", i+1, got)
		}
	}

	// Sessions that take longer to close, at one a second, than anybody waits.
	t.Setenv("TURNOUT_SHUTDOWN__CLOSE_RATE", "1")
	second.start(w)
	second.waitReady(w)
	for i := range 60 {
		d, err := harness.ConnectDevice(w.ctx, harness.DeviceOptions{Address: loopback(second.mqtt), ClientID: fmt.Sprintf("raft-%d", i), CleanStart: true})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(d.Kill)
	}
	second.signal(w, syscall.SIGTERM)
	w.eventually("the second gateway to be draining", func() (bool, string) {
		r, err := second.client.Ready(w.ctx)
		return err == nil && !r.Ready, fmt.Sprint(r, err)
	})
	second.signal(w, syscall.SIGTERM)
	var exit *exec.ExitError
	if err := second.ends(w); !errors.As(err, &exit) || exit.ExitCode() != 1 || !strings.Contains(second.log.String(), "second signal") {
		t.Errorf("second signal: %v\n%s", err, second.log)
	}

	stop()
	told := 0
	for _, f := range ferries {
		for _, code := range f.told {
			if code != 0x9C {
				t.Errorf("%s was told %#x", f.id, code)
			}
			told++
		}
	}
	if told == 0 {
		t.Error("no device was told to use another server")
	}
}

// TestCertificateReload replaces the certificate of a listener under a session: SIGHUP serves the new one, a broken one changes nothing, and
// the session stays.
func TestCertificateReload(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	t.Cleanup(cancel)
	w := &world{t: t, ctx: ctx, dir: t.TempDir()}
	authority, err := harness.NewAuthority(w.dir)
	if err != nil {
		t.Fatal(err)
	}
	ports, err := harness.FreePorts(5)
	if err != nil {
		t.Fatal(err)
	}
	b := &broker{name: "site-1", opts: harness.MosquittoOptions{Port: ports[0], Dir: w.dir}}
	b.start(w)
	served := harness.Certificate{CertFile: filepath.Join(w.dir, "served.crt"), KeyFile: filepath.Join(w.dir, "served.key")}
	put := func(from, to string) {
		t.Helper()
		text, err := os.ReadFile(from)
		if err == nil {
			err = os.WriteFile(to, text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	install := func(name string) {
		t.Helper()
		c, err := authority.Issue(name)
		if err != nil {
			t.Fatal(err)
		}
		put(c.CertFile, served.CertFile)
		put(c.KeyFile, served.KeyFile)
	}
	install("first")
	g := &gateway{name: "gw-1", mqtt: ports[1], api: ports[2], log: &syncBuffer{}, path: binary(t), config: filepath.Join(w.dir, "gateway.yaml")}
	text := fmt.Sprintf(`name: gw-1
data_dir: %s
listeners:
  - {name: tls, address: %q, tls: {cert_file: %q, key_file: %q}}
api: {address: %q}
peer: {address: %q, gossip_address: %q}
upstream: {allow: ["127.0.0.0/8"]}
`, filepath.Join(w.dir, "data"), loopback(g.mqtt), served.CertFile, served.KeyFile, loopback(g.api), loopback(ports[3]), loopback(ports[4]))
	if err := os.WriteFile(g.config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if g.client, err = client.New(client.Options{URL: "http://" + loopback(g.api), Timeout: 30 * time.Second}); err != nil {
		t.Fatal(err)
	}
	g.start(w)
	t.Cleanup(func() { _ = g.process.Kill9() })
	g.waitReady(w)
	w.insist("the cluster", func() error {
		_, err := g.client.PutCluster(ctx, "site", client.ClusterSpec{Driver: "static", Addresses: map[string]string{b.name: loopback(b.opts.Port)}}, client.WriteOptions{})
		return err
	})
	w.insist("the policy", func() error {
		_, err := g.client.PutPolicy(ctx, client.PolicyPut{Policy: "cluster", Cluster: "site"}, client.WriteOptions{})
		return err
	})
	w.eventually("the broker to be a node", func() (bool, string) {
		nodes, err := g.client.Nodes(ctx, "site")
		return len(nodes) == 1, fmt.Sprint(nodes, err)
	})

	// connect returns a device and the common name of the certificate that it was shown.
	connect := func(id string) (*harness.Device, string) {
		t.Helper()
		var name string
		d, err := harness.ConnectDevice(ctx, harness.DeviceOptions{Address: loopback(g.mqtt), ClientID: id, Version: 5, CleanStart: true, Dial: func(ctx context.Context, address string) (net.Conn, error) {
			c, err := (&tls.Dialer{Config: &tls.Config{RootCAs: authority.Pool(), ServerName: "localhost"}}).DialContext(ctx, "tcp", address)
			if err == nil {
				name = c.(*tls.Conn).ConnectionState().PeerCertificates[0].Subject.CommonName
			}
			return c, err
		}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(d.Kill)
		return d, name
	}
	old, name := connect("old")
	if name != "first" {
		t.Fatalf("the certificate of %q is served", name)
	}
	install("second")
	if _, name := connect("before"); name != "first" {
		t.Errorf("without SIGHUP the certificate of %q is served", name)
	}
	g.signal(w, syscall.SIGHUP)
	w.eventually("the new certificate", func() (bool, string) {
		d, name := connect("after")
		d.Disconnect()
		return name == "second", name
	})
	if err := os.WriteFile(served.CertFile, []byte("no certificate"), 0o600); err != nil {
		t.Fatal(err)
	}
	g.signal(w, syscall.SIGHUP)
	w.eventually("the complaint", func() (bool, string) {
		return strings.Contains(g.log.String(), "configuration not reloaded"), g.log.String()
	})
	if _, name := connect("behind"); name != "second" {
		t.Errorf("after a reload that failed the certificate of %q is served", name)
	}
	if err := old.Publish(ctx, harness.Message{Topic: "still/here", QoS: 1}); err != nil {
		t.Errorf("the session from before: %v", err)
	}
	g.signal(w, syscall.SIGTERM)
	if err := g.ends(w); err != nil {
		t.Errorf("SIGTERM: %v", err)
	}
}
