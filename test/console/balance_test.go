//go:build integration

package console

import (
	"fmt"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

func TestRebalanceAndPlan(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	s.addCluster("east")
	s.written("set the policy", func() error {
		_, err := s.api().PutPolicy(s.ctx, client.PolicyPut{Policy: "cluster", Cluster: "west"}, client.WriteOptions{WaitAll: true})
		return err
	})
	for i := range 12 {
		s.connect(fmt.Sprint("pump-", i), 0)
	}
	b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), desktop)
	b.open("/settings")
	b.clicks("Change the rebalancing")
	b.clicks("Start automatically")
	b.types("Gateways to leave out", "gw-3")
	b.clicks("Change")
	b.sees("whenever the gateways are uneven")

	b.open("/gateways")
	b.clicks("Rebalance the gateways")
	b.sees("About 6 devices will reconnect")
	b.looksAt(desktop, "rebalance")
	b.clicks("Rebalance")
	b.sees("running, 6 connections closed") // these devices never reconnect
	b.clicks("Stop the rebalance")
	b.clicks("Stop")
	b.sees("cancelled")

	b.open("/moves")
	b.clicks("Plan by weights")
	b.sees("west → east")
	b.looksAt(desktop, "weights")
	b.clicks("Prepare this move")
	b.clicks("Show the plan")
	b.clicks("Move 6 devices")
	b.sees("placed by the policy")
}
