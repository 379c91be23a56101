package test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestTwoTenantsOneClientID: two customers use the same client identifiers, and a rule on the user name tells them
// apart. Whoever came first, neither reaches the brokers of the other one, ends its session or gets its commands.
func TestTwoTenantsOneClientID(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3, nil)
	channel := &client.ChannelSpec{Kind: "emqx"}
	sites := map[string]*site{"ana": w.addSite("west", 2, channel), "bob": w.addSite("east", 2, channel)}
	w.addSite("north", 1, nil)
	w.raised()
	all := client.WriteOptions{WaitAll: true}
	w.everywhereWritten("send new devices to west", func(c *client.Client) (client.WriteResult, error) {
		return c.PutPolicy(w.ctx, client.PolicyPut{Policy: "cluster", Cluster: "west"}, all)
	})
	setRules := func(rules ...client.Rule) {
		w.everywhereWritten("write the rules", func(c *client.Client) (client.WriteResult, error) {
			res, err := c.ReplaceRules(w.ctx, append([]client.Rule{}, rules...), false, all)
			return res.WriteResult, err
		})
	}
	connect := func(id, user string, gateway int) *harness.Device {
		t.Helper()
		before := sites[user].counts(id)
		d, err := w.connect(harness.DeviceOptions{
			Address: w.fleet.Gateways()[gateway].MQTT(), ClientID: id, Username: user, Version: 5, CleanStart: true,
			Subscribe: []string{"devices/" + id + "/commands"},
		})
		if err != nil || maps.Equal(before, sites[user].counts(id)) {
			t.Fatalf("%s of %s did not reach its brokers: %v", id, user, err)
		}
		return d
	}
	recorded := func(id, cluster string, shared bool) {
		t.Helper()
		for _, g := range w.fleet.Gateways() {
			w.eventually("the record of "+id, func() (bool, string) {
				d, err := g.API().Device(w.ctx, id)
				return d.Cluster == cluster && (d.Shared != nil) == shared, fmt.Sprint(d, err)
			})
		}
	}

	first := map[string]*harness.Device{"old": connect("old", "ana", 0)} // older than the rule
	recorded("old", "west", false)
	setRules(client.Rule{Name: "bob", Match: client.RuleMatch{Username: "bob"}, Cluster: "east"})
	first["a"], first["b"] = connect("a", "ana", 0), connect("b", "bob", 0)
	recorded("a", "west", false)
	recorded("b", "east", false)
	second := []*harness.Device{connect("old", "bob", 1), connect("a", "bob", 0), connect("b", "ana", 1)}
	recorded("old", "west", true)
	recorded("a", "west", true)
	recorded("b", "east", true)

	// A real takeover between the same gateways shows that notices have arrived.
	twin := connect("twin", "ana", 0)
	w.assign("twin", "east")
	if _, err := w.connect(harness.DeviceOptions{Address: w.fleet.Gateways()[1].MQTT(), ClientID: "twin", Username: "ana"}); err != nil {
		t.Fatal(err)
	}
	w.eventually("the takeover", func() (bool, string) { return hasEnded(twin), "" })
	w.eventually("no duplicates", func() (bool, string) {
		found, err := w.operator().Duplicates(w.ctx, client.DuplicatesRequest{Limit: 1})
		return err == nil && len(found.Pairs) == 0 && !found.More, fmt.Sprint(found, err)
	})
	for id, d := range first {
		w.command(id, "open")
		w.eventually("the command to "+id, func() (bool, string) { return len(d.Received()) == 1, "" })
	}
	w.everywhereWritten("move one tenant's device", func(c *client.Client) (client.WriteResult, error) {
		return c.PutDevice(w.ctx, "a", client.DevicePut{Cluster: "north", Close: &client.CloseOrder{Mode: "close"}}, all)
	})
	w.eventually("the end of the moved session", func() (bool, string) { return hasEnded(first["a"]), "" })
	w.eventually("its reason in the log", func() (bool, string) {
		log, err := w.operator().Connections(w.ctx, client.ConnectionQuery{Device: "a", Reason: "moved"})
		named := len(log.Items) == 1 && strings.Contains(log.Items[0].Cause, "to the cluster north by change ")
		return named && log.Items[0].Detail == "reassigned", fmt.Sprint(log, err)
	})
	for _, d := range second {
		err := d.Publish(w.ctx, harness.Message{Topic: "alive", QoS: 1})
		if err != nil || len(d.Received()) > 0 {
			t.Errorf("the second %s: %v, received %v", d.ClientID(), err, d.Received())
		}
	}
	connect("a", "bob", 2)
	for range 2 { // with the rule and without it
		for _, id := range []string{"old", "b"} {
			connect(id, "ana", 2).Disconnect()
			connect(id, "bob", 2).Disconnect()
		}
		setRules()
	}
}

func hasEnded(d *harness.Device) bool {
	select {
	case <-d.Done():
		return true
	default:
		return false
	}
}
