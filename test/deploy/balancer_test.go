//go:build integration

package deploy

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// deviceAddress is where devices of these tests dial from. Load balancers dial from 127.0.0.1.
const deviceAddress = "127.0.0.9"

// scene is one gateway before a broker, and the ports for a load balancer whose file names three gateways, of which this is the first.
type scene struct {
	t         *testing.T
	ctx       context.Context
	dir       string
	authority *harness.Authority
	admin     *client.Client // straight to the gateway
	ports     map[string]int // of the gateway, by its port in the files
	front     map[string]int // of the load balancer, likewise
	dead      int            // where nobody listens
}

func newScene(t *testing.T) *scene {
	t.Helper()
	s := &scene{t: t, ctx: bounded(t), dir: t.TempDir(), ports: map[string]int{}, front: map[string]int{}}
	ports, err := harness.FreePorts(9)
	if err != nil {
		t.Fatal(err)
	}
	for i, port := range []string{"1883", "8883", "8080"} {
		s.ports[port], s.front[port] = ports[i], ports[3+i]
	}
	s.dead = ports[6]
	if s.authority, err = harness.NewAuthority(s.dir); err != nil {
		t.Fatal(err)
	}
	cert, err := s.authority.Issue("gateway")
	if err != nil {
		t.Fatal(err)
	}
	broker, err := harness.NewBroker(harness.BrokerOptions{Name: "lab@127.0.0.1"})
	if err == nil {
		err = broker.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = broker.Close() })

	config := filepath.Join(s.dir, "turnout.yaml")
	tlsFiles := fmt.Sprintf("tls: {cert_file: %q, key_file: %q}", cert.CertFile, cert.KeyFile)
	text := fmt.Sprintf(`name: gw-1
data_dir: %q
listeners:
  - {name: mqtt, address: "127.0.0.1:%d", proxy_protocol: require, trusted: ["127.0.0.1/32"]}
  - {name: mqtts, address: "127.0.0.1:%d", proxy_protocol: require, trusted: ["127.0.0.1/32"], %s}
api: {address: "127.0.0.1:%d", %s}
peer: {address: "127.0.0.1:%d", gossip_address: "127.0.0.1:%d"}
upstream: {allow: ["127.0.0.0/8"]}
shutdown: {delay: 4m, timeout: 5m}
`, filepath.Join(s.dir, "data"), s.ports["1883"], s.ports["8883"], tlsFiles, s.ports["8080"], tlsFiles, ports[7], ports[8])
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	gateway, _ := start(t, s.ctx, binary(t), "serve", "--config", config)
	t.Cleanup(func() { _ = gateway.Kill9() }) // before start's, which would wait for the delay
	s.admin = s.api(s.ports["8080"])
	eventually(t, s.ctx, "the gateway to be ready", func() (bool, string) {
		r, err := s.admin.Ready(s.ctx)
		return err == nil && r.Ready, fmt.Sprint(r, err)
	})
	spec := client.ClusterSpec{Driver: "static", Addresses: map[string]string{"l1": broker.Address()}}
	if _, err := s.admin.PutCluster(s.ctx, "lab", spec, client.WriteOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.admin.PutPolicy(s.ctx, client.PolicyPut{Policy: "cluster", Cluster: "lab"}, client.WriteOptions{}); err != nil {
		t.Fatal(err)
	}
	return s
}

func loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// api is a client of an admin API at a port.
func (s *scene) api(port int) *client.Client {
	s.t.Helper()
	c, err := client.New(client.Options{URL: "https://" + loopback(port), TLS: s.tls(), Timeout: 15 * time.Second})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(c.Close)
	return c
}

func (s *scene) tls() *tls.Config {
	return &tls.Config{RootCAs: s.authority.Pool(), ServerName: "localhost"}
}

// write copies a file of deploy/ with other addresses in it. Each pair is what must stand there and what is written for it.
func (s *scene) write(name string, pairs ...string) string {
	s.t.Helper()
	text := read(s.t, "deploy", name)
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(text, pairs[i]) {
			s.t.Fatalf("%s has no %q", name, pairs[i])
		}
		text = strings.ReplaceAll(text, pairs[i], pairs[i+1])
	}
	path := filepath.Join(s.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
	return path
}

// listening waits until the load balancer accepts on all of its ports.
func (s *scene) listening() {
	s.t.Helper()
	for _, port := range s.front {
		eventually(s.t, s.ctx, "port "+strconv.Itoa(port), func() (bool, string) {
			conn, err := net.DialTimeout("tcp", loopback(port), 10*time.Second)
			if err != nil {
				return false, err.Error()
			}
			return true, fmt.Sprint(conn.Close())
		})
	}
}

// connect connects a device from deviceAddress.
func (s *scene) connect(id string, port int, over func(net.Conn) (net.Conn, error)) (*harness.Device, error) {
	ctx, cancel := context.WithTimeout(s.ctx, 30*time.Second)
	defer cancel()
	return harness.ConnectDevice(ctx, harness.DeviceOptions{Address: loopback(port), ClientID: id, Dial: func(ctx context.Context, address string) (net.Conn, error) {
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(deviceAddress)}}
		conn, err := d.DialContext(ctx, "tcp", address)
		if err != nil || over == nil {
			return conn, err
		}
		return over(conn)
	}})
}

// withTLS ends TLS at the gateway.
func (s *scene) withTLS(conn net.Conn) (net.Conn, error) { return tls.Client(conn, s.tls()), nil }

// checkDevices connects devices through the load balancer, with TLS and without, and asks the gateway for the address that it saw.
func (s *scene) checkDevices() {
	s.t.Helper()
	s.listening()
	for id, way := range map[string]struct {
		port string
		over func(net.Conn) (net.Conn, error)
	}{"plain": {"1883", nil}, "secret": {"8883", s.withTLS}} {
		var device *harness.Device
		eventually(s.t, s.ctx, "device "+id, func() (bool, string) {
			d, err := s.connect(id, s.front[way.port], way.over)
			device = d
			return err == nil, fmt.Sprint(err)
		})
		s.t.Cleanup(device.Kill)
		if err := device.Publish(s.ctx, harness.Message{Topic: "t", Payload: []byte("p"), QoS: 1}); err != nil {
			s.t.Error(err)
		}
		page, err := s.admin.DeviceSessions(s.ctx, id)
		if err != nil || len(page.Items) != 1 {
			s.t.Fatalf("device %s: %+v, %v", id, page, err)
		}
		if got := page.Items[0].Remote; got != device.LocalAddr() {
			s.t.Errorf("device %s is at %s, and the gateway saw %s", id, device.LocalAddr(), got)
		}
	}
	eventually(s.t, s.ctx, "the admin API through the load balancer", func() (bool, string) {
		r, err := s.api(s.front["8080"]).Ready(s.ctx)
		return err == nil && r.Ready, fmt.Sprint(err)
	})
	if d, err := s.connect("direct", s.ports["1883"], nil); err == nil {
		d.Kill()
		s.t.Error("a device without a PROXY header was let in")
	}
}

// TestHAProxy starts HAProxy with deploy/haproxy.cfg.
func TestHAProxy(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	pairs := []string{"/etc/haproxy/turnout-api-ca.pem", s.authority.CAFile(), "port 8080 check", fmt.Sprintf("port %d check", s.ports["8080"])}
	for port, at := range s.front {
		pairs = append(pairs, "bind :"+port+"\n", "bind "+loopback(at)+"\n", " gw-1:"+port, " "+loopback(s.ports[port]))
		for _, gone := range []string{"gw-2", "gw-3"} { // with a check of their own, or they would share that of the first
			pairs = append(pairs, " "+gone+":"+port, fmt.Sprintf(" %s port %d", loopback(s.dead), s.dead))
		}
	}
	config := s.write("haproxy.cfg", pairs...)
	must(t, s.ctx, program(t, "haproxy"), "-c", "-f", config)
	_, log := start(t, s.ctx, program(t, "haproxy"), "-db", "-f", config)
	s.checkDevices()

	// A gateway that drains is not ready, and gets no new devices while it still takes them.
	gateways, err := s.admin.Gateways(s.ctx)
	if err != nil || len(gateways) != 1 {
		t.Fatal(gateways, err)
	}
	if _, err := s.admin.DrainGateway(s.ctx, gateways[0].ID); err != nil {
		t.Fatal(err)
	}
	eventually(t, s.ctx, "HAProxy to hear that the gateway is not ready", func() (bool, string) {
		return strings.Contains(log.String(), "Server mqtt/gw-1 is DOWN, reason: Layer7 wrong status, code: 503"), log.String()
	})
	eventually(t, s.ctx, "HAProxy to leave the gateway alone", func() (bool, string) {
		d, err := s.connect("late", s.front["1883"], nil)
		if err == nil {
			d.Kill()
		}
		return err != nil, "a device still gets there"
	})
	// The connection is one of a load balancer that does not ask.
	d, err := harness.ConnectDevice(s.ctx, harness.DeviceOptions{Address: loopback(s.ports["1883"]), ClientID: "late", Dial: func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
		if err == nil {
			_, err = fmt.Fprintf(conn, "PROXY TCP4 %s 127.0.0.1 4000 1883\r\n", deviceAddress)
		}
		return conn, err
	}})
	if err != nil {
		t.Fatalf("the gateway itself takes devices while its delay lasts: %v", err)
	}
	d.Kill()
}

// TestNginx starts nginx with deploy/nginx.conf.
func TestNginx(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	pairs := []string{"/run/nginx.pid", filepath.Join(s.dir, "nginx.pid"), "/var/log/nginx/error.log", filepath.Join(s.dir, "nginx.log")}
	for port, at := range s.front {
		pairs = append(pairs, "listen "+port, "listen "+loopback(at), " gw-1:"+port, " "+loopback(s.ports[port]))
		for _, gone := range []string{"gw-2", "gw-3"} {
			pairs = append(pairs, " "+gone+":"+port, " "+loopback(s.dead))
		}
	}
	config := s.write("nginx.conf", pairs...)
	must(t, s.ctx, program(t, "nginx"), "-t", "-c", config)
	start(t, s.ctx, program(t, "nginx"), "-c", config, "-g", "daemon off; master_process off;") // one process, so that nobody is left behind
	t.Cleanup(func() {
		if b, err := os.ReadFile(filepath.Join(s.dir, "nginx.log")); err == nil && t.Failed() {
			t.Logf("nginx: %s", b)
		}
	})
	s.checkDevices()
}
