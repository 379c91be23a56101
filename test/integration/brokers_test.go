//go:build integration

package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// newBrokerlessWorld starts three gateways behind HAProxy, and leaves the brokers to the test.
func newBrokerlessWorld(t *testing.T) *world {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	t.Cleanup(cancel)
	w := &world{t: t, ctx: ctx, dir: t.TempDir(), brokers: map[string][]*broker{}}
	ports := w.takePorts(3*4 + 2)
	w.startGateways(ports)
	w.startHAProxy(ports[12], ports[13])
	return w
}

func (w *world) failOn(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) takePorts(n int) []int {
	w.t.Helper()
	ports, err := harness.FreePorts(n)
	w.failOn(err)
	return ports
}

func (w *world) saveFile(name, content string) (path string) {
	w.t.Helper()
	path = filepath.Join(w.dir, name)
	w.failOn(os.WriteFile(path, []byte(content), 0o600))
	return path
}

// startServer runs a program of /usr/sbin until the test ends.
func (w *world) startServer(name string, args ...string) *listener {
	w.t.Helper()
	log := &syncBuffer{}
	p, err := harness.StartProcess(w.ctx, harness.ProcessOptions{Path: "/usr/sbin/" + name, Args: args, Log: log})
	w.failOn(err)
	w.t.Cleanup(func() { _ = p.Kill9() })
	return &listener{p, log}
}

// addByCLI runs "cluster add" until it reports success with this driver. On a busy machine a write may end without an
// answer, or a broker may be too slow to be recognised.
func (w *world) addByCLI(cluster, driver string, args ...string) (out string) {
	w.t.Helper()
	args = append([]string{"cluster", "add", cluster, "--gateway-url", w.adminURL, "--wait", "all"}, args...)
	w.eventually("cluster "+cluster+" with the driver "+driver, func() (bool, string) {
		var err error
		out, err = w.run(w.gateways[0].path, args...)
		if c, _ := w.admin.Cluster(w.ctx, cluster); err == nil && c.Spec.Driver == driver {
			return true, ""
		}
		w.t.Log(out)
		_, _ = w.admin.DeleteCluster(w.ctx, cluster, client.WriteOptions{WaitAll: true})
		return false, out
	})
	return out
}

// awaitNodeStates waits until every gateway has these nodes, each as "address state" or only the address.
func (w *world) awaitNodeStates(cluster string, want ...string) {
	w.t.Helper()
	slices.Sort(want)
	for _, g := range w.gateways {
		w.eventually(fmt.Sprintf("the nodes %q", want), func() (bool, string) {
			nodes, err := g.client.Nodes(w.ctx, cluster)
			var got []string
			for _, n := range nodes {
				got = append(got, n.Address+" "+n.State)
			}
			slices.Sort(got)
			return slices.EqualFunc(got, want, strings.HasPrefix), fmt.Sprint(got, err)
		})
	}
}

// connectMeter connects a device that subscribes to its commands, and retries as a device would.
func (w *world) connectMeter(address, id string, clean bool) (d *harness.Device) {
	w.t.Helper()
	w.eventually(id+" to connect", func() (bool, string) {
		ctx, cancel := context.WithTimeout(w.ctx, 30*time.Second)
		defer cancel()
		var err error
		d, err = harness.ConnectDevice(ctx, harness.DeviceOptions{
			Address: address, ClientID: id, CleanStart: clean, Subscribe: []string{"devices/" + id + "/commands"},
		})
		return err == nil, fmt.Sprint(err)
	})
	w.t.Cleanup(d.Kill)
	return d
}

// deliverCommand sends a command until the device itself has it.
func (w *world) deliverCommand(d *harness.Device, text string) {
	w.t.Helper()
	w.eventually(d.ClientID()+" to get "+text, func() (bool, string) {
		if hasEnded(d) { // it fell back from a slow node, and was sent home
			d = w.connectMeter(loopback(w.mqtt), d.ClientID(), true)
		}
		out, _ := w.run(w.gateways[0].path, "--url", w.adminURL, "device", "command", d.ClientID(), "--payload", text)
		return slices.ContainsFunc(d.Received(), func(m harness.Message) bool { return string(m.Payload) == text }), out
	})
}

// TestMosquittosFoundInDNS has dnsmasq list a row of brokers.
func TestMosquittosFoundInDNS(t *testing.T) {
	t.Parallel()
	w := newBrokerlessWorld(t)
	ports := w.takePorts(3)
	var services []string
	for _, port := range ports[:2] {
		b := &broker{name: loopback(port), opts: harness.MosquittoOptions{Port: port, Dir: w.dir}}
		b.start(w)
		w.brokers["row"] = append(w.brokers["row"], b)
		services = append(services, fmt.Sprint("--srv-host=_mqtt._tcp.row.test,host.row.test,", port))
	}
	startDNS := func(records ...string) *listener {
		return w.startServer("dnsmasq", append([]string{
			"--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/test/", "--bind-interfaces",
			"--listen-address=127.0.0.1", fmt.Sprint("--port=", ports[2]), "--host-record=host.row.test,127.0.0.1,::1",
		}, records...)...)
	}
	first, second, url := w.brokers["row"][0], w.brokers["row"][1], "dns://"+loopback(ports[2])
	server := startDNS(services[0])
	w.addByCLI("row", "dns", "--management-url", url+"/_mqtt._tcp.row.test", "--channel", "mqtt")
	w.addByCLI("hosts", "dns", "--management-url", fmt.Sprint(url, "/host.row.test:", ports[1]))
	w.awaitNodeStates("row", first.name+" up")
	w.assign("meter", "row")
	w.deliverCommand(w.connectMeter(loopback(w.mqtt), "meter", true), "first")

	w.failOn(server.Kill9())
	startDNS(services...)
	w.awaitNodeStates("row", first.name+" up", second.name+" up")
	w.failOn(first.server.Kill9())
	w.awaitNodeStates("row", first.name+" down", second.name+" up")
	w.deliverCommand(w.connectMeter(loopback(w.mqtt), "meter", true), "second")
	w.awaitNodeStates("hosts", second.name+" up", fmt.Sprintf("[::1]:%d", ports[1]))
}

// TestClientCertificateForBrokers reads from the broker's log which certificate it saw.
func TestClientCertificateForBrokers(t *testing.T) {
	t.Parallel()
	w := newBrokerlessWorld(t)
	ca, err := harness.NewAuthority(w.dir)
	w.failOn(err)
	issue := func(name string) harness.Certificate {
		c, err := ca.Issue(name)
		w.failOn(err)
		return c
	}
	own, used, renewed, port := issue("broker"), issue("first"), issue("renewed"), w.takePorts(1)[0]
	broker := w.startServer("mosquitto", "-c", w.saveFile("mosquitto.conf", fmt.Sprintf(
		"user root\nlistener %d 127.0.0.1\ncafile %s\ncertfile %s\nkeyfile %s\n"+
			"require_certificate true\nuse_identity_as_username true\n", port, ca.CAFile(), own.CertFile, own.KeyFile)))
	out := w.addByCLI("west", "static", "--node", "w1="+loopback(port), "--channel", "mqtt",
		"--tls", "--tls-ca", "file:"+ca.CAFile(), "--tls-cert", "file:"+used.CertFile, "--tls-key", "file:"+used.KeyFile)
	if !strings.Contains(out, "the gateway's rights") {
		t.Errorf("no warning in %q", out)
	}
	w.assign("meter", "west")
	g := w.gateways[0]
	w.deliverCommand(w.connectMeter(loopback(g.mqtt), "meter", true), "hello")

	w.failOn(os.Rename(renewed.CertFile, used.CertFile))
	w.eventually("the gateway to report half a renewal", func() (bool, string) {
		return strings.Contains(g.log.String(), "the client certificate is not usable"), g.log.String()
	})
	w.deliverCommand(w.connectMeter(loopback(g.mqtt), "meter", true), "the old pair stays in use")
	w.failOn(os.Rename(renewed.KeyFile, used.KeyFile))
	w.eventually("the broker to see the new certificate", func() (bool, string) {
		w.connectMeter(loopback(g.mqtt), "meter", true).Disconnect()
		return strings.Contains(broker.out.String(), "as meter (p2, c1, k60, u'renewed')"), broker.out.String()
	})
}
