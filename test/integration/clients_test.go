//go:build integration

package integration

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// Kinds of listeners. Each is a listener of the gateway, and one more that requires a PROXY header, behind HAProxy. The broker itself has the
// first three only.
const (
	kindTCP  = "tcp"
	kindTLS  = "tls"
	kindMTLS = "mtls" // TLS with a client certificate
	kindWS   = "ws"
	kindWSS  = "wss"
)

var kinds = []string{kindTCP, kindTLS, kindMTLS, kindWS, kindWSS}

// straight is the kind of the broker's listener that a client of a kind is compared with. Mosquitto 2.0 does speak WebSocket, but there it
// stalls over large messages, so the reference is the same client without WebSocket.
func straight(kind string) string {
	switch kind {
	case kindWS:
		return kindTCP
	case kindWSS:
		return kindTLS
	}
	return kind
}

func isTLS(kind string) bool       { return kind == kindTLS || kind == kindMTLS || kind == kindWSS }
func isWebSocket(kind string) bool { return kind == kindWS || kind == kindWSS }

// way is one of the ways to the broker; the first is the one that the others must be like.
type way struct {
	name  string
	ports map[string]int // by kind
}

// clientScene is a broker, one gateway before it, and HAProxy before that gateway.
type clientScene struct {
	ctx        context.Context
	dir        string
	authority  *harness.Authority
	server     harness.Certificate
	device     harness.Certificate
	ways       []way
	gatewayLog *syncBuffer
	brokerLog  string // path
}

// TestRealClients lets clients that others have written do what devices do, straight at a mosquitto and through the gateway, over every kind
// of listener. What a client sees must be the same.
func TestRealClients(t *testing.T) {
	t.Parallel()
	s := newClientScene(t)
	t.Run("paho-go", s.testPahoGo)
	t.Run("paho-python", s.testPahoPython)
	t.Run("mosquitto-clients", s.testMosquittoClients)
	t.Run("mosquitto-bridge", s.testMosquittoBridge)
}

func newClientScene(t *testing.T) *clientScene {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	t.Cleanup(cancel)
	s := &clientScene{ctx: ctx, dir: t.TempDir(), gatewayLog: &syncBuffer{}}
	var err error
	if s.authority, err = harness.NewAuthority(s.dir); err != nil {
		t.Fatal(err)
	}
	if s.server, err = s.authority.Issue("server"); err != nil {
		t.Fatal(err)
	}
	if s.device, err = s.authority.Issue("device"); err != nil {
		t.Fatal(err)
	}
	ports, err := harness.FreePorts(4*len(kinds) + 3)
	if err != nil {
		t.Fatal(err)
	}
	take := func() map[string]int {
		byKind := map[string]int{}
		for _, kind := range kinds {
			byKind[kind], ports = ports[0], ports[1:]
		}
		return byKind
	}
	broker, gateway, required, balanced := take(), take(), take(), take()
	s.ways = []way{{"broker", broker}, {"gateway", gateway}, {"HAProxy and gateway", balanced}}
	s.startBroker(t, broker)
	s.startGateway(t, gateway, required, ports, broker[kindTCP])
	s.startBalancer(t, balanced, required)
	return s
}

// startBroker starts a mosquitto that has a word of its own in most answers: limits, a bound on keep alive, users, forbidden topics.
func (s *clientScene) startBroker(t *testing.T, ports map[string]int) {
	t.Helper()
	users, rights := filepath.Join(s.dir, "users"), filepath.Join(s.dir, "rights")
	if out, err := exec.CommandContext(s.ctx, "mosquitto_passwd", "-c", "-b", users, "meter", "right").CombinedOutput(); err != nil {
		t.Fatalf("mosquitto_passwd: %v %s", err, out)
	}
	if err := os.WriteFile(rights, []byte("topic readwrite #\ntopic readwrite $SYS/#\ntopic deny +/forbidden\nuser meter\ntopic readwrite #\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	o := harness.MosquittoWithOptions{Dir: s.dir, Settings: []string{
		"max_keepalive 600", "max_packet_size 2097152", "max_inflight_messages 15", "password_file " + users, "acl_file " + rights,
	}}
	for _, kind := range []string{kindTCP, kindTLS, kindMTLS} {
		l := harness.MosquittoListener{Port: ports[kind]}
		if isTLS(kind) {
			l.Certificate = &s.server
		}
		if kind == kindMTLS {
			l.ClientCAFile = s.authority.CAFile()
		}
		o.Listeners = append(o.Listeners, l)
	}
	m, err := harness.MosquittoWith(s.ctx, o)
	if err != nil {
		t.Fatal(err)
	}
	s.brokerLog = m.LogFile()
	t.Cleanup(func() {
		_ = m.Kill9()
		if t.Failed() {
			log, _ := os.ReadFile(m.LogFile())
			t.Logf("log of mosquitto:\n%s", log)
		}
	})
}

func (s *clientScene) startGateway(t *testing.T, plain, required map[string]int, ports []int, broker int) {
	t.Helper()
	var listeners strings.Builder
	for i, set := range []map[string]int{plain, required} {
		for _, kind := range kinds {
			fmt.Fprintf(&listeners, "  - {name: %s-%d, address: %q", kind, i, loopback(set[kind]))
			if isTLS(kind) {
				fmt.Fprintf(&listeners, ", tls: {cert_file: %q, key_file: %q", s.server.CertFile, s.server.KeyFile)
				if kind == kindMTLS {
					fmt.Fprintf(&listeners, ", client_ca_file: %q", s.authority.CAFile())
				}
				listeners.WriteString("}")
			}
			if isWebSocket(kind) {
				listeners.WriteString(", websocket_path: /mqtt")
			}
			if i == 1 {
				listeners.WriteString(", proxy_protocol: require, trusted: [\"127.0.0.0/8\"]")
			}
			listeners.WriteString("}\n")
		}
	}
	config := filepath.Join(s.dir, "gateway.yaml")
	text := fmt.Sprintf("name: gw-1\ndata_dir: %s\nlisteners:\n%sapi: {address: %q}\npeer: {address: %q, gossip_address: %q}\nupstream: {allow: [\"127.0.0.0/8\"]}\n",
		filepath.Join(s.dir, "gateway"), listeners.String(), loopback(ports[0]), loopback(ports[1]), loopback(ports[2]))
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	p, err := harness.StartProcess(s.ctx, harness.ProcessOptions{Path: binary(t), Args: []string{"serve", "--config", config}, Log: s.gatewayLog})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = p.Kill9()
		if t.Failed() {
			t.Logf("log of the gateway:\n%s", s.gatewayLog)
		}
	})
	admin, err := client.New(client.Options{URL: "http://" + loopback(ports[0]), Timeout: 30 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	s.eventually(t, "the gateway to be ready", func() (bool, string) {
		select {
		case <-p.Exited():
			t.Fatalf("the gateway ended: %v", p.ExitError())
		default:
		}
		r, err := admin.Ready(s.ctx)
		return err == nil && r.Ready, fmt.Sprint(r, err)
	})
	_, err = admin.PutCluster(s.ctx, "site", client.ClusterSpec{Driver: "static", Addresses: map[string]string{"site-1": loopback(broker)}}, client.WriteOptions{WaitAll: true})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := admin.PutPolicy(s.ctx, client.PolicyPut{Policy: "cluster", Cluster: "site"}, client.WriteOptions{WaitAll: true}); err != nil {
		t.Fatal(err)
	}
	s.eventually(t, "the broker to be a node", func() (bool, string) {
		nodes, err := admin.Nodes(s.ctx, "site")
		return len(nodes) == 1, fmt.Sprint(nodes, err)
	})
}

// startBalancer starts HAProxy as operators run it before gateways: a TCP balancer that says with the PROXY protocol who is there.
func (s *clientScene) startBalancer(t *testing.T, ports, gateway map[string]int) {
	t.Helper()
	config := "global\n    maxconn 4096\ndefaults\n    mode tcp\n    timeout connect 2s\n    timeout client 1h\n    timeout server 1h\n"
	var front []int
	for _, kind := range kinds {
		front = append(front, ports[kind])
		config += fmt.Sprintf("listen %s\n    bind 127.0.0.1:%d\n    server gateway 127.0.0.1:%d send-proxy-v2\n", kind, ports[kind], gateway[kind])
	}
	p, err := harness.HAProxyWith(s.ctx, harness.HAProxyWithOptions{Dir: s.dir, Config: config, Ports: front})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Kill9() })
}

// logged counts the lines of the broker's own log that hold all parts.
func (s *clientScene) logged(t *testing.T, parts ...string) int {
	t.Helper()
	log, err := os.ReadFile(s.brokerLog)
	if err != nil {
		t.Fatal(err)
	}
	n := 0
lines:
	for line := range strings.Lines(string(log)) {
		for _, part := range parts {
			if !strings.Contains(line, part) {
				continue lines
			}
		}
		n++
	}
	return n
}

// left waits until the broker has seen the connection of a client end for the n-th time. Through a proxy that may be after the client is done,
// and what is published before would still be sent to the old connection.
func (v *visit) left(id string, n int) {
	v.Helper()
	v.scene.eventually(v.T, "the broker to see the end of "+id, func() (bool, string) {
		// "disconnected.", "closed its connection." or "disconnected: " and an error, as the end of the connection overtakes a DISCONNECT or not.
		seen := v.scene.logged(v.T, ": Client "+id+" ") - v.scene.logged(v.T, ": Client "+id+" already connected")
		return seen >= n, fmt.Sprintf("%d of %d in its log", seen, n)
	})
}

func (s *clientScene) eventually(t *testing.T, what string, cond func() (bool, string)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	if err := harness.Eventually(ctx, what, cond); err != nil {
		t.Fatal(err)
	}
}

// visit is one client's visit over one way: the names it uses, and what it saw.
type visit struct {
	*testing.T
	scene *clientScene
	kind  string
	port  int
	tag   string // begins every client identifier and topic of this visit
	lines []string
}

// saw adds a line to the transcript; the visit's own tag becomes "@" in it.
func (v *visit) saw(format string, args ...any) {
	v.lines = append(v.lines, strings.ReplaceAll(fmt.Sprintf(format, args...), v.tag, "@"))
}

// alike lets a client visit the broker over every way, and holds what it saw there against what it saw straight at the broker. want are lines
// that it must have seen at all.
func (s *clientScene) alike(t *testing.T, client, kind string, want []string, visiting func(v *visit)) {
	t.Parallel()
	var first []string
	for i, w := range s.ways {
		v := &visit{T: t, scene: s, kind: kind, tag: fmt.Sprintf("%s-%s-%d", client, kind, i)}
		if i == 0 {
			v.kind = straight(kind)
		}
		v.port = w.ports[v.kind]
		visiting(v)
		if i > 0 {
			if diff := cmp.Diff(first, v.lines); diff != "" {
				t.Errorf("through %s it is not as straight at the broker (-broker +%s):\n%s", w.name, w.name, diff)
			}
			continue
		}
		first = v.lines
		for _, line := range want {
			if !slices.Contains(first, line) {
				t.Errorf("straight at the broker nothing like %q was seen:\n%s", line, strings.Join(first, "\n"))
			}
		}
	}
}

// clientTLS is the configuration of a client on this visit.
func (v *visit) clientTLS() *tls.Config {
	v.Helper()
	c := &tls.Config{RootCAs: v.scene.authority.Pool(), ServerName: "localhost"}
	if v.kind == kindMTLS {
		pair, err := tls.LoadX509KeyPair(v.scene.device.CertFile, v.scene.device.KeyFile)
		if err != nil {
			v.Fatal(err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c
}

// dial opens a connection of the visit's kind, without WebSocket, as clients that take a net.Conn want it.
func (v *visit) dial() net.Conn {
	v.Helper()
	var conn net.Conn
	var err error
	if isTLS(v.kind) {
		conn, err = (&tls.Dialer{Config: v.clientTLS()}).DialContext(v.scene.ctx, "tcp", loopback(v.port))
	} else {
		conn, err = (&net.Dialer{}).DialContext(v.scene.ctx, "tcp", loopback(v.port))
	}
	if err != nil {
		v.Fatal(err)
	}
	return conn
}
