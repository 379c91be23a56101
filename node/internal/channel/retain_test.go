package channel

import (
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

func TestChannelsThatCannotRetain(t *testing.T) {
	const withoutRetain = "\x20\x05\x00\x00\x02\x25\x00" // CONNACK with Retain Available 0
	running, _, _ := startBroker(t, "127.0.0.1:0", &hook{}, nil)
	rabbit := func(x Target) Target {
		x.Cluster.Spec.Driver = fsm.DriverRabbitMQ
		x.Cluster.Nodes = []fsm.Node{x.Node, {ID: 8, Name: "other", Address: running, State: fsm.NodeUp}}
		return x
	}
	for want, x := range map[string]Target{
		"retained messages off": onNode(scripted(t, []string{withoutRetain}, "")),
		"--channel-url":         rabbit(target(fsm.ChannelMQTT, "mqtt://"+running)),
		"unreachable":           rabbit(onNode(refusing(t))), // the other node would keep it where the device does not look
	} {
		c, _ := newCommander(t, tables.Empty(t), newTestMetrics())
		d := c.Publish(t.Context(), x, Command{Payload: []byte("on"), Retain: true})
		if d.Outcome != driver.Rejected || !strings.Contains(d.Detail, want) {
			t.Errorf("%s: %+v", want, d)
		}
	}
}
