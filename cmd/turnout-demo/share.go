package main

import (
	"context"
	"fmt"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

const (
	sharedFilter = "rooms/#"
	lightTopic   = "rooms/kitchen/light"
)

// shareTopic has a switch publish before and after its topic is shared. Only the second message may reach the lamp.
func (w *world) shareTopic(ctx context.Context) error {
	wallSwitch, err := w.connectNewDevice(ctx, "kitchen-switch", w.sites[0])
	if err != nil {
		return err
	}
	defer wallSwitch.Disconnect()
	lamp, err := w.connectNewDevice(ctx, "kitchen-lamp", w.sites[1], lightTopic)
	if err != nil {
		return err
	}
	defer lamp.Disconnect()
	press := func(payload string) error {
		return wallSwitch.Publish(ctx, harness.Message{Topic: lightTopic, Payload: []byte(payload), QoS: 1})
	}
	if err := press("off"); err != nil {
		return err
	}
	fmt.Fprintf(w.out, "   the switch publishes \"off\" on %s, which is not shared\n", lightTopic)
	if err := w.startSharing(ctx); err != nil {
		return err
	}
	if err := press("on"); err != nil {
		return err
	}
	first, err := lamp.Await(ctx, func(harness.Message) bool { return true })
	if err != nil {
		return fmt.Errorf("from the switch to the lamp: %w", err)
	}
	if string(first.Payload) != "on" {
		return fmt.Errorf("the lamp got %q, which was published before the topic was shared", first.Payload)
	}
	fmt.Fprintln(w.out, `   the switch publishes "on", and that is the first message that the lamp gets`)
	return nil
}

// startSharing returns when a gateway has subscribed in both clusters.
func (w *world) startSharing(ctx context.Context) error {
	spec := client.SharedTopicSpec{Credential: new("file:" + w.credential)}
	if _, err := w.operator().ShareTopic(ctx, sharedFilter, spec, client.WriteOptions{WaitAll: true}); err != nil {
		return err
	}
	var topic client.SharedTopic
	err := harness.Eventually(ctx, "the shared topic", func() (bool, string) {
		var err error
		topic, err = w.operator().SharedTopic(ctx, sharedFilter)
		return err == nil && topic.State == "running", fmt.Sprintf("%s %s, %v", topic.State, topic.Problem, err)
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(w.out, "   the operator shares %s, and %s carries it\n", sharedFilter, topic.Gateway)
	return nil
}

// connectNewDevice assigns a device to a cluster, connects it, and asks the brokers whether it is there.
func (w *world) connectNewDevice(ctx context.Context, id string, s *site, filters ...string) (*harness.Device, error) {
	_, err := w.operator().PutDevice(ctx, id, client.DevicePut{Cluster: s.name}, client.WriteOptions{WaitAll: true})
	if err != nil {
		return nil, err
	}
	conn, err := harness.ConnectDevice(ctx, harness.DeviceOptions{
		Address: w.via(0).MQTT(), ClientID: id, CleanStart: true, Subscribe: filters,
	})
	if err != nil {
		return nil, err
	}
	node, err := (&unit{id: id, site: s}).where()
	if err != nil {
		conn.Kill()
		return nil, err
	}
	fmt.Fprintf(w.out, "   %s is on %s\n", id, node)
	return conn, nil
}
