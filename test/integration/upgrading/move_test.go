//go:build integration && linux

package upgrading

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// returningClient has a persistent session, subscribes only once, and reconnects when it is used.
type returningClient struct {
	options harness.DeviceOptions
	*harness.Device
}

func (c *returningClient) publish(ctx context.Context, m harness.Message) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	if c.Device == nil || isClosed(c.Done()) {
		d, err := harness.ConnectDevice(ctx, c.options)
		if err != nil {
			return err
		}
		c.Device, c.options.Subscribe = d, nil
	}
	go func(ended <-chan struct{}) {
		defer cancel()
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}(c.Done())
	return c.Publish(ctx, m)
}

// An application and its devices exchange messages while a move carries their sessions and all gateways are upgraded.
func TestMoveLosesNoMessageInUpgrades(t *testing.T) {
	const devices = 24
	w := newWorld(t)
	api := w.gateways[0].api
	w.changeClusters(func(s *client.ClusterSpec) { s.CarrySessions, s.Channel = true, &client.ChannelSpec{Kind: "mqtt"} })
	var acknowledged, received sync.Map
	keepSending := func(id string, port int, filter string, topic func(n int) string) {
		c, n := &returningClient{options: harness.DeviceOptions{
			Address: loopback(port), ClientID: id, Username: id, Version: 5, SessionExpiry: 600, Subscribe: []string{filter},
			OnMessage: func(m harness.Message) { received.Store(string(m.Payload), true) },
		}}, 0
		w.await(id+" to connect", func() error { return c.publish(w.ctx, harness.Message{Topic: topic(0)}) })
		t.Cleanup(func() { c.Kill() })
		w.repeat(func() {
			n++
			text := fmt.Sprint(n, " on ", topic(n))
			if c.publish(w.ctx, harness.Message{Topic: topic(n), Payload: []byte(text), QoS: 1}) == nil {
				acknowledged.Store(text, time.Now())
			}
			if id != "backend" {
				time.Sleep(500 * time.Millisecond) // Mosquitto queues 1000 messages for the absent application
			}
		})
	}
	for i := range devices {
		key := fmt.Sprint("d", i)
		_, err := api.PutDevice(w.ctx, key, client.DevicePut{Cluster: "plain"}, client.WriteOptions{WaitAll: true})
		w.must(err)
		keepSending(key, w.gateways[i%3].ports[listenerPlain], "devices/"+key+"/down",
			func(int) string { return "devices/" + key + "/up" })
	}
	keepSending("backend", w.gateways[0].ports[listenerApplications], "devices/+/up",
		func(n int) string { return fmt.Sprint("devices/d", n%devices, "/down") })
	for i := range devices { // what a device sent before the application subscribed has no receiver
		w.await("a first message", func() error {
			for text := range received.Range {
				var n, from int
				if _, err := fmt.Sscanf(text.(string), "%d on devices/d%d/up", &n, &from); err == nil && from == i {
					return nil
				}
			}
			return fmt.Errorf("none from d%d", i)
		})
	}
	acknowledged.Clear()

	started, err := api.StartMove(w.ctx, client.MoveSpec{From: "plain", To: "secure", Rate: 6}, client.WriteOptions{})
	w.must(err)
	for i := range 6 {
		w.upgrade(w.gateways[i%3], w.gateways[i%3])
		time.Sleep(300 * time.Millisecond) // spreads the upgrades over the move
	}
	w.await("the end of the move", func() error {
		m, err := api.Move(w.ctx, started.Move.ID)
		if m.State != "done" || m.Progress.Arrived != devices || m.Sessions == nil || m.Sessions.Carried != devices {
			return fmt.Errorf("%+v, sessions %+v, %v", m, m.Sessions, err)
		}
		return nil
	})
	end := time.Now()
	w.await("all acknowledged messages", func() error {
		for text, at := range acknowledged.Range {
			if _, ok := received.Load(text); !ok && at.(time.Time).Before(end) {
				return fmt.Errorf("%s is missing", text)
			}
		}
		return nil
	})
}
