//go:build integration

package integration

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestApplicationsWithRealClients has unchanged clients talk to devices on four Mosquittos and a RabbitMQ.
func TestApplicationsWithRealClients(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	rabbit, err := harness.RabbitMQ(w.ctx, harness.RabbitMQOptions{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(rabbit.Close)
	w.addBroker("rabbit", rabbit.Nodes[0].Address)
	keys := []string{"west-1", "west-2", "east-1", "east-2", "rabbit-1"}
	for i, key := range keys {
		w.pinToNamesake(key)
		w.startEcho(key, i%3)
	}
	port := strconv.Itoa(w.gateways[1].applications)
	for version, name := range map[byte]string{4: "mqttv311", 5: "mqttv5"} {
		common := []string{"-h", "127.0.0.1", "-p", port, "-V", name, "-u", "guest", "-P", "guest", "-q", "1"}
		sub := w.listen(append(common, "-i", "sub-"+name, "-t", "devices/+/up", "-v")...)
		w.awaitLegs("sub-"+name, 5)
		backend := w.connectApplication("go-"+name, version, 0, "devices/+/up")
		w.awaitLegs("go-"+name, 5)
		for _, key := range keys {
			topic := "devices/" + key
			line := topic + "/up " + w.roundTrip(backend, key)
			w.eventually("an answer to mosquitto_rr", func() (bool, string) {
				out, err := w.run("mosquitto_rr", append(common, "-t", topic+"/cmd", "-e", topic+"/up", "-m", name, "-W", "10")...)
				return err == nil && strings.TrimSpace(out) == name, fmt.Sprint(out, err)
			})
			sub.waitFor(w, topic+"/up "+name)
			if n := strings.Count(sub.out.String(), line); n != 1 {
				t.Errorf("mosquitto_sub got %q %d times", line, n)
			}
		}
		out, err := w.run(debianPython, append([]string{"testdata/backend.py", port, fmt.Sprint(version)}, keys...)...)
		if err != nil || !strings.Contains(out, fmt.Sprintf("rabbit-1 python%d-1", version)) {
			t.Errorf("Paho Python: %v\n%s", err, out)
		}
	}
	// RabbitMQ grants $share and delivers nothing.
	w.connectApplication("worker", 5, 2, "$share/g/devices/+/up")
	w.awaitOutput("$share", "application", "list")
	w.awaitAlarm("application_leg", `"worker" misses rabbit`)
}

// TestOperatingAnApplication follows a persistent application through a fallback, a new cluster and a move.
func TestOperatingAnApplication(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.pinToNamesake("west-1")
	w.assign("mover", "east")
	backend := w.connectApplication("billing", 5, 0, "devices/+/up")
	w.awaitLegs("billing", 4)
	w.startEcho("west-1", 1)
	w.roundTrip(backend, "west-1")

	if backend.Publish(w.ctx, harness.Message{Topic: "to/west-1", QoS: 1}) == nil {
		t.Error("a topic that names no device was accepted")
	}
	w.turnout("settings", "set", "--device-topics", "devices/{key}/#, to/{key}", "--wait", "all")
	w.awaitOutput("devices/{key}/#, to/{key}", "settings", "show")
	w.eventually("the new device topic", func() (bool, string) {
		err := backend.Publish(w.ctx, harness.Message{Topic: "to/west-1", QoS: 1})
		return err == nil, fmt.Sprint(err)
	})

	home := w.brokers["west"][0]
	_ = home.server.Kill9()
	w.startEcho("west-1", 2)
	w.roundTrip(backend, "west-1") // at the other node
	w.awaitOutput("3 of 4", "application", "list")

	backend.Disconnect()
	w.awaitOutput("away", "application", "show", "billing")
	ports, err := harness.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	north := &broker{opts: harness.MosquittoOptions{Port: ports[0], Dir: t.TempDir()}}
	north.start(w)
	w.addBroker("north", north.server.Address())
	w.turnout("move", "start", "--from", "east", "--to", "north", "--wait", "all")
	w.awaitOutput(`north/north-1 lacks the subscriptions of application "billing"`, "move", "list")
	w.awaitAlarm("application_away", `"billing" misses north`)
	backend = w.connectApplication("billing", 5, 2) // it does not subscribe again
	w.eventually("the moved record", func() (bool, string) {
		d, err := w.gateways[1].client.Device(w.ctx, "mover")
		return d.Cluster == "north", fmt.Sprint(d, err)
	})
	w.startEcho("mover", 1)
	if w.roundTrip(backend, "mover"); north.seen(t, "mover") == 0 {
		t.Error("the device has not moved")
	}

	w.turnout("application", "remove", "billing")
	select {
	case <-backend.Done():
	case <-w.ctx.Done():
		t.Fatal("the removed application is still connected")
	}
	if w.connectApplication("billing", 5, 1).SessionPresent() {
		t.Error("the removed application has its session")
	}
}

func (w *world) addBroker(cluster, address string) {
	w.t.Helper()
	w.insist("cluster "+cluster, func() error {
		spec := client.ClusterSpec{Driver: "static", Addresses: map[string]string{cluster + "-1": address}}
		_, err := w.admin.PutCluster(w.ctx, cluster, spec, client.WriteOptions{WaitAll: true})
		return err
	})
	for _, g := range w.gateways {
		w.eventually("the node of "+cluster, func() (bool, string) {
			nodes, err := g.client.Nodes(w.ctx, cluster)
			return len(nodes) == 1, fmt.Sprint(nodes, err)
		})
	}
}

// pinToNamesake pins a device to the node that has its name.
func (w *world) pinToNamesake(key string) {
	w.t.Helper()
	cluster, _, _ := strings.Cut(key, "-")
	w.insist("device "+key, func() error {
		put := client.DevicePut{Cluster: cluster, Pin: key}
		_, err := w.admin.PutDevice(w.ctx, key, put, client.WriteOptions{WaitAll: true})
		return err
	})
}

func (w *world) connectPaho(o harness.DeviceOptions) (d *harness.Device) {
	w.t.Helper()
	w.eventually(o.ClientID+" to connect", func() (bool, string) {
		var err error
		d, err = harness.ConnectDevice(w.ctx, o)
		return err == nil, fmt.Sprint(err)
	})
	w.t.Cleanup(d.Kill)
	return d
}

// startEcho connects a device that answers each command with its payload.
func (w *world) startEcho(key string, gateway int) {
	w.t.Helper()
	commands := make(chan []byte, 1000)
	d := w.connectPaho(harness.DeviceOptions{
		Address: loopback(w.gateways[gateway].mqtt), ClientID: key, CleanStart: true,
		Subscribe: []string{"devices/" + key + "/cmd"}, OnMessage: func(m harness.Message) { commands <- m.Payload },
	})
	go func() {
		for {
			select {
			case payload := <-commands:
				_ = d.Publish(w.ctx, harness.Message{Topic: "devices/" + key + "/up", Payload: payload, QoS: 1})
			case <-d.Done():
				return
			}
		}
	}()
}

// connectApplication connects paho.golang, or for version 4 paho.mqtt.golang, with a persistent session.
func (w *world) connectApplication(id string, version byte, gateway int, filters ...string) *harness.Device {
	w.t.Helper()
	return w.connectPaho(harness.DeviceOptions{
		Address: loopback(w.gateways[gateway].applications), ClientID: id, Username: "guest", Password: "guest",
		Version: version, SessionExpiry: 3600, Subscribe: filters,
	})
}

// roundTrip sends a device one command, waits for the answer, and returns the payload of both.
func (w *world) roundTrip(backend *harness.Device, key string) string {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
	defer cancel()
	payload := rand.Text()
	err := backend.Publish(ctx, harness.Message{Topic: "devices/" + key + "/cmd", Payload: []byte(payload), QoS: 1})
	if err == nil {
		_, err = backend.Await(ctx, func(m harness.Message) bool { return string(m.Payload) == payload })
	}
	if err != nil {
		w.t.Fatalf("%s to %s and back: %v", backend.ClientID(), key, err)
	}
	return payload
}

// awaitLegs waits until an application is subscribed at so many brokers.
func (w *world) awaitLegs(clientID string, want int) {
	w.t.Helper()
	w.eventually("the legs of "+clientID, func() (bool, string) {
		out, _ := w.run(w.gateways[0].path, "--url", w.adminURL, "application", "show", clientID, "-o", "json")
		return strings.Contains(out, `"filters"`) && strings.Count(out, `"subscribed": true`) == want, out
	})
}

func (w *world) awaitOutput(text string, args ...string) {
	w.t.Helper()
	w.eventually(fmt.Sprintf("%q from turnout %v", text, args), func() (bool, string) {
		out, err := w.run(w.gateways[0].path, append([]string{"--url", w.adminURL}, args...)...)
		return err == nil && strings.Contains(out, text), out
	})
}

func (w *world) awaitAlarm(name, text string) {
	w.t.Helper()
	w.eventually("the alarm "+name, func() (bool, string) {
		list, err := w.admin.Alarms(w.ctx)
		for _, a := range list.Items {
			if a.Name == name && strings.Contains(a.Text, text) {
				return true, ""
			}
		}
		return false, fmt.Sprint(list, err)
	})
}
