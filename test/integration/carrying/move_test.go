//go:build integration

package carrying

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

func TestBetweenMosquittos(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3)
	w.addMosquitto("west", true)
	w.addMosquitto("east", false)
	w.moveThereAndBack(4, 5)
}

func TestBetweenMosquittoAndRabbitMQ(t *testing.T) {
	t.Parallel()
	rabbit, err := harness.RabbitMQ(t.Context(), harness.RabbitMQOptions{Dir: t.TempDir(), Nodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(rabbit.Close)
	w := newWorld(t, 1)
	w.addMosquitto("west", false)
	w.addCluster("east", rabbit.Nodes[0].Address, client.ClusterSpec{})
	w.moveThereAndBack(4)
}

// device subscribes only at its first connection.
type device struct {
	*harness.Device // the last of connections
	key             string
	version         byte
	transport       int
	gateway         int
	sleeps          bool // during moves
	connections     []*harness.Device
	sent, reported  int
	accepted        []string // commands that a broker has acknowledged
}

func (w *world) connect(d *device) {
	w.Helper()
	o := harness.DeviceOptions{
		Address: "gateway:1883", ClientID: d.key, Username: user, Password: password, Version: d.version,
		SessionExpiry: 3600,
		Dial: func(ctx context.Context, _ string) (net.Conn, error) {
			return w.dial(ctx, d.gateway, d.transport)
		},
	}
	if !d.sleeps { // the library of a sleeper may close before its DISCONNECT has left
		o.Will = &harness.Message{Topic: "devices/wills", Payload: []byte(d.key), QoS: 1}
	}
	first := d.Device == nil
	if first {
		o.Subscribe = []string{"devices/" + d.key + "/cmd", "devices/" + d.key + "/config"}
	}
	var err error
	d.Device, err = harness.ConnectDevice(w.ctx, o)
	w.check(err)
	w.Cleanup(d.Device.Kill)
	d.connections = append(d.connections, d.Device)
	// Back from such a broker, the flag is 1 only if a queued message has come before the CONNACK. The device does not
	// subscribe again, so its commands still prove that it has its subscriptions.
	isOpen := w.eastDeniesSessions && len(d.connections) == 3
	if !isOpen && d.SessionPresent() == first {
		w.Errorf("%s: Session Present is %v at connection %d", d.key, first, len(d.connections))
	}
}

func (d *device) isConnected() bool {
	select {
	case <-d.Done():
		return false
	default:
		return true
	}
}

// publish gives up when the connection ends.
func (d *device) publish(ctx context.Context, m harness.Message) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func(ended <-chan struct{}) {
		defer cancel()
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}(d.Done())
	return d.Publish(ctx, m)
}

func (d *device) findMissing() error {
	missing := slices.Clone(d.accepted)
	for _, c := range d.connections {
		for _, m := range c.Received() {
			missing = slices.DeleteFunc(missing, func(s string) bool { return s == string(m.Payload) })
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("MQTT level %d over %s misses %v", d.version, transports[d.transport], missing)
	}
	return nil
}

func (w *world) sendCommands(d *device, n int) {
	w.Helper()
	for range n {
		d.sent++
		number := strconv.Itoa(d.sent)
		await.Nil(w, "a command to "+d.key, func() error {
			if w.backend != nil && d.sent%2 == 0 {
				w.report(d)
				return w.backend.Publish(w.ctx, harness.Message{Topic: "devices/" + d.key + "/cmd", Payload: []byte(number), QoS: 1})
			}
			command := client.Command{Payload: &number, QoS: new(uint8(1))}
			res, err := w.api.SendCommand(w.ctx, d.key, command)
			if err == nil && res.Outcome == "unknown" {
				return fmt.Errorf("%+v", res)
			}
			return err
		})
		d.accepted = append(d.accepted, number)
	}
}

func (w *world) moveThereAndBack(versions ...byte) (devices []*device) {
	for _, v := range versions {
		for i := range 2 * len(transports) {
			key := fmt.Sprint("d-", len(devices))
			devices = append(devices, &device{key: key, version: v, gateway: i, transport: i / 2, sleeps: i%2 == 1})
		}
	}
	w.assignToWest(len(devices))
	west := w.connectDirectly("west", "backend", true, "devices/wills")
	east := w.connectDirectly("east", "backend", true, "devices/wills")
	for _, d := range devices {
		config := harness.Message{Topic: "devices/" + d.key + "/config", Payload: []byte(d.key), QoS: 1, Retain: true}
		w.check(west.Publish(w.ctx, config))
		w.connect(d)
	}
	w.moveUnderTraffic(devices, "west", "east")
	for _, d := range devices {
		reader := w.connectDirectly("east", "reader-"+d.key, true, "devices/"+d.key+"/config")
		await.True(w, "the retained message of "+d.key, func() bool { return len(reader.Received()) > 0 })
	}
	w.moveUnderTraffic(devices, "east", "west")
	for _, d := range devices {
		w.expectNoSession(east, "east", d.key)
	}
	if wills := append(west.Received(), east.Received()...); len(wills) > 0 {
		w.Errorf("false wills: %v", wills)
	}
	return devices
}

// expectNoSession also checks that the broker queues nothing, because ActiveMQ never reports a session.
func (w *world) expectNoSession(publisher *harness.Device, cluster, key string) {
	topic := "devices/" + key + "/cmd"
	w.check(publisher.Publish(w.ctx, harness.Message{Topic: topic, Payload: []byte("before"), QoS: 1}))
	old := w.connectDirectly(cluster, key, false, topic)
	w.check(publisher.Publish(w.ctx, harness.Message{Topic: topic, Payload: []byte("after"), QoS: 1}))
	first, err := old.Await(w.ctx, func(harness.Message) bool { return true })
	w.check(err)
	if old.SessionPresent() || string(first.Payload) != "after" {
		w.Errorf("%s still has its session at %s", key, cluster)
	}
}

// moveUnderTraffic lets each device reconnect once, and sends commands before, during and after that.
func (w *world) moveUnderTraffic(devices []*device, from, to string) {
	for _, d := range devices {
		if d.sleeps {
			d.Disconnect()
			w.sendCommands(d, 45) // more than any of these brokers sends without an acknowledgement
		}
	}
	await.True(w, "the gateways to see the sleepers leave", func() bool {
		plan, err := w.api.PlanMove(w.ctx, client.MoveSpec{From: from, To: to})
		return err == nil && plan.Refusal == "" && plan.Connected == len(devices)/2
	})
	res, err := w.api.StartMove(w.ctx, client.MoveSpec{From: from, To: to}, client.WriteOptions{})
	w.check(err)
	awake := slices.DeleteFunc(slices.Clone(devices), func(d *device) bool { return d.sleeps })
	reconnect := func(d *device) {
		w.sendCommands(d, 3)
		w.connect(d)
		w.sendCommands(d, 10)
	}
	await.True(w, "the connected devices to move", func() bool {
		awake = slices.DeleteFunc(awake, func(d *device) bool {
			if w.sendCommands(d, 1); d.isConnected() {
				return false
			}
			reconnect(d)
			return true
		})
		return len(awake) == 0
	})
	w.awaitCarried(res.Move.ID, len(devices)/2)
	await.Nil(w, "all gateways to apply a write behind the move", func() error {
		_, err := w.api.PutDevice(w.ctx, "x-"+to, client.DevicePut{Blocked: true}, client.WriteOptions{WaitAll: true})
		return err
	})
	for _, d := range devices {
		if d.sleeps {
			d.gateway++
			reconnect(d)
		}
	}
	w.awaitCarried(res.Move.ID, len(devices))
	for _, d := range devices {
		w.sendCommands(d, 1)
		await.Nil(w, "the commands of "+d.key+" at "+to, d.findMissing)
		if !d.isConnected() {
			w.Errorf("%s was disconnected twice", d.key)
		}
	}
}
