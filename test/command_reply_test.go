package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/fleet"
)

// addSeparateBrokers adds a cluster that carries sessions between nodes that share nothing.
func (w *world) addSeparateBrokers(name string, nodes int) (brokers []*harness.Broker) {
	spec := client.ClusterSpec{
		Driver: "static", Addresses: map[string]string{}, Channel: &client.ChannelSpec{Kind: "mqtt"}, CarrySessions: true,
	}
	for i := range nodes {
		b, err := harness.NewBroker(harness.BrokerOptions{Name: fmt.Sprint(name, i)})
		if err == nil {
			w.t.Cleanup(func() { _ = b.Close() })
			err = b.Start()
		}
		if err != nil {
			w.t.Fatal(err)
		}
		brokers, spec.Addresses[b.Name()] = append(brokers, b), b.Address()
	}
	w.everywhereWritten("add "+name, func(c *client.Client) (client.WriteResult, error) {
		return c.PutCluster(w.ctx, name, spec, client.WriteOptions{WaitAll: true})
	})
	for _, g := range w.fleet.Gateways() {
		w.eventually("the nodes of "+name, func() (bool, string) {
			listed, err := g.API().Nodes(w.ctx, name)
			return len(listed) == nodes, fmt.Sprint(listed, err)
		})
	}
	return brokers
}

// awaitReplyListener waits until a gateway has subscribed to the replies of a device at one of the nodes.
func (w *world) awaitReplyListener(s *site, key string, nodes ...*harness.Broker) {
	w.eventually("a subscription to the reply", func() (bool, string) {
		for _, n := range nodes {
			for _, id := range n.Connected() {
				if c, _ := s.cluster.Client(id); slices.Contains(c.Filters, "devices/"+key+"/replies") {
					return true, ""
				}
			}
		}
		return false, ""
	})
}

// answerCommand connects a device anew, and publishes its reply at once.
func (w *world) answerCommand(key string, results <-chan client.CommandResult) {
	w.t.Helper()
	var d *harness.Device
	w.eventually("a connection of "+key, func() (_ bool, why string) {
		var err error
		d, err = w.connect(harness.DeviceOptions{ClientID: key})
		return err == nil, fmt.Sprint(err)
	})
	_ = d.Publish(w.ctx, harness.Message{Topic: "devices/" + key + "/replies", Payload: []byte("done"), QoS: 1})
	if r := <-results; r.Reply == nil || *r.Reply.Payload != "done" {
		w.t.Errorf("%s: %+v", key, r)
	}
}

func TestRepliesFollowTheirDevices(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3, nil)
	w.raised()
	west, east := w.addSeparateBrokers("west", 3), w.addSite("east", 2, &client.ChannelSpec{Kind: "emqx"})
	cmd := client.Command{Payload: new("read"), WaitReply: "60s"}
	startAt := func(key, cluster string) <-chan client.CommandResult {
		w.assign(key, cluster)
		_, results := w.startCommand(w.connectForCommands(key, 4), cmd)
		return results
	}
	findNode := func(key string, nodes []*harness.Broker) int {
		return slices.IndexFunc(nodes, func(b *harness.Broker) bool { return slices.Contains(b.Connected(), key) })
	}

	// A batch waits for a device that was moved in its sleep.
	w.assign("sleeper", "west")
	d, err := w.connect(harness.DeviceOptions{ClientID: "sleeper", Subscribe: []string{"devices/sleeper/commands"}})
	if err != nil {
		t.Fatal(err)
	}
	old := west[findNode("sleeper", west)]
	d.Disconnect()
	w.assign("sleeper", "east")
	batch, operator := client.CommandBatch{Command: cmd, Prefix: "sleeper"}, w.operator()
	w.eventually("the record of the session", func() (_ bool, why string) {
		for e := range operator.PreviewCommands(w.ctx, batch, nil) {
			if e.Result != nil {
				why = e.Result.Cluster
			}
		}
		return why == "west", why
	})
	inBatch := make(chan client.CommandResult, 1)
	go func() {
		defer close(inBatch)
		for e := range operator.SendCommands(w.ctx, batch, nil) {
			if e.Result != nil {
				inBatch <- e.Result.CommandResult
			}
		}
	}()
	w.eventually("the command at the old broker", func() (bool, string) {
		return slices.ContainsFunc(old.Messages(), func(m harness.Message) bool { return strings.HasSuffix(m.Topic, "/commands") }), ""
	})
	w.awaitReplyListener(east, "sleeper", east.cluster.Nodes()...)
	w.answerCommand("sleeper", inBatch)

	results := startAt("moved", "west")
	w.assign("moved", "east")
	w.awaitReplyListener(east, "moved", east.cluster.Nodes()...)
	w.answerCommand("moved", results)

	results = startAt("separate", "west")
	if err := west[findNode("separate", west)].Stop(); err != nil {
		t.Fatal(err)
	}
	w.eventually("a subscription at the fallback", func() (bool, string) {
		forOther := harness.Message{Topic: "devices/separate/replies"}
		forOther.Properties.CorrelationData = []byte("another command")
		return slices.ContainsFunc(west, func(b *harness.Broker) bool {
			subscribers, _ := b.Publish(forOther)
			return subscribers > 0
		}), ""
	})
	w.answerCommand("separate", results)

	results = startAt("shared", "east")
	w.eventually("the outcome, for which the gateway reads the device's session", func() (bool, string) {
		return slices.ContainsFunc(w.fleet.Gateways(), func(g *fleet.Gateway) bool {
			return strings.Contains(w.metrics(g), `turnout_commands_total{cluster="east"`)
		}), ""
	})
	nodes := east.cluster.Nodes()
	lost := findNode("shared", nodes)
	if err := nodes[lost].Stop(); err != nil {
		t.Fatal(err)
	}
	w.awaitReplyListener(east, "shared", nodes[1-lost])
	w.answerCommand("shared", results)
}
