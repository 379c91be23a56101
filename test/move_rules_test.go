package test

import (
	"fmt"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestMoveSparesDevicesThatARuleHolds: the rule is newer than the session, and asks for a name that no record has.
func TestMoveSparesDevicesThatARuleHolds(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2, nil)
	w.raised()
	west, east := w.addSite("west", 1, nil), w.addSite("east", 1, nil)
	w.policy(client.PolicyPut{Policy: "cluster", Cluster: "west"})
	w.restless("pump-1", 4, w.anyGateway())
	if _, err := w.connect(harness.DeviceOptions{ClientID: "pump-2", Username: "acme", CleanStart: true}); err != nil {
		t.Fatal(err)
	}
	w.waitBound(map[string]string{"pump-1": west.home(t, "pump-1"), "pump-2": west.home(t, "pump-2")})
	addRule := func(cluster string, match client.RuleMatch) {
		w.everywhereWritten("add a rule", func(c *client.Client) (client.WriteResult, error) {
			rule := client.Rule{Match: match, Action: "cluster", Cluster: cluster}
			return c.PutRule(w.ctx, cluster, rule, client.RuleWrite{WriteOptions: client.WriteOptions{WaitAll: true}})
		})
	}
	addRule("west", client.RuleMatch{Username: "ac*"})
	spec := client.MoveSpec{From: "west", To: "east"}
	w.eventually("a plan without pump-2", func() (bool, string) {
		p := w.plan(w.operator(), spec)
		return p.Devices == 1 && p.LeftOut["rule"] == 1, fmt.Sprint(p)
	})
	res, err := w.operator().StartMove(w.ctx, spec, client.WriteOptions{WaitAll: true})
	if err != nil {
		t.Fatal(err)
	}
	w.moveEnds(res.Move.ID, "done")
	addRule("east", client.RuleMatch{Source: "127.0.0.0/8"})
	if _, err := w.operator().ChangeMove(w.ctx, res.Move.ID, "revert", client.WriteOptions{}); err != nil {
		t.Fatal(err)
	}
	if p := w.moveEnds(res.Move.ID, "reverted").Progress; p.Moved != 1 || p.Reverted != 0 || p.Stayed != 1 {
		t.Errorf("%+v", p)
	}
	for id, s := range map[string]*site{"pump-1": east, "pump-2": west} {
		if ends := s.events(harness.EventDisconnect, id); len(ends) > 0 || s.connected(id) != 1 {
			t.Errorf("%s did not stay connected to %s: %v", id, s.name, ends)
		}
	}
}
