//go:build integration

package carrying

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// addNATS adds a cluster that resends unacknowledged messages long after a carry has seen its marker.
func (w *world) addNATS(name, ackWait string) {
	ports, err := harness.FreePorts(1)
	w.check(err)
	address := fmt.Sprint("127.0.0.1:", ports[0])
	config := "server_name: n\nlisten: \"127.0.0.1:-1\"\njetstream {store_dir: %q}\nmqtt {listen: %q, ack_wait: %q}\n"
	path := w.writeFile(fmt.Sprintf(config, w.TempDir(), address, ackWait))
	server := exec.CommandContext(w.ctx, "/usr/sbin/nats-server", "-c", path)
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

// forgetCommands sends commands to a sleeping device, which takes them and acknowledges none.
func (w *world) forgetCommands(d *device) {
	w.sendCommands(d, 5)
	forgetful, err := w.dial(w.ctx, 0, 0)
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
}

func TestFromNATS(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.addNATS("west", "10s")
	w.addMosquitto("east", false)
	w.assignToWest(1)
	d := &device{key: "d-0", version: 4, sleeps: true}
	w.connect(d)
	d.Disconnect()
	w.forgetCommands(d)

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

// The device never stays for ack_wait, and never sleeps that long.
func TestSleeperLeavesNATSUnderGroupTraffic(t *testing.T) {
	t.Parallel()
	const group, nap, sleep = "groups/all", 200 * time.Millisecond, 1500 * time.Millisecond
	w := newWorld(t, 2)
	w.addNATS("west", "4s")
	w.addMosquitto("east", false)
	w.assignToWest(1)
	d := &device{key: "d-0", version: 4, sleeps: true}
	w.connect(d)
	w.check(d.Subscribe(w.ctx, group))
	d.Disconnect()
	w.forgetCommands(d)

	var broadcaster sync.WaitGroup
	life, stop := context.WithCancel(w.ctx)
	defer func() { stop(); broadcaster.Wait() }()
	brokers := []*harness.Device{w.connectDirectly("east", "backend", true), w.connectDirectly("west", "backend", true)}
	var ticks []string
	broadcaster.Go(func() {
		for ; life.Err() == nil; time.Sleep(40 * time.Millisecond) {
			m := harness.Message{Topic: group, Payload: []byte("tick " + strconv.Itoa(len(ticks))), QoS: 1}
			if brokers[0].Publish(life, m) == nil && brokers[1].Publish(life, m) == nil {
				ticks = append(ticks, string(m.Payload))
			}
		}
	})
	res, err := w.api.StartMove(w.ctx, client.MoveSpec{From: "west", To: "east"}, client.WriteOptions{})
	w.check(err)
	w.awaitCarried(res.Move.ID, 0)
	await.Nil(w, "the end of the carry", func() error {
		d.gateway++
		w.connect(d)
		time.Sleep(nap)
		d.Disconnect()
		time.Sleep(sleep)
		m, err := w.api.Move(w.ctx, res.Move.ID)
		if err == nil && m.Sessions.Carried != 1 {
			return fmt.Errorf("%+v", m.Sessions)
		}
		return err
	})
	stop()
	broadcaster.Wait()
	if w.connectDirectly("west", d.key, false).SessionPresent() {
		t.Error("NATS still has the session")
	}
	d.accepted = append(d.accepted, ticks...)
	w.connect(d)
	await.Nil(w, "the commands and the group's messages", d.findMissing)
}
