package upstream

import (
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// A missing node is removed only after it was silent for long, because it would return under a new id, and its devices would have lost
// their node. A restart must fit into this time.
const (
	minSilentProbes   = 3
	maxSilence        = 5 * 60 // seconds
	silencePerRemoval = 10     // times RemoveAfter polls, for clusters that are polled often
	replicantPatience = 6      // times as long for a replicant
)

// silence is a row of probes that a missing node did not answer.
type silence struct {
	since  time.Time // of the first probe
	probes int
}

// silences tells restarting nodes from those that are gone. It belongs to one poll loop.
type silences struct {
	byNode map[fsm.NodeName]silence
	// core holds the nodes that were listed with a role other than replicant. EMQX lists a stopped core node as stopped, but leaves out
	// a stopped replicant. A node that this loop never saw listed may be a replicant.
	core map[fsm.NodeName]bool
}

func newSilences() *silences {
	return &silences{byNode: map[fsm.NodeName]silence{}, core: map[fsm.NodeName]bool{}}
}

// listed takes note of an answer's roles. They are kept for stored nodes alone, which bounds them.
func (s *silences) listed(c *fsm.Cluster, answer []driver.Member) {
	next := map[fsm.NodeName]bool{}
	for _, n := range c.Nodes {
		if s.core[n.Name] {
			next[n.Name] = true
		}
	}
	for _, m := range answer {
		if m.Name != "" {
			next[m.Name] = !m.Replicant
		}
	}
	s.core = next
}

// judge turns ProbeSilent into ProbeGone for the nodes that have been silent for long enough. Nodes without a result are forgotten.
func (s *silences) judge(probes map[fsm.NodeName]ProbeResult, now time.Time, patience time.Duration) {
	next := map[fsm.NodeName]silence{}
	for name, r := range probes {
		if r != ProbeSilent {
			continue
		}
		row, ok := s.byNode[name]
		if !ok {
			row.since = now
		}
		row.probes++
		next[name] = row
		enough := patience
		if !s.core[name] {
			enough *= replicantPatience
		}
		if row.probes >= minSilentProbes && now.Sub(row.since) >= enough {
			probes[name] = ProbeGone
		}
	}
	s.byNode = next
}

// patience is how long a core node must be silent before it is gone: ten times as long as it must be missing, and at most five minutes.
func patience(spec *fsm.ClusterSpec) time.Duration {
	return time.Duration(min(maxSilence, silencePerRemoval*uint64(spec.RemoveAfter)*uint64(spec.PollSeconds))) * time.Second
}
