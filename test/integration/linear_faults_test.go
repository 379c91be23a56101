//go:build integration

package integration

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/linear"
)

// TestLinearizableProcesses kills and stops processes and cuts the network between them while clients read and write.
func TestLinearizableProcesses(t *testing.T) {
	t.Parallel()
	s := newStand(t, standOptions{})
	s.clusters(s.load.Clusters)
	faults := []struct {
		name string
		run  func(leader *gateway)
	}{
		{"leader killed", func(leader *gateway) {
			s.kill(leader)
			s.leads(leader)
			s.progress(20)
		}},
		{"all killed at once", func(*gateway) { s.kill(s.gateways...) }},
		{"one that does not lead killed", func(leader *gateway) {
			s.kill(s.others(leader)[s.rand.IntN(2)])
			s.progress(20)
		}},
		{"leader stopped for a moment", func(leader *gateway) {
			s.must(leader.process.Pause())
			s.leads(leader)
			s.progress(20)
			s.must(leader.process.Continue())
		}},
		{"all but the leader stopped", func(leader *gateway) {
			for _, g := range s.others(leader) {
				s.must(g.process.Pause())
			}
			s.eventually("the leader to give up", func() (bool, string) {
				status, err := leader.client.Status(s.ctx)
				return err == nil && status.State != "leader", status.State
			})
			for _, g := range s.others(leader) {
				s.must(g.process.Continue())
			}
		}},
		{"leader cut off", func(leader *gateway) {
			s.must(s.network.Split([]string{leader.name}, harness.LinkBehaviour{Mode: harness.LinkBlackhole}))
			s.leads(leader)
			s.progress(20)
		}},
	}
	s.rand.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	for i, f := range faults {
		s.anew(i)
		stop := s.work(s.load)
		s.progress(20)
		leader := s.leads()
		begin := time.Now()
		f.run(leader)
		s.recover()
		s.progress(20)
		stop()
		t.Logf("%s: %s, %s", f.name, leader.name, time.Since(begin).Round(time.Millisecond))
		if err := s.judge(); err != nil {
			t.Errorf("seed %d, %s: %v", s.seed, f.name, err)
		}
	}
}

// stoppedFor is how long the leader is stopped in TestLeaderStoppedForLong.
const stoppedFor = 30 * time.Second

// TestLeaderStoppedForLong stops the leader for half a minute. Clients ask it all that time; their requests wait in its sockets, and it finds them
// when it goes on, before it can know that others have led for long. What it then answers must not be stale, and nothing of it may be acknowledged
// that does not last.
func TestLeaderStoppedForLong(t *testing.T) {
	t.Parallel()
	s := newStand(t, standOptions{})
	s.load.Clusters = linear.Names("cluster-", 60) // a write that waits so long keeps its own
	s.clusters(s.load.Clusters)
	old := s.leads()
	url := "http://" + loopback(old.api)
	elsewhere := s.load
	elsewhere.Gateways = nil
	for _, g := range s.others(old) {
		elsewhere.Gateways = append(elsewhere.Gateways, "http://"+loopback(g.api))
	}
	stops := []func(){s.work(elsewhere)}
	s.progress(50)
	term := s.status(old).Raft.Term
	s.must(old.process.Pause())
	stopped := time.Now()
	s.leads(old)
	// Some clients wait from the beginning, others from later on, the last ones from just before the end.
	for i, at := range []time.Duration{0, stoppedFor / 2, stoppedFor - 500*time.Millisecond} {
		s.hold(time.Until(stopped.Add(at)))
		waiting := s.load
		waiting.Gateways = []string{url}
		waiting.Clients, waiting.First, waiting.Timeout = 6, 100*(i+1), 2*stoppedFor
		stops = append(stops, s.work(waiting))
	}
	s.hold(time.Until(stopped.Add(stoppedFor)))
	s.must(old.process.Continue())
	s.recover()
	s.progress(100)
	for _, stop := range stops {
		stop()
	}
	if now := s.status(old).Raft.Term; now <= term {
		t.Errorf("term %d before the stop, %d after it", term, now)
	}
	if err := s.judge(); err != nil {
		t.Errorf("seed %d: %v", s.seed, err)
	}
}
