package main

import (
	"context"
	"crypto/rand"
	"fmt"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// connectBackend connects an ordinary MQTT client to the application listener. It never connects again.
func (w *world) connectBackend(ctx context.Context) error {
	err := harness.Eventually(ctx, "the backend to connect", func() (bool, string) {
		var err error
		w.backend, err = harness.ConnectDevice(ctx, harness.DeviceOptions{
			Address: w.via(0).Applications(), ClientID: "backend", Username: "backend", Version: 5, CleanStart: true,
			Subscribe: []string{"devices/+/reading"},
		})
		return err == nil, fmt.Sprint(err)
	})
	if err != nil {
		return err
	}
	err = harness.Eventually(ctx, "the backend's subscription in each cluster", func() (bool, string) {
		for _, s := range w.sites {
			if info, _ := s.cluster.Client("backend"); info.Subscriptions == 0 {
				return false, s.name
			}
		}
		return true, ""
	})
	if err != nil {
		return err
	}
	return w.exchangeMessages(ctx)
}

// exchangeMessages has each device send the backend a message, and receive one from it.
func (w *world) exchangeMessages(ctx context.Context) error {
	perSite := map[*site]int{}
	for _, u := range w.units {
		if err := deliverMessage(ctx, u.conn, w.backend, "devices/"+u.id+"/reading"); err != nil {
			return fmt.Errorf("from %s to the backend: %w", u.id, err)
		}
		if err := deliverMessage(ctx, w.backend, u.conn, commandTopic(u.id)); err != nil {
			return fmt.Errorf("from the backend to %s: %w", u.id, err)
		}
		perSite[u.site]++
	}
	fmt.Fprintf(w.out, "   on its one connection, the backend heard and reached %d devices in west and %d in east\n",
		perSite[w.sites[0]], perSite[w.sites[1]])
	return nil
}

func deliverMessage(ctx context.Context, from, to *harness.Device, topic string) error {
	payload := rand.Text()
	if err := from.Publish(ctx, harness.Message{Topic: topic, Payload: []byte(payload), QoS: 1}); err != nil {
		return err
	}
	_, err := to.Await(ctx, func(m harness.Message) bool { return string(m.Payload) == payload })
	return err
}
