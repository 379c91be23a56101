package peer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// A follower can answer and yet apply nothing: replication to it may stop for good while heartbeats go on (raft issues 611 and 612). Nobody else would
// notice, because the follower neither fails nor starts an election.
const (
	lagRound = 2  // ticks between two rounds
	lagLimit = 20 // election timeouts without progress before the alarm
)

// progress is where a follower was when it last made progress or had everything. A follower that receives a snapshot applies nothing, but the bytes of
// snapshots that it has moved grow.
type progress struct {
	applied, moved uint64
	since          time.Time
}

// report is what one follower answered. due is what the leader had applied before it asked.
type report struct {
	id     raft.ServerID
	status statusReply
	err    error
	due    uint64
}

// watchFollowers keeps the alarm about followers that make no progress.
func (d *duties) watchFollowers(ctx context.Context) {
	defer d.alarms.set(alarmStill, "")
	seen := map[raft.ServerID]progress{}
	for ctx.Err() == nil {
		text := ""
		if c := d.raft.Load(); c != nil {
			if stuck := findStuck(seen, d.askFollowers(ctx, c), time.Now(), lagLimit*d.timing.Election); len(stuck) > 0 {
				text = "answering, but applying nothing: " + strings.Join(stuck, ", ")
			}
		}
		d.alarms.set(alarmStill, text)
		sleep.Round(ctx, lagRound*d.timing.Tick)
	}
}

// askFollowers asks every other server for its status, all at once.
func (d *duties) askFollowers(ctx context.Context, c *consensus) []report {
	servers, due := c.servers(), c.AppliedIndex()
	reports := make([]report, len(servers))
	d.askServers(ctx, servers, func(i int, status statusReply, err error) {
		reports[i] = report{id: servers[i].ID, status: status, err: err, due: due}
	})
	return slices.DeleteFunc(reports, func(r report) bool { return r.id == "" })
}

// findStuck updates seen with what followers reported and names those that answer, have something to apply, and have made no progress for longer
// than patience.
func findStuck(seen map[raft.ServerID]progress, reports []report, now time.Time, patience time.Duration) []string {
	var out []string
	for _, r := range reports {
		was := seen[r.id]
		switch {
		case r.err != nil: // other alarms are about gateways that are gone
			delete(seen, r.id)
		case was.since.IsZero() || r.status.Applied != was.applied || r.status.Moved != was.moved || r.status.Applied >= r.due:
			seen[r.id] = progress{r.status.Applied, r.status.Moved, now}
		case now.Sub(was.since) > patience:
			out = append(out, fmt.Sprintf("%s (%s), %d entries behind", r.status.Name, r.id, r.due-r.status.Applied))
		}
	}
	slices.Sort(out)
	return out
}
