package history

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node/internal/problems"
	"github.com/turnout-mqtt/turnout/node/peer"
)

// causeSlack is how much earlier or later than its cause a consequence may be noticed.
const causeSlack = 30 * second

// source is a journal in an answer.
type source struct {
	*journal
	live    bool // its own gateway sent it just now
	removed bool // its gateway has left the fleet
}

// problem is one problem, as all gateways saw it.
type problem struct {
	entry
	active       bool
	timesBy      map[string]int // by the name of the gateway that saw it
	returns      int            // how often it began again after all gateways had seen it end
	consequences []*problem
}

// mergeJournals returns the problems that lasted, or may have lasted, into the asked period.
func mergeJournals(sources []source, asked period, now int64) client.AlarmHistory {
	out := client.AlarmHistory{
		From: toTime(asked.From), To: toTime(asked.To), Items: []client.AlarmHistoryItem{}, Gaps: findGaps(sources, asked, now),
	}
	isAsked := func(p *problem) bool { return p.Start <= asked.To && cmp.Or(p.Closed, math.MaxInt64) >= asked.From }
	for _, p := range slices.Backward(groupByCause(joinEntries(sources))) {
		if isAsked(p) || slices.ContainsFunc(p.consequences, isAsked) {
			item := client.AlarmHistoryItem{PastProblem: p.toJSON()}
			for _, c := range p.consequences {
				item.Consequences = append(item.Consequences, c.toJSON())
			}
			out.Items = append(out.Items, item)
		}
	}
	for _, s := range sources {
		if s.Dropped > max(asked.From, 0) && toTime(s.Dropped).After(out.DroppedUntil) {
			out.DroppedUntil = toTime(s.Dropped)
		}
	}
	return out
}

// joinEntries makes one problem of the entries about a subject that overlap or follow closely. The oldest comes first.
func joinEntries(sources []source) (joined []*problem) {
	var all []*problem
	for _, s := range sources {
		for _, e := range s.Entries {
			p := &problem{entry: e, active: s.live && e.Closed == 0 && e.Seen == s.Updated, timesBy: map[string]int{s.Name: e.Times}}
			if !p.active && e.Finding.FleetWide {
				p.closeByWitness(sources, s.Gateway)
			}
			if p.Closed == 0 && s.removed { // nobody will ever know
				p.Closed = p.Seen + refreshAge
			}
			all = append(all, p)
		}
	}
	slices.SortStableFunc(all, func(a, b *problem) int {
		return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.Subject.Cluster, b.Subject.Cluster),
			cmp.Compare(a.Subject.Node, b.Subject.Node), cmp.Compare(a.Subject.Alarm, b.Subject.Alarm))
	})
	latest := map[subject]*problem{}
	for _, p := range all {
		earlier := latest[p.Subject]
		if earlier != nil && p.Start-earlier.Seen <= foldGap {
			earlier.absorbProblem(p)
			continue
		}
		if earlier != nil && !earlier.active && (earlier.Closed == 0 || earlier.Closed > p.Start) {
			earlier.Closed, earlier.Ended = p.Start, false // it may have lasted all the time
		}
		latest[p.Subject], joined = p, append(joined, p)
	}
	return joined
}

// closeByWitness ends a fleet-wide problem at the first time at which other gateways would have recorded it. If they
// did, their entries prevail, because they are later.
func (p *problem) closeByWitness(sources []source, reporter string) {
	for _, s := range sources {
		for _, led := range s.Led {
			at := max(led.From, p.Seen+refreshAge+settleTime) // Seen of a copy lags
			if s.Gateway != reporter && at <= led.To && (p.Closed == 0 || at < p.Closed) {
				p.Closed, p.Ended = at, true
			}
		}
	}
}

// absorbProblem adds another report of the same problem. The gateway that saw it last says how it ended.
func (p *problem) absorbProblem(other *problem) {
	if p.Ended && other.Start-p.Closed > maxPause {
		p.returns++
	}
	for name, times := range other.timesBy {
		p.timesBy[name] += times
	}
	if p.Finding.Vague || other.Seen > p.Seen {
		p.updateFinding(other.Finding)
	}
	if other.Seen > p.Seen {
		p.Seen, p.Closed, p.Ended = other.Seen, other.Closed, other.Ended
	}
	if p.active = p.active || other.active; p.active {
		p.Closed, p.Ended = 0, false
	}
}

// groupByCause moves each consequence below its cause, and returns the rest.
func groupByCause(all []*problem) (rest []*problem) {
	causes, outages := map[string][]*problem{}, map[string][]*problem{} // by cluster
	for _, p := range all {
		if cluster := p.Subject.Cluster; problems.MayExplain(p.toHealthProblem()) {
			causes[cluster] = append(causes[cluster], p)
		} else if p.Subject.Alarm == peer.AlarmClusterDown {
			outages[cluster] = append(outages[cluster], p)
		}
	}
	for _, p := range all {
		beganDuring := func(c *problem) bool { return p.Start >= c.Start-causeSlack && p.Start <= c.Seen+causeSlack }
		effect, down := p.toHealthProblem(), slices.ContainsFunc(outages[p.Subject.Cluster], beganDuring)
		list := &rest
		for _, c := range causes[p.Subject.Cluster] { // of several, the last one to begin
			if beganDuring(c) && problems.Explains(c.toHealthProblem(), effect, down) {
				list = &c.consequences
			}
		}
		*list = append(*list, p)
	}
	return rest
}

// findGaps returns the parts of the asked period that no journal covers.
func findGaps(sources []source, asked period, now int64) (gaps []client.Period) {
	watched := []period{{asked.To, asked.To}}
	for _, s := range sources {
		for _, w := range s.Watched {
			if w.From = max(w.From, now-retention); w.From <= min(w.To, asked.To) {
				watched = append(watched, w)
			}
		}
	}
	slices.SortFunc(watched, func(a, b period) int { return cmp.Compare(a.From, b.From) })
	covered := asked.From
	for _, w := range watched {
		if w.From-covered > maxPause {
			gaps = append(gaps, client.Period{From: toTime(covered), To: toTime(w.From)})
		}
		covered = max(covered, w.To)
	}
	return gaps
}

func (p *problem) toHealthProblem() client.HealthProblem {
	s := p.Subject
	return client.HealthProblem{
		Kind: s.Kind, Alarm: s.Alarm, Cluster: s.Cluster, Node: s.Node, Gateways: []string{s.Gateway}, Text: p.Finding.Text,
	}
}

func (p *problem) toJSON() client.PastProblem {
	s := p.Subject
	out := client.PastProblem{
		Kind: s.Kind, Alarm: s.Alarm, Cluster: s.Cluster, Node: s.Node, Gateway: s.Gateway, Cause: p.Finding.Text,
		State: client.ProblemUnknown, Start: toTime(p.Start), LastSeen: toTime(p.Seen),
		Times:  max(1+p.returns, slices.Max(slices.Collect(maps.Values(p.timesBy)))),
		SeenBy: slices.Sorted(maps.Keys(p.timesBy)),
	}
	if p.active {
		out.State = client.ProblemActive
	} else if p.Ended {
		out.State, out.End, out.EndUnwatched = client.ProblemEnded, toTime(p.Closed), p.Closed-p.Seen > maxPause
	}
	return out
}

func toTime(millis int64) time.Time { return time.UnixMilli(millis).UTC() }
