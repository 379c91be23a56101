//go:build integration

package integration

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestAllKilledLoseNothing kills every gateway at once, twice, in the middle of a stream of writes: whatever was acknowledged is back on each of them,
// and their tables are the same.
func TestAllKilledLoseNothing(t *testing.T) {
	t.Parallel()
	s := newStand(t, standOptions{})
	s.clusters([]string{"west", "east"})
	acknowledged := map[string]string{}
	for round := range 2 {
		maps.Copy(acknowledged, s.writeUntilKilled(round, 200))
		s.recover()
		s.sameTables()
		for _, g := range s.gateways {
			stored := map[string]string{}
			for d, err := range g.client.Devices(s.ctx, client.DeviceQuery{}) {
				s.must(err)
				stored[d.Key] = d.Cluster
			}
			for id, cluster := range acknowledged {
				if stored[id] != cluster {
					t.Errorf("round %d, %s: %s is in %q, acknowledged was %q", round, g.name, id, stored[id], cluster)
				}
			}
		}
	}
	t.Logf("%d writes acknowledged", len(acknowledged))
}

// writeUntilKilled writes through all gateways, kills them all once enough was acknowledged, and returns what was.
func (s *stand) writeUntilKilled(round, enough int) map[string]string {
	s.t.Helper()
	acknowledged := map[string]string{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	stop := make(chan struct{})
	for worker := range 8 {
		wg.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				id, cluster := fmt.Sprintf("dev-%d-%d-%d", round, worker, i), []string{"west", "east"}[i%2]
				_, err := s.gateways[i%3].client.PutDevice(s.ctx, id, client.DevicePut{Cluster: cluster}, client.WriteOptions{})
				if err == nil {
					mu.Lock()
					acknowledged[id] = cluster
					mu.Unlock()
				}
			}
		})
	}
	s.eventually("enough acknowledged writes", func() (bool, string) {
		mu.Lock()
		defer mu.Unlock()
		return len(acknowledged) >= enough, fmt.Sprint(len(acknowledged))
	})
	s.kill(s.gateways...)
	close(stop)
	wg.Wait()
	return acknowledged
}

// TestMajorityGone kills two of three gateways: devices that are known go home through the last one, new ones get the node that they keep later, an
// operator sees that something is wrong, and nothing is written.
func TestMajorityGone(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.turnout("policy", "set", "weighted", "--wait", "all")
	w.assign("known", "west")
	leader := w.leader()
	var last *gateway
	for _, g := range w.gateways {
		if g != leader {
			last = g
		}
	}
	visit := func(id string) {
		t.Helper()
		d, err := harness.ConnectDevice(w.ctx, harness.DeviceOptions{Address: loopback(last.mqtt), ClientID: id, CleanStart: true})
		if err != nil {
			t.Fatalf("%s: %v", id, err)
		}
		d.Disconnect()
	}
	visit("known")
	w.eventually("the device to be bound", func() (bool, string) {
		d, err := last.client.Device(w.ctx, "known")
		return err == nil && d.Binding != nil, fmt.Sprint(d, err)
	})
	for _, g := range w.gateways {
		if g != last {
			if err := g.process.Kill9(); err != nil {
				t.Fatal(err)
			}
		}
	}
	for range 10 { // while the last one still believes in a leader, and on
		visit("known")
		visit("new")
	}
	w.eventually("the gateway to say what is wrong", func() (bool, string) {
		status, err := last.client.Status(w.ctx)
		for _, a := range status.Alarms {
			if a.Name == "no_leader" {
				return status.Leader == "", fmt.Sprintf("%+v", status)
			}
		}
		return false, fmt.Sprintf("%+v %v", status, err)
	})
	if r, err := last.client.Ready(w.ctx); err != nil || !r.Ready {
		t.Errorf("devices must still be sent here: %+v %v", r, err)
	}
	for range 10 {
		visit("known")
		visit("new")
	}
	for _, id := range []string{"known", "new"} {
		home := w.homeOf(id) // fails when it was on two nodes
		w.eventually("the broker's log of "+id, func() (bool, string) {
			n := home.seen(t, id)
			return n >= 20, fmt.Sprint(n)
		})
	}
	var p *client.Problem
	if _, err := last.client.PutDevice(w.ctx, "other", client.DevicePut{Cluster: "west"}, client.WriteOptions{}); !errors.As(err, &p) || p.Status != 503 || p.Code != "no_leader" || p.RetryAfter < time.Second {
		t.Errorf("write without a quorum: %v, want 503 no_leader with Retry-After", err)
	}
	if d, err := last.client.Device(w.ctx, "known"); err != nil || d.Cluster != "west" {
		t.Errorf("read without a quorum: %+v %v", d, err)
	}

	for _, g := range w.gateways {
		if g != last {
			g.start(w)
		}
	}
	for _, g := range w.gateways {
		g.waitReady(w)
	}
	visit("new")
	home := w.homeOf("new")
	for _, g := range w.gateways {
		w.eventually("the new device's binding on "+g.name, func() (bool, string) {
			d, err := g.client.Device(w.ctx, "new")
			return err == nil && d.Binding != nil && d.Binding.Name == home.name, fmt.Sprintf("%+v %v, its node was %s", d, err, home.name)
		})
	}
	w.eventually("the alarm to be over", func() (bool, string) {
		status, err := last.client.Status(w.ctx)
		return err == nil && len(status.Alarms) == 0, fmt.Sprintf("%+v %v", status.Alarms, err)
	})
}
