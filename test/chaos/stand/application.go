//go:build linux

package stand

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/chaos/traffic"
)

// queueingConfig has mosquitto keep every message of an absent client.
var queueingConfig = fmt.Sprintf("listener %d\nallow_anonymous true\nset_tcp_nodelay true\nmax_queued_messages 0\n",
	mqttPort)

// StartTraffic starts four Mosquitto clusters with devices, and applications that list them. The clusters share
// topics, on which the devices reach each other. The caller closes the result.
func (s *Stand) StartTraffic(ctx context.Context) (*traffic.Traffic, error) {
	if err := os.WriteFile(filepath.Join(s.dir, "config", "queueing.conf"), []byte(queueingConfig), 0o644); err != nil {
		return nil, err
	}
	first := []int{1, 2}
	all := append([]int{roamersHome, roamersHome + 1}, first...)
	added := each(all, func(n int) error { return s.addTrafficCluster(ctx, n) })
	if err := errors.Join(added, s.Settle(ctx)); err != nil {
		return nil, err
	}
	for _, filter := range traffic.ListSharedFilters() {
		if err := s.shareTopic(ctx, filter, all); err != nil {
			return nil, err
		}
	}
	var addresses []string
	for _, g := range s.Gateways {
		addresses = append(addresses, fmt.Sprintf("%s:%d", g.Address, applicationPort))
	}
	s.traffic = traffic.Start(ctx, addresses, fmt.Sprintf("%s:%d", s.proxy.address, applicationPort))
	for _, n := range first { // new as well, but all streams flow before the first fault
		s.traffic.AddDevices(fmt.Sprintf("%s:%d", s.proxy.address, mqttPort), listTrafficKeys(n), true)
	}
	s.traffic.AddRoamers(fmt.Sprintf("%s:%d", s.proxy.address, mqttPort), listRoamers())
	s.traffic.StartSharedStreams()
	if _, wrong := s.traffic.Judge(ctx); len(wrong) > 0 {
		s.traffic.Close()
		return nil, fmt.Errorf("applications before the first fault: %q", wrong)
	}
	return s.traffic, nil
}

// shareTopic returns when a gateway has subscribed to the filter in the traffic clusters with these numbers.
func (s *Stand) shareTopic(ctx context.Context, filter string, clusters []int) error {
	var spec client.SharedTopicSpec
	for _, n := range clusters {
		spec.Clusters = append(spec.Clusters, nameTrafficCluster(n))
	}
	err := s.retry(ctx, "share "+filter, func(api *client.Client) error {
		_, err := api.ShareTopic(ctx, filter, spec, client.WriteOptions{WaitAll: true, WaitTimeout: apiTimeout})
		return err
	})
	if err != nil {
		return err
	}
	return s.retry(ctx, "shared topic "+filter, func(api *client.Client) error {
		topic, err := api.SharedTopic(ctx, filter)
		if err == nil && topic.State != "running" {
			err = fmt.Errorf("%s: %s", topic.State, topic.Problem)
		}
		return err
	})
}

// ExtendTraffic adds the third cluster of the applications.
func (s *Stand) ExtendTraffic(ctx context.Context) error {
	if s.traffic == nil {
		return nil
	}
	if err := s.addTrafficCluster(ctx, 3); err != nil {
		return err
	}
	s.traffic.AddDevices(fmt.Sprintf("%s:%d", s.proxy.address, mqttPort), listTrafficKeys(3), true)
	return nil
}

func nameTrafficCluster(n int) string { return fmt.Sprint("app-", n) }

func listTrafficKeys(n int) []string {
	switch n {
	case roamersHome:
		return listRoamers()
	case roamersHome + 1:
		return nil
	}
	return []string{fmt.Sprintf("meter-%d-a", n), fmt.Sprintf("meter-%d-b", n)}
}

// addTrafficCluster returns when every gateway knows the devices of the cluster. One that did not would place them.
func (s *Stand) addTrafficCluster(ctx context.Context, n int) error {
	broker := &container{
		name: nameTrafficCluster(n), address: s.address(26 + n), network: s.network, image: s.options.Around,
		mounts:  []string{filepath.Join(s.dir, "config") + ":/config:ro"},
		command: []string{"/mosquitto", "-c", "/config/queueing.conf"},
	}
	if err := broker.run(ctx); err != nil {
		return err
	}
	return s.retry(ctx, "add cluster "+broker.name, func(api *client.Client) error {
		_, err := api.PutCluster(ctx, broker.name, client.ClusterSpec{
			Driver: "static", Weight: new(uint32), CarrySessions: n >= roamersHome,
			Addresses: map[string]string{"n": fmt.Sprintf("%s:%d", broker.address, mqttPort)},
		}, client.WriteOptions{})
		everywhere := client.WriteOptions{WaitAll: true, WaitTimeout: apiTimeout}
		for _, key := range listTrafficKeys(n) {
			if err != nil {
				break
			}
			var res client.WriteResult
			if res, err = api.PutDevice(ctx, key, client.DevicePut{Cluster: broker.name}, everywhere); len(res.Lagging) > 0 {
				err = fmt.Errorf("gateways lag: %v", res.Lagging)
			}
		}
		return err
	})
}
