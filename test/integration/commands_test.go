//go:build integration

package integration

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// newCommandWorld starts three gateways without brokers. The operator uses the first one.
func newCommandWorld(t *testing.T) *world {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	t.Cleanup(cancel)
	w := &world{t: t, ctx: ctx, dir: t.TempDir()}
	ports, err := harness.FreePorts(3 * 4)
	if err != nil {
		t.Fatal(err)
	}
	w.startGateways(ports)
	w.admin, w.adminURL = w.gateways[0].client, "http://"+loopback(w.gateways[0].api)
	return w
}

// addCommandCluster runs a broker as a cluster of one node, and assigns devices to it. config has a %d for the port.
func (w *world) addCommandCluster(name, program, config string, devices []string) {
	w.t.Helper()
	ports, err := harness.FreePorts(1)
	if err != nil {
		w.t.Fatal(err)
	}
	address, args := loopback(ports[0]), []string{"-c", w.saveText(name+".conf", fmt.Sprintf(config, ports[0]))}
	p, err := harness.StartProcess(w.ctx, harness.ProcessOptions{Path: program, Args: args, Dir: w.dir})
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _ = p.Kill9() })
	w.eventually(program, func() (bool, string) {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil, fmt.Sprint(err)
	})
	w.insist("cluster "+name, func() error {
		_, err := w.admin.PutCluster(w.ctx, name, client.ClusterSpec{
			Driver: "static", Addresses: map[string]string{name: address}, Channel: &client.ChannelSpec{Kind: "mqtt"},
		}, client.WriteOptions{})
		return err
	})
	w.turnout("device", "import", w.saveText(name+".csv", "key,cluster\n"+strings.Join(devices, ","+name+"\n")+","+name))
	for _, g := range w.gateways {
		w.eventually(name+" on "+g.name, func() (bool, string) {
			c, err := g.client.Cluster(w.ctx, name)
			return c.Nodes == 1 && c.Devices == len(devices), fmt.Sprint(c, err)
		})
	}
}

func (w *world) saveText(name, text string) (path string) {
	path = filepath.Join(w.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		w.t.Fatal(err)
	}
	return path
}

// TestCommandsOnNATS uses the command line. NATS closes a connection that publishes to a topic with a space.
func TestCommandsOnNATS(t *testing.T) {
	t.Parallel()
	w := newCommandWorld(t)
	var keys []string
	for i := range 30 {
		keys = append(keys, fmt.Sprint("pump-", i), fmt.Sprint("pump no. ", i))
	}
	w.addCommandCluster("nats", "/usr/sbin/nats-server",
		"server_name: n\nlisten: \"127.0.0.1:-1\"\njetstream {store_dir: js}\nmqtt {listen: \"127.0.0.1:%d\"}\n", keys)
	devices := make([]*harness.Device, 30)
	for i := range devices {
		w.eventually(keys[2*i], func() (ok bool, _ string) {
			var err error
			devices[i], err = harness.ConnectDevice(w.ctx, harness.DeviceOptions{
				Address: loopback(w.gateways[1+i%2].mqtt), ClientID: keys[2*i], CleanStart: true,
				Subscribe: []string{"devices/" + keys[2*i] + "/commands"},
			})
			return err == nil, fmt.Sprint(err)
		})
		t.Cleanup(devices[i].Kill)
	}
	command := func(gateway int, line string, succeeds bool, want string) {
		t.Helper()
		g := w.gateways[gateway]
		out, err := w.run(g.path, strings.Fields("--url http://"+loopback(g.api)+" device command "+line)...)
		if (err == nil) != succeeds || !strings.Contains(out, want) {
			t.Fatalf("%s: %v, want %q in\n%s", line, err, want, out)
		}
	}
	awaitAll := func(want string) {
		t.Helper()
		for _, d := range devices {
			w.eventually(want+" at "+d.ClientID(), func() (bool, string) {
				got := ""
				for _, m := range d.Received() {
					got += string(m.Payload)
				}
				return got == want, got
			})
		}
	}
	command(0, "--cluster nats --payload x", false, "confirm with --yes")
	command(0, "--prefix pump- --payload x --dry-run", true, "30 devices, 30 planned; nothing was sent")
	command(0, "--prefix valve --payload x --yes", false, "no device record matches")
	command(0, "--cluster nats --payload a --qos 0 --yes", false, "60 devices, 30 accepted, 30 unknown")
	awaitAll("a")
	command(0, "--cluster nats --payload b --id order-1 --yes", false, "60 devices, 30 accepted, 30 unknown")
	_ = w.gateways[0].process.Kill9()
	list := w.saveText("list.txt", "\ufeffpump-1\r\npump-2\r\npump-1\r\n")
	command(1, "--file "+list+" --payload b --id order-1", true, "2 devices, 2 accepted; 2 not sent again")
	command(2, "pump-3 --payload b --id order-1 -o json", true, `"repeated": true`)
	command(2, "--prefix pump- --payload c --rate 100 --yes -o json", true, "30 accepted")
	awaitAll("abc")

	go func() {
		if _, err := devices[0].Await(w.ctx, func(m harness.Message) bool { return string(m.Payload) == "read" }); err == nil {
			_ = devices[0].Publish(w.ctx, harness.Message{Topic: "devices/pump-0/replies", Payload: []byte("3.2 bar")})
		}
	}()
	command(2, "pump-0 --payload read --wait-reply 60s", true, "3.2 bar")
	command(2, "pump-1 --payload read --wait-reply 10ms", false, "did not reply in time")
}
