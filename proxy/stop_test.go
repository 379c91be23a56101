package proxy

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/gobwas/ws"

	"github.com/turnout-mqtt/turnout/fsm"
)

// TestListing pages through the sessions of everybody, of a cluster and of a node while some come and go.
func TestListing(t *testing.T) {
	x := newTestClusters(t)
	var stay []string
	for i := range 60 {
		key := fmt.Sprint("dev-", i)
		x.move([]fsm.ClusterName{"west", "east"}[i%3/2], nil, fsm.DeviceKey(key))
		d := x.connect(packet5(key), accept5)
		if i%10 == 9 {
			_ = d.Close()
		} else {
			stay = append(stay, key)
		}
	}
	list := func(f SessionFilter, limit int) (keys []string) {
		last := uint64(0)
		for after := uint64(0); ; {
			page, next := x.gw.ListSessions(f, after, limit)
			for _, s := range page {
				if s.ID <= last {
					t.Errorf("id %d behind %d", s.ID, last)
				}
				last = s.ID
				keys = append(keys, s.ClientID)
			}
			if after = next; next == 0 {
				break
			}
		}
		slices.Sort(keys)
		return keys
	}
	slices.Sort(stay)
	// Their number alone may be right while one is still to come and another still to go.
	eventually(t, "those who stay", func() bool { return slices.Equal(list(SessionFilter{}, 1000), stay) })
	for _, limit := range []int{1, 7, 1000} {
		if got := list(SessionFilter{}, limit); !slices.Equal(got, stay) {
			t.Errorf("limit %d: %d listed of %d", limit, len(got), len(stay))
		}
	}
	west, east := list(SessionFilter{Cluster: x.Topology().Cluster("west").ID}, 5), list(SessionFilter{Node: x.FindNode("east", "e1").ID}, 5)
	if len(west)+len(east) != len(stay) || len(east) == 0 {
		t.Errorf("%d in west, %d at the node in east", len(west), len(east))
	}
	if n := x.metric("turnout_sessions", "cluster", "east"); int(n) != len(east) {
		t.Errorf("%v sessions shown for east", n)
	}
	if got := list(SessionFilter{Before: time.Now().Add(-time.Hour)}, 5); len(got) != 0 {
		t.Errorf("%d from before the test", len(got))
	}
}

// TestDrain closes everybody at a rate: 5.0 devices are told, and where to go if they take packets that long; no will is published, and nobody new is let in.
func TestDrain(t *testing.T) {
	const reference = "gw-2:1883"
	sent := append([]byte{0xE0, 14, 0x9C, 12, 0x1C, 0, 9}, reference...) // Use another server, Server Reference
	x := newTestClusters(t)
	var all []*device
	var visits []*brokerConn
	for i := range 12 {
		packet, answer := packet5(fmt.Sprint(i)), accept5
		switch i % 3 {
		case 0:
			packet, answer = packet3(fmt.Sprint(i)), accept3
		case 1:
			packet = connectPacket("MQTT", 5, 0x02, []byte{5, 0x27, 0, 0, 0, byte(len(sent) - 1)}, field(fmt.Sprint(i))) // Maximum Packet Size
		}
		d, v := x.join(t, kinds[i%4], entry{}, packet, answer)
		all, visits = append(all, d), append(visits, v)
	}
	x.sessions(len(all))
	addr := x.gw.Addrs()["tcp"].String()
	short, cancel := context.WithCancel(t.Context())
	cancel()
	began := time.Now()
	if err := x.gw.Drain(short, 1, reference); err == nil {
		t.Error("a drain without time is no error")
	}
	if n := x.gw.Sessions(); n < len(all)-1-int(time.Since(began).Seconds()) {
		t.Errorf("%d left of %d after a drain at 1 a second without time", n, len(all))
	}
	done := make(chan error, 1)
	start := time.Now()
	go func() { done <- x.gw.Drain(t.Context(), 20, reference) }()
	for i, d := range all {
		got, inOrder := d.ended()
		want := [][]byte{nil, disconnect5(0x9C), sent}[i%3]
		if !bytes.Equal(got, want) || want != nil && !inOrder {
			t.Errorf("%d: got % x, in order: %v", i, got, inOrder)
		}
		if f := d.frames(); f != nil && want != nil && f.closedWith() != ws.StatusGoingAway && f.closedWith() != ws.StatusNormalClosure {
			t.Errorf("%d: closed with %d", i, f.closedWith())
		}
		_ = d.Close()
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
	if took := time.Since(start); took < 400*time.Millisecond {
		t.Errorf("%d sessions closed in %s at 20 a second", len(all), took)
	}
	for _, v := range visits {
		eventually(t, "the end at the broker", v.isClosed)
		if !bytes.Equal(v.got(), []byte{0xE0, 0}) {
			t.Errorf("the broker got % x", v.got())
		}
	}
	if c, err := dialRaw(addr); err == nil {
		_ = c.Close()
		t.Error("accepts while it drains")
	}
	if x.closed("drained", "yes") != 12 {
		t.Errorf("%d drained", x.closed("drained", "yes"))
	}
}

// TestCloseOfTheGateway ends sessions of every kind: 5.0 devices are told that the server shuts down, no will is published.
func TestCloseOfTheGateway(t *testing.T) {
	x := newTestClusters(t)
	var all []*device
	var visits []*brokerConn
	for i := range 8 {
		d, v := x.join(t, kinds[i%4], entry{}, packet5(fmt.Sprint(i)), accept5)
		all, visits = append(all, d), append(visits, v)
	}
	waiting := x.arrive("ws", entry{}) // has not sent its CONNECT
	done := make(chan error, 1)
	go func() { done <- x.gw.Close(t.Context()) }()
	for i, d := range all {
		if got, inOrder := d.ended(); !bytes.Equal(got, disconnect5(0x8B)) || !inOrder {
			t.Errorf("%d: got % x, in order: %v", i, got, inOrder)
		}
		if f := d.frames(); f != nil && f.closedWith() != ws.StatusGoingAway {
			t.Errorf("%d: closed with %d", i, f.closedWith())
		}
		_ = d.Close()
	}
	_, _ = io.ReadAll(waiting)
	if err := <-done; err != nil {
		t.Error(err)
	}
	for _, v := range visits {
		eventually(t, "the end at the broker", v.isClosed)
		if !bytes.Equal(v.got(), []byte{0xE0, 0}) {
			t.Errorf("the broker got % x", v.got())
		}
	}
	if x.results("shutting_down") != 1 || x.closed("shutdown", "yes") != 8 {
		t.Errorf("%d shut down, %d sessions", x.results("shutting_down"), x.closed("shutdown", "yes"))
	}
}
