//go:build integration

package integration

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// listRabbitClients asks RabbitMQ itself at which node each client is connected. It returns nil after an error.
func listRabbitClients(n *harness.RabbitMQNode) map[string]string {
	res, err := http.Get(strings.Replace(n.ManagementURL, "//", "//"+harness.RabbitMQCredential+"@", 1) + "/api/connections")
	if err != nil {
		return nil
	}
	defer res.Body.Close()
	var connections []struct {
		Node       string
		Properties map[string]any `json:"client_properties"`
	}
	if json.NewDecoder(res.Body).Decode(&connections) != nil {
		return nil
	}
	nodes := map[string]string{}
	for _, c := range connections {
		nodes[fmt.Sprint(c.Properties["client_id"])] = c.Node
	}
	return nodes
}

// TestRabbitMQCluster puts gateways in front of a running cluster, and then stops the node of its only URL.
func TestRabbitMQCluster(t *testing.T) {
	t.Parallel()
	rabbit, err := harness.RabbitMQ(t.Context(), harness.RabbitMQOptions{Dir: t.TempDir(), Nodes: 3})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(rabbit.Close)
	w, nodes := newBrokerlessWorld(t), rabbit.Nodes
	w.addByCLI("west", "rabbitmq", "--management-url", nodes[0].ManagementURL, "--channel", "mqtt",
		"--credential", "file:"+w.saveFile("west.key", harness.RabbitMQCredential))
	w.awaitNodeStates("west", nodes[0].Address+" up", nodes[1].Address+" up", nodes[2].Address+" up")

	meters := make([]*harness.Device, 9)
	for i := range meters {
		meters[i] = w.connectMeter(nodes[i%3].Address, fmt.Sprint("meter-", i), true)
	}
	w.connectMeter(nodes[1].Address, "sleeper", false).Disconnect()
	w.connectMeter(nodes[1].Address, "unwanted", true)
	w.insist("a rule", func() error {
		rule := client.Rule{Name: "unwanted", Match: client.RuleMatch{ClientID: "unwanted"}, Action: "refuse"}
		_, err := w.admin.PutRule(w.ctx, rule.Name, rule, client.RuleWrite{WriteOptions: client.WriteOptions{WaitAll: true}})
		return err
	})
	awaitAdoption := func(want string, flags ...string) { // RabbitMQ's lists lag by seconds
		w.eventually(want, func() (bool, string) {
			out := w.turnout(append([]string{"cluster", "adopt", "west"}, flags...)...)
			return strings.Contains(out, want) && strings.Contains(out, "such as unwanted: a routing rule"), out
		})
	}
	awaitAdoption(": 10 would be recorded, 0 recorded already", "--dry-run")
	if c, _ := w.admin.Cluster(w.ctx, "west"); c.Devices != 0 {
		t.Fatalf("the dry run recorded %d devices", c.Devices)
	}
	awaitAdoption(": 0 recorded, 10 recorded already")

	for _, d := range meters {
		d.Disconnect()
	}
	w.eventually("RabbitMQ to forget the direct connections", func() (bool, string) {
		at := listRabbitClients(nodes[1])
		return at != nil && !strings.Contains(fmt.Sprint(at), "meter-"), fmt.Sprint(at)
	})
	meters = append(meters, nil) // the sleeper
	w.eventually("every device to be at its old node", func() (bool, string) {
		at, same := listRabbitClients(nodes[1]), true
		for i, d := range meters {
			id, home := fmt.Sprint("meter-", i), nodes[i%3]
			if i == len(meters)-1 {
				id, home = "sleeper", nodes[1]
			}
			if d == nil || hasEnded(d) { // also after a slow node has made a gateway fall back
				meters[i], same = w.connectMeter(loopback(w.mqtt), id, id != "sleeper"), false
			}
			same = same && at[id] == home.Name
		}
		return same, fmt.Sprint(at)
	})
	for _, d := range meters {
		w.deliverCommand(d, "before")
	}

	if out := w.turnout("cluster", "node", "drain", "west", nodes[0].Name); !strings.Contains(out, "not safe to stop") {
		t.Errorf("the drain does not warn: %s", out)
	}
	w.failOn(nodes[0].Stop(w.ctx))
	w.awaitNodeStates("west", nodes[0].Address+" down", nodes[1].Address+" up", nodes[2].Address+" up")
	for i, d := range meters {
		if i%3 != 0 {
			w.deliverCommand(d, "after")
		}
	}
	// The stopped node's devices are accepted elsewhere. Whether they can subscribe depends on their queues.
	w.eventually("a device of the stopped node to reach another", func() (bool, string) {
		err := w.tryConnect("meter-0")
		return err == nil, fmt.Sprint(err)
	})
	w.assign("newcomer", "west")
	w.deliverCommand(w.connectMeter(loopback(w.mqtt), "newcomer", true), "after")
	awaitAdoption("recorded already", "--dry-run") // through a discovered node
}

func hasEnded(d *harness.Device) bool {
	select {
	case <-d.Done():
		return true
	default:
		return false
	}
}
