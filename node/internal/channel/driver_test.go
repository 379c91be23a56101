package channel

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// The node of the first URL has left its cluster, and still accepts every message.
func TestPublishAvoidsNodeThatLeft(t *testing.T) {
	t.Parallel()
	for presence, state := range map[Presence]fsm.NodeState{Connected: fsm.NodeUp, Absent: fsm.NodeSuspect} {
		left, stayed := newPublishAPI(t, reply(200, `{"id":"1"}`)), newPublishAPI(t, reply(200, `{"id":"1"}`))
		x := target(fsm.ChannelEMQX, "")
		x.Cluster.Spec.ManagementURLs = []string{strings.Replace(left.url, "127.0.0.1", "localhost", 1), stayed.url}
		x.Presence, x.Node = presence, fsm.Node{ID: 2, Address: "127.0.0.1:1883", State: fsm.NodeUp}
		x.Cluster.Nodes = []fsm.Node{{ID: 1, Address: "localhost:1883", State: state}, x.Node}
		c, _ := newCommander(t, tables.Empty(t), newTestMetrics())
		c.ownNodeWait = commandTimeout
		if d := c.Publish(t.Context(), x, Command{}); left.calls.Load() != 0 || stayed.calls.Load() != 1 {
			t.Errorf("listed as %s, it got %d messages: %+v", state, left.calls.Load(), d)
		}
		if presence == Connected {
			stayed.set(reply(404, ""))
			if d := c.Publish(t.Context(), x, Command{}); d.Outcome != driver.Dispatched || left.calls.Load() != 1 {
				t.Errorf("the device's node has no API: %+v", d)
			}
		}
	}
}

func TestMQTTChannelAsksEMQXForTheSubscriber(t *testing.T) {
	t.Parallel()
	for filter, want := range map[string]driver.Outcome{
		"devices/#": driver.Accepted, "mountpoint/devices/#": driver.Accepted, "other/#": driver.NoSubscriber,
	} {
		x := onNode(new(closingBroker).start(t))
		x.Presence, x.Parts.ClientID = Connected, "meter-1"
		x.Cluster.Spec.ManagementURLs = []string{fake(t, reply(http.StatusOK, `[{"topic":"`+filter+`"}]`))}
		c, _ := newCommander(t, tables.Empty(t), newTestMetrics())
		waitFor(t, string(want)+" for "+filter, func() bool { return c.Publish(t.Context(), x, Command{}).Outcome == want })
	}
}

// acmeDriver is a broker product that nothing else in this package knows. It publishes, and cannot delete sessions.
type acmeDriver struct {
	driver.Driver
	published chan driver.Message
}

func (d acmeDriver) Publish(_ context.Context, m driver.Message) (driver.Result, driver.ClientLookup) {
	d.published <- m
	return driver.Result{Outcome: driver.Accepted}, nil
}

func TestNewDriverNeedsOnlyATableRow(t *testing.T) {
	acme := acmeDriver{published: make(chan driver.Message, 1)}
	c, _ := newCommander(t, tables.Empty(t), newTestMetrics())
	to := target("acme", "")
	to.Cluster.Spec.Driver, to.Presence = "acme", Absent
	if r := c.Send(t.Context(), to, Command{}); r.Outcome != driver.Rejected {
		t.Errorf("command without the row: %+v", r)
	}
	c.drivers["acme"] = func(fsm.ClusterSpec, *driver.HTTPClient) driver.Driver { return acme }
	if r := c.Send(t.Context(), to, Command{Payload: []byte("on")}); r.Outcome != driver.Offline {
		t.Fatalf("command: %+v", r)
	}
	if m := <-acme.published; m.Topic != "devices/meter-1/commands" || string(m.Payload) != "on" {
		t.Errorf("published %+v", m)
	}
	if c.SessionDeleter(to.Cluster) != nil {
		t.Error("the driver is asked for what it did not declare")
	}
}
