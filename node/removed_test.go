package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// A gateway that was removed by an operator says at /readyz that it was, and what to do, so that no load balancer sends it devices.
func TestRemovedGatewayIsNotReady(t *testing.T) {
	t.Parallel()
	var nodes []*Node
	for i := range 3 {
		c := testConfig(t)
		c.Name, c.Peer.Expect = fmt.Sprintf("gw-%d", i+1), 3
		for _, n := range nodes {
			c.Peer.Join = append(c.Peer.Join, n.Addresses().Gossip)
		}
		n := newNode(t, c)
		if err := n.Open(t.Context()); err != nil {
			t.Fatal(err)
		}
		defer closeNode(t, n)
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		waitReady(t, n)
	}
	out := nodes[slices.IndexFunc(nodes, func(n *Node) bool { return !n.peer.IsLeader() })]
	by := nodes[slices.IndexFunc(nodes, func(n *Node) bool { return n != out })]
	answers := func(n *Node) *client.Client {
		cl, err := client.New(client.Options{URL: "http://" + n.Addresses().API, Timeout: 20 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		return cl
	}
	asked := answers(out)
	defer asked.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*testLimit)
	defer cancel()
	for { // again when leadership has just changed
		_, err := by.peer.Remove(ctx, out.peer.ID(), true, nil)
		if err == nil || errors.Is(err, fsm.ErrNotFound) { // the answer to the first time may have been lost
			break
		}
		if ctx.Err() != nil {
			t.Fatal("not removed")
		}
	}
	for {
		r, err := asked.Ready(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if !r.Ready && strings.Contains(strings.Join(r.Reasons, "; "), "this gateway was removed from its installation and no longer receives updates") {
			break
		}
		pause, end := context.WithTimeout(ctx, 20*time.Millisecond)
		<-pause.Done()
		end()
	}
	resp, err := http.Get("http://" + out.Addresses().API + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("status %d", resp.StatusCode)
	}
	if why := by.ready(); len(why) > 0 {
		t.Errorf("one that stays is not ready: %q", why)
	}
}
