package channel

import (
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// closingBroker closes the connection when a topic has the word "bad" in it.
type closingBroker struct {
	version5 bool // only with QoS 1
	taken    atomic.Int64
}

func (b *closingBroker) serve(conn net.Conn) {
	defer conn.Close()
	skipPacket(conn)
	_, _ = io.WriteString(conn, map[bool]string{false: "\x20\x02\x00\x00", true: "\x20\x03\x00\x00\x00"}[b.version5])
	for {
		switch p, _ := packets.ReadPacket(conn); p := p.(type) {
		case *packets.PublishPacket:
			if strings.Contains(p.TopicName, "bad") {
				return
			}
			if b.taken.Add(1); p.Qos > 0 {
				_, _ = conn.Write([]byte{0x40, 2, byte(p.MessageID >> 8), byte(p.MessageID)})
			}
		case *packets.UnsubscribePacket:
			_, _ = conn.Write([]byte{0xb0, 2, byte(p.MessageID >> 8), byte(p.MessageID)})
		case *packets.PingreqPacket:
			_, _ = conn.Write([]byte{0xd0, 0})
		default:
			return
		}
	}
}

func (b *closingBroker) start(t *testing.T) string {
	return serving(t, func(conn net.Conn) { go b.serve(conn) })
}

func TestRefusedTopicFailsNoOtherCommand(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		bad             fsm.DeviceKey
		qos             uint8
		version5, known bool
	}{
		"3.1.1":                  {bad: "bad", qos: 1},
		"3.1.1 with QoS 0":       {bad: "bad"},
		"5, control character":   {bad: "bad\t", qos: 1, version5: true},
		"5, after a first close": {bad: "bad", qos: 1, version5: true, known: true},
	} {
		t.Run(name, func(t *testing.T) {
			broker := &closingBroker{version5: tc.version5}
			address := broker.start(t)
			c, _ := newCommander(t, tables.Empty(t), newTestMetrics())
			key, _ := mqttChannel(onNode(address))
			defer c.mqtt.release(c.mqtt.take(key)) // the tables do not have the node, so a sweep would forget it
			send := func(key fsm.DeviceKey, want driver.Outcome) {
				x := onNode(address)
				x.Key = key
				if d := c.Publish(t.Context(), x, Command{QoS: &tc.qos}); d.Outcome != want {
					t.Errorf("%q: %+v, want %s", key, d.Result, want)
				}
			}
			if tc.known {
				send(tc.bad, driver.Unknown)
			}
			var commands sync.WaitGroup
			for i := range 100 {
				commands.Go(func() { send(fsm.DeviceKey(fmt.Sprint(i)), driver.Accepted) })
				if i%10 == 0 {
					commands.Go(func() { send(tc.bad, driver.Unknown) })
				}
			}
			commands.Wait()
			if n := broker.taken.Load(); n != 100 {
				t.Errorf("the broker took %d of 100", n)
			}
		})
	}
}

func TestCommandUsesNodeThatCanDeliver(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		sharing         string
		state           fsm.NodeState
		presence        Presence
		dead            bool
		atHome, atOther int64
	}{
		"healthy":                      {fsm.SharingCluster, fsm.NodeUp, Absent, false, 1, 0},
		"died unnoticed":               {fsm.SharingCluster, fsm.NodeUp, Absent, true, 0, 1},
		"left the cluster":             {fsm.SharingCluster, fsm.NodeSuspect, Absent, false, 0, 1},
		"left with the device":         {fsm.SharingCluster, fsm.NodeSuspect, Connected, false, 1, 0},
		"down, and nodes are separate": {fsm.SharingNone, fsm.NodeDown, Absent, true, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			var home, other closingBroker
			x := onNode(home.start(t))
			if tc.dead {
				x.Node.Address = closing(t, "")
			}
			x.Cluster.Spec.Sharing, x.Node.State, x.Presence = tc.sharing, tc.state, tc.presence
			x.Cluster.Nodes = []fsm.Node{x.Node, {ID: 8, Address: other.start(t), State: fsm.NodeUp}}
			c, _ := newCommander(t, tables.Empty(t), newTestMetrics())
			d := c.Publish(t.Context(), x, Command{})
			if home.taken.Load() != tc.atHome || other.taken.Load() != tc.atOther ||
				(d.Outcome == driver.Rejected) != (tc.atHome+tc.atOther == 0) || (d.Node.ID == 8) != (tc.atOther == 1) {
				t.Errorf("%+v; the home took %d, the other node %d", d, home.taken.Load(), other.taken.Load())
			}
		})
	}
}
