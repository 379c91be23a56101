package peer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// maxLag is how many entries a non-voter may be behind the leader and still count as caught up.
const maxLag = 100

// voterTarget is how many voters the cluster should have.
func voterTarget(expect int) int {
	if expect <= 3 {
		return 3
	}
	return 5
}

// observation is what the leader remembers of a server from round to round: since when it has been caught up, and since when it has not answered.
// The zero time says that it is not caught up, or answers.
type observation struct {
	caughtUpSince time.Time
	silentSince   time.Time
}

// keepVoters makes non-voters voters, replaces voters that are gone, and spreads voters over the zones.
func (d *duties) keepVoters(ctx context.Context) {
	defer d.alarms.set(alarmVoter, "")
	seen := map[raft.ServerID]observation{}
	changed := time.Now() // the last change of the voters by this leader
	var looked time.Time  // when the last round ended
	for ctx.Err() == nil {
		if c := d.raft.Load(); c != nil {
			if slept(looked, time.Now(), d.timing) {
				clear(seen)
			}
			began := time.Now()
			servers := d.gather(ctx, c, seen)
			if slept(began, time.Now(), d.timing) {
				clear(seen)
				continue
			}
			calm := time.Since(changed) >= d.timing.Replace
			if steps := planVoters(servers, voterTarget(d.config.Expect), calm); len(steps) > 0 && ctx.Err() == nil {
				d.act(ctx, c, votersAmong(servers), steps)
				changed = time.Now()
			}
			if ctx.Err() == nil {
				d.alarms.set(alarmVoter, d.lostVoters(servers, seen))
			}
		}
		looked = time.Now()
		sleep.Round(ctx, d.timing.Tick)
	}
}

// slept reports whether this gateway did not run for a while, because it was stopped or had no processor. What it did not observe meanwhile must not
// count for or against anybody.
func slept(last, now time.Time, t Timing) bool {
	return !last.IsZero() && now.Sub(last) > 5*t.Tick+2*t.Handshake
}

// gather asks every other server for its status, all at once.
func (d *duties) gather(ctx context.Context, c *consensus, seen map[raft.ServerID]observation) []serverState {
	servers := c.servers()
	answers, caughtUp := make([]bool, len(servers)), make([]bool, len(servers))
	d.askServers(ctx, servers, func(i int, st statusReply, err error) {
		answers[i] = err == nil && st.ClusterID == d.clusterID()
		caughtUp[i] = answers[i] && st.Leader == d.id && st.Applied > 0 && st.Applied+maxLag >= c.AppliedIndex()
	})
	topo, now := d.tables.Topology(), time.Now()
	out := make([]serverState, len(servers))
	for i, s := range servers {
		self := s.ID == raft.ServerID(d.id)
		was := seen[s.ID]
		was.caughtUpSince, was.silentSince = since(was.caughtUpSince, caughtUp[i], now), since(was.silentSince, !answers[i] && !self, now)
		seen[s.ID] = was
		row, _ := topo.Gateway(fsm.GatewayID(s.ID))
		out[i] = serverState{
			id: s.ID, zone: row.Zone, voter: s.Suffrage == raft.Voter, self: self, answers: self || answers[i],
			eligible: lasts(was.caughtUpSince, now, d.timing.CaughtUp),
			dead:     lasts(was.silentSince, now, d.timing.Replace),
		}
	}
	for id := range seen {
		if !slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == id }) {
			delete(seen, id)
		}
	}
	return out
}

// since returns the time from which a condition has held without a break, zero if it does not hold.
func since(began time.Time, holds bool, now time.Time) time.Time {
	if !holds {
		return time.Time{}
	}
	if began.IsZero() {
		return now
	}
	return began
}

func lasts(began, now time.Time, d time.Duration) bool {
	return !began.IsZero() && now.Sub(began) >= d
}

// lostVoters returns the text of the alarm about voters that have not answered for [Timing.CaughtUp] while no gateway can take their place.
func (d *duties) lostVoters(servers []serverState, seen map[raft.ServerID]observation) string {
	var lost []string
	for _, s := range servers {
		if !s.voter && s.eligible {
			return ""
		}
		if s.voter && lasts(seen[s.id].silentSince, time.Now(), d.timing.CaughtUp) {
			lost = append(lost, d.nameOf(fsm.GatewayID(s.id)))
		}
	}
	if len(lost) == 0 {
		return ""
	}
	return fmt.Sprintf("no answer from %s, and no other gateway can take the vote", strings.Join(lost, ", "))
}

// votersAmong returns the ids of the voters that a plan was made on, sorted.
func votersAmong(servers []serverState) []raft.ServerID {
	var out []raft.ServerID
	for _, s := range servers {
		if s.voter {
			out = append(out, s.id)
		}
	}
	slices.Sort(out)
	return out
}

// act carries out steps in order. It stops at the first one that fails, and if the voters are no longer those that the plan was made for: somebody may
// have been removed meanwhile. The next round makes a new plan.
func (d *duties) act(ctx context.Context, c *consensus, voters []raft.ServerID, steps []voterStep) {
	d.changing.Lock()
	defer d.changing.Unlock()
	for _, step := range steps {
		f := c.GetConfiguration()
		if f.Error() != nil {
			return
		}
		servers := f.Configuration().Servers
		var now []raft.ServerID
		for _, s := range votersOf(servers) {
			now = append(now, s.ID)
		}
		slices.Sort(now)
		if !slices.Equal(now, voters) {
			return
		}
		from := raft.Nonvoter
		if step.demote {
			from = raft.Voter
		}
		i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == step.id && s.Suffrage == from })
		if i < 0 || !step.demote && len(votersOf(servers)) >= maxVoters {
			return
		}
		change := func() raft.Future {
			if step.demote {
				return c.DemoteVoter(step.id, f.Index(), enqueueWait)
			}
			return c.AddVoter(step.id, servers[i].Address, f.Index(), enqueueWait)
		}
		if err := d.await(ctx, change); err != nil {
			d.logger.Warn("voters not changed", "member", step.id, "demote", step.demote, "error", err)
			return
		}
		if step.demote {
			voters = slices.DeleteFunc(voters, func(id raft.ServerID) bool { return id == step.id })
			d.logger.Warn("gateway is no longer a voter", "member", step.id, "reason", step.why)
		} else {
			voters = append(voters, step.id)
			slices.Sort(voters)
			d.logger.Info("gateway is now a voter", "member", step.id, "reason", step.why)
		}
	}
}
