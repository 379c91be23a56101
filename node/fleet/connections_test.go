package fleet

import (
	"net/netip"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// TestConnectionsOfAll asks three gateways for the history of a device. One has no log, and one does not answer.
func TestConnectionsOfAll(t *testing.T) {
	w := newTown(t, "a", "b", "c", "d")
	w.dead["d"] = peer.ErrUnreachable
	now := time.Now().UTC().Truncate(time.Millisecond)
	from := netip.MustParseAddrPort("192.0.2.1:5000")
	for i, id := range []string{"a", "b"} {
		log := connlog.New(1 << 20)
		at := now.Add(time.Duration(i) * time.Second)
		log.Add(connlog.Entry{
			Event: connlog.Refused, Reason: "unavailable", Text: "no node", Key: "meter", ClientID: "m\xff", Username: "bob", Source: from, Listener: "mqtt", Protocol: "5.0",
			Cluster: "west", First: at, Last: at, Tries: []connlog.Try{{Node: "w1", Reason: "dial", Text: "refused"}},
		})
		log.Add(connlog.Entry{Event: connlog.Connected, Key: "other", First: at, Last: at, Source: from})
		w.halls[fsm.GatewayID(id)].connections = log
	}
	got := w.of("a").ListConnections(t.Context(), api.ConnectionQuery{Device: "meter", Since: time.Hour, Limit: 10})
	want := client.ConnectionList{Coverage: client.Coverage{Partial: true, Missing: []string{"d"}}}
	for i, id := range []string{"b", "a"} {
		at := now.Add(time.Duration(1-i) * time.Second)
		want.Items = append(want.Items, client.Connection{
			Event: "refused", Reason: "unavailable", Cause: "no node", Count: 1, First: at, Last: at, Key: "meter", ClientID: "m\xff", Username: "bob", Remote: "192.0.2.1:5000",
			Listener: "mqtt", Protocol: "5.0", Cluster: "west", Attempts: []client.ConnectionAttempt{{Node: "w1", Reason: "dial", Cause: "refused"}}, Gateway: id, GatewayName: id,
		})
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
	if got := w.of("a").ListConnections(t.Context(), api.ConnectionQuery{Limit: 3}); len(got.Items) != 3 || !got.More {
		t.Errorf("%d of 4, more %t", len(got.Items), got.More)
	}
	counts := w.of("c").CountConnections(t.Context(), api.ConnectionQuery{Event: "refused", Limit: 10}, "client_id")
	if d := cmp.Diff([]client.ConnectionGroup{{Value: "m\xff", Count: 2, Devices: 1, Last: now.Add(time.Second)}}, counts.Groups); d != "" {
		t.Error(d)
	}
}
