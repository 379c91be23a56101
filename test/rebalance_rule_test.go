package test

import (
	"fmt"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestRebalanceReturnsDevicesToTheirRule: a drain takes devices from the node that their rule names, and a rebalance
// brings them back.
func TestRebalanceReturnsDevicesToTheirRule(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	named := w.addSite("west", 2, nil).cluster.Nodes()[1]
	w.raised()
	all := client.WriteOptions{WaitAll: true}
	rule := client.Rule{Name: "vip", Match: client.RuleMatch{Username: "vip"}, Cluster: "west", Node: named.Name()}
	if _, err := w.operator().ReplaceRules(w.ctx, []client.Rule{rule}, false, all); err != nil {
		t.Fatal(err)
	}
	w.setDraining(true, named)
	d, err := w.connect(harness.DeviceOptions{Address: w.anyGateway().MQTT(), ClientID: "meter", Username: "vip"})
	if err != nil {
		t.Fatal(err)
	}
	w.eventually("the binding", func() (bool, string) {
		record, err := w.operator().Device(w.ctx, "meter")
		return record.Binding != nil, fmt.Sprint(record, err)
	})
	w.setDraining(false, named)
	if _, err := w.operator().StartMove(w.ctx, client.MoveSpec{Kind: "rebalance", From: "west"}, all); err != nil {
		t.Fatal(err)
	}
	w.eventually("the end of the session", func() (bool, string) { return hasEnded(d), "" })
	if _, err := w.connect(harness.DeviceOptions{Address: w.anyGateway().MQTT(), ClientID: "meter", Username: "vip"}); err != nil {
		t.Fatal(err)
	}
	w.waitBound(map[string]string{"meter": named.Name()})
}
