//go:build integration

// Package carrying moves devices with persistent sessions between real brokers. The tests believe only the devices and
// the brokers about what arrived. They need Debian's mosquitto, rabbitmq-server, nats-server, activemq and
// libmqtt-client-java.
package carrying

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
	"github.com/turnout-mqtt/turnout/test/harness/fleet"
)

// All brokers accept these credentials.
var user, password, _ = strings.Cut(harness.RabbitMQCredential, ":")

var transports = []string{"tcp", "tls", "ws"} // in the order of the listeners

// world is a fleet of gateways in this process.
type world struct {
	testing.TB
	ctx       context.Context
	api       *client.Client
	authority *harness.Authority
	cert      harness.Certificate
	listeners [][]proxy.ListenerConfig // by gateway
	brokers   map[string]string        // plain address by cluster
	backend   *backend                 // nil without an application

	eastDeniesSessions bool // its CONNACK never has Session Present
}

func newWorld(t testing.TB, gateways int) *world {
	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Minute)
	t.Cleanup(cancel)
	w := &world{TB: t, ctx: ctx, brokers: map[string]string{}}
	var err error
	w.authority, err = harness.NewAuthority(t.TempDir())
	w.check(err)
	w.cert, err = w.authority.Issue("localhost")
	w.check(err)
	f, err := fleet.New(fleet.Options{Gateways: gateways, Dir: t.TempDir(), Configure: func(_ int, c *node.Config) {
		ports, err := harness.FreePorts(3)
		w.check(err)
		secure := &proxy.TLSConfig{CertFile: w.cert.CertFile, KeyFile: w.cert.KeyFile}
		c.Listeners = append(c.Listeners,
			proxy.ListenerConfig{Name: "tls", Address: fmt.Sprint("127.0.0.1:", ports[0]), TLS: secure},
			proxy.ListenerConfig{Name: "ws", Address: fmt.Sprint("127.0.0.1:", ports[1]), WebSocketPath: "/mqtt"},
			proxy.ListenerConfig{
				Name: "apps", Address: fmt.Sprint("127.0.0.1:", ports[2]), Role: "application",
				Clusters: []string{"*"}, Users: []string{user},
			})
		w.listeners = append(w.listeners, c.Listeners)
	}})
	w.check(err)
	t.Cleanup(func() { _ = f.Close(ctx) })
	w.check(f.Start(ctx))
	w.check(f.WaitReady(ctx))
	w.api = f.Gateways()[0].API()
	return w
}

func (w *world) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) writeFile(text string) string {
	path := filepath.Join(w.TempDir(), "file")
	w.check(os.WriteFile(path, []byte(text), 0o600))
	return path
}

// addMosquitto adds a cluster of one broker. A guarded one is reached by name over TLS, checks passwords, and allows
// no topics but those of devices.
func (w *world) addMosquitto(name string, guarded bool) {
	ports, err := harness.FreePorts(2)
	w.check(err)
	o := harness.MosquittoWithOptions{Dir: w.TempDir(), Settings: []string{"log_type none", "max_queued_messages 5000"}}
	o.Listeners = []harness.MosquittoListener{{Port: ports[0]}, {Port: ports[1], Certificate: &w.cert}}
	var spec client.ClusterSpec
	if guarded {
		passwords := w.writeFile(user + ":" + password + "\n")
		w.check(exec.CommandContext(w.ctx, "mosquitto_passwd", "-U", passwords).Run())
		rules := w.writeFile("user " + user + "\ntopic devices/#\n")
		o.Settings = append(o.Settings, "password_file "+passwords, "acl_file "+rules)
		spec.Addresses = map[string]string{"n": fmt.Sprint("localhost:", ports[1])}
		spec.TLS = &client.UpstreamTLS{CA: "file:" + w.authority.CAFile()}
	}
	m, err := harness.MosquittoWith(w.ctx, o)
	w.check(err)
	w.Cleanup(func() { _ = m.Kill9() })
	w.addCluster(name, m.Address(), spec)
}

func (w *world) addCluster(name, address string, spec client.ClusterSpec) {
	if w.brokers[name] = address; spec.Addresses == nil && spec.ManagementURLs == nil {
		spec.Addresses = map[string]string{"n": address}
	}
	spec.Driver, spec.CarrySessions = cmp.Or(spec.Driver, "static"), true
	spec.Channel = &client.ChannelSpec{
		Kind: "mqtt", Topic: "devices/{key}/cmd", Credential: "file:" + w.writeFile(user+":"+password),
	}
	await.Nil(w, "cluster "+name, func() error {
		_, err := w.api.PutCluster(w.ctx, name, spec, client.WriteOptions{WaitAll: true})
		return err
	})
	await.True(w, "the nodes of "+name, func() bool {
		nodes, _ := w.api.Nodes(w.ctx, name)
		return len(nodes) > 0
	})
}

// assignToWest records devices with the keys d-0, d-1 and so on.
func (w *world) assignToWest(devices int) {
	var lines strings.Builder
	for i := range devices {
		fmt.Fprintf(&lines, `{"key":"d-%d","cluster":"west"}`+"\n", i)
	}
	await.Nil(w, "the import", func() error {
		_, err := w.api.ImportDevices(w.ctx, strings.NewReader(lines.String()), client.WriteOptions{WaitAll: true})
		return err
	})
}

func (w *world) dial(ctx context.Context, gateway, transport int) (net.Conn, error) {
	address := w.listeners[gateway%len(w.listeners)][transport].Address
	switch transports[transport] {
	case "tls":
		config := &tls.Config{RootCAs: w.authority.Pool(), ServerName: "localhost"}
		return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
	case "ws":
		return paho.NewWebsocket("ws://"+address+"/mqtt", nil, time.Minute, nil, nil)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", address)
}

// connectDirectly connects to a broker without a gateway.
func (w *world) connectDirectly(cluster, id string, clean bool, filters ...string) *harness.Device {
	w.Helper()
	d, err := harness.ConnectDevice(w.ctx, harness.DeviceOptions{
		Address: w.brokers[cluster], ClientID: id, Username: user, Password: password, CleanStart: clean,
		Subscribe: filters,
	})
	w.check(err)
	w.Cleanup(d.Kill)
	return d
}

func (w *world) awaitCarried(move uint64, sessions int) {
	w.Helper()
	await.Nil(w, "the end of the move", func() error {
		m, err := w.api.Move(w.ctx, move)
		if err == nil && (m.State != "done" || m.Sessions == nil || m.Sessions.Carried != sessions) {
			time.Sleep(50 * time.Millisecond) // leave the CPU to the gateways
			return fmt.Errorf("%s with %+v", m.State, m.Sessions)
		}
		return err
	})
}
