package health

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	// pulsePause is the pause between two rounds of probes.
	pulsePause = 5 * time.Second
	// pulseProbes is how many nodes of a cluster are probed at the same time.
	pulseProbes = 16
)

// Pulse says whether this gateway reaches a cluster that has a standby.
type Pulse struct {
	Cluster fsm.ClusterID
	Answers bool          // at least one node does
	For     time.Duration // since when, as far as this gateway knows
	Changed bool          // it has seen the opposite before
}

// ClusterProber probes the clusters that have a standby. Devices would not tell enough: in the night there may be none,
// and those that are at the standby do not try their own cluster.
type ClusterProber struct {
	tables *fsm.Tables
	probe  Probe

	mu       sync.Mutex // guards clusters
	clusters map[fsm.ClusterID]*pulse
}

type pulse struct {
	answers, changed bool
	since            time.Time
}

// NewClusterProber allocates; Run begins to probe.
func NewClusterProber(t *fsm.Tables, probe Probe) *ClusterProber {
	return &ClusterProber{tables: t, probe: probe, clusters: map[fsm.ClusterID]*pulse{}}
}

// Pulses returns what this gateway has seen of the clusters that have a standby.
func (p *ClusterProber) Pulses(now time.Time) (out []Pulse) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, c := range p.clusters {
		out = append(out, Pulse{Cluster: id, Answers: c.answers, For: now.Sub(c.since), Changed: c.changed})
	}
	return out
}

// Run probes until ctx ends. Without a cluster that has a standby, it only waits for one.
func (p *ClusterProber) Run(ctx context.Context) {
	for ctx.Err() == nil {
		topo := p.tables.Topology()
		if p.probeAll(ctx, topo) {
			select {
			case <-ctx.Done():
			case <-time.After(pulsePause):
			}
		} else if _, err := p.tables.WaitTopology(ctx, topo); err != nil {
			return
		}
	}
}

// probeAll probes all clusters that have a standby, and forgets the others. It returns false if there is none.
func (p *ClusterProber) probeAll(ctx context.Context, topo *fsm.Topology) bool {
	var probes sync.WaitGroup
	watched := map[fsm.ClusterID]bool{}
	for _, c := range topo.Clusters {
		if c.Spec.Standby == "" {
			continue
		}
		watched[c.ID] = true
		probes.Go(func() {
			if answers := p.anyNodeAnswers(ctx, c); ctx.Err() == nil {
				p.recordProbe(c.ID, answers, time.Now())
			}
		})
	}
	probes.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.clusters, func(id fsm.ClusterID, _ *pulse) bool { return !watched[id] })
	return len(watched) > 0
}

// anyNodeAnswers reports whether a node of the cluster accepts devices. It stops at the first one.
func (p *ClusterProber) anyNodeAnswers(ctx context.Context, c *fsm.Cluster) bool {
	answered := errors.New("a node answered") // cancels the other probes
	probes, ctx := errgroup.WithContext(ctx)
	probes.SetLimit(pulseProbes)
	for _, n := range c.Nodes {
		probes.Go(func() error {
			if n.Address != "" && ctx.Err() == nil && p.probe(ctx, c, n) {
				return answered
			}
			return nil
		})
	}
	return probes.Wait() == answered
}

func (p *ClusterProber) recordProbe(id fsm.ClusterID, answers bool, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch c := p.clusters[id]; {
	case c == nil:
		p.clusters[id] = &pulse{answers: answers, since: now}
	case c.answers != answers:
		*c = pulse{answers: answers, changed: true, since: now}
	}
}
