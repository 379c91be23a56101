package proxy

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/dial"
	"github.com/turnout-mqtt/turnout/proxy/health"
)

// What a Gateway reports about brokers.
type (
	NodeFailure = health.NodeFailure
	Pulse       = health.Pulse
)

// NodeFailures returns the broker nodes that failed for the last device that this gateway sent there, sorted by id.
func (g *Gateway) NodeFailures() []NodeFailure { return g.health.Failures() }

// Pulses returns what this gateway has seen of the clusters that have a standby.
func (g *Gateway) Pulses() []Pulse { return g.pulses.Pulses(time.Now()) }

// CheckSourcePorts counts the source ports in use and describes a shortage, "" for none.
func (g *Gateway) CheckSourcePorts(now time.Time) string {
	shortage, err := g.brokers.Ports.Check(g.tables.Topology(), now)
	if err != nil {
		g.log.Debug("source ports not counted", "err", err)
	}
	return shortage
}

// ProbeNode reports whether a broker node answers when it is dialled as devices dial it. Whatever may be a refusal
// of the probe's missing credentials counts as an answer.
func (g *Gateway) ProbeNode(ctx context.Context, c *fsm.Cluster, n fsm.Node) bool {
	why, unclear := g.brokers.CheckNode(ctx, c, n, dial.ProbeTimeout)
	return why.Reason == "" || unclear
}

// ProbePlace reports whether a broker with the sessions of a place serves devices.
func (g *Gateway) ProbePlace(ctx context.Context, at fsm.Place) bool {
	cluster, node := g.tables.Topology().ResolvePlace(at)
	return cluster != nil && g.brokers.AcceptsDevices(ctx, cluster, node)
}
