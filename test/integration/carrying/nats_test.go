//go:build integration

package carrying

import (
	"bufio"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// addNATS adds a cluster that resends unacknowledged messages long after a carry has seen its marker.
func (w *world) addNATS(name string) {
	ports, err := harness.FreePorts(1)
	w.check(err)
	address := fmt.Sprint("127.0.0.1:", ports[0])
	config := "server_name: n\nlisten: \"127.0.0.1:-1\"\njetstream {store_dir: %q}\nmqtt {listen: %q, ack_wait: \"10s\"}\n"
	server := exec.CommandContext(w.ctx, "/usr/sbin/nats-server", "-c", w.writeFile(fmt.Sprintf(config, w.TempDir(), address)))
	w.check(server.Start())
	w.Cleanup(func() { _ = server.Process.Kill(); _ = server.Wait() })
	await.Nil(w, "NATS", func() error {
		d, err := harness.ConnectDevice(w.ctx, harness.DeviceOptions{Address: address, ClientID: "first", CleanStart: true})
		if err == nil {
			d.Disconnect()
		}
		return err
	})
	w.addCluster(name, address, client.ClusterSpec{})
}

func TestFromNATS(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.addNATS("west")
	w.addMosquitto("east", false)
	w.assignToWest(1)
	d := &device{key: "d-0", version: 4, sleeps: true}
	w.connect(d)
	d.Disconnect()
	w.sendCommands(d, 5)

	forgetful, err := w.dial(w.ctx, 0, 0) // takes the commands, and acknowledges none
	w.check(err)
	_ = forgetful.SetDeadline(time.Now().Add(time.Minute))
	_, err = forgetful.Write(mqtt.AppendConnect(nil, mqtt.Connect{Version: mqtt.V311, ClientID: []byte(d.key), KeepAlive: 60}))
	w.check(err)
	in := bufio.NewReader(forgetful)
	for range d.accepted {
		_, err := readShortMessage(in)
		w.check(err)
	}
	w.check(forgetful.Close())

	res, err := w.api.StartMove(w.ctx, client.MoveSpec{From: "west", To: "east"}, client.WriteOptions{})
	w.check(err)
	w.awaitCarried(res.Move.ID, 0)
	w.connect(d)
	w.awaitCarried(res.Move.ID, 1)
	await.Nil(w, "the commands", d.findMissing)
	if w.connectDirectly("west", d.key, false).SessionPresent() {
		t.Error("NATS still has the session")
	}
}
