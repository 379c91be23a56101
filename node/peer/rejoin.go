package peer

import (
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// rejoin brings gossip together with gateways that are missing there, for the life of the Peer. memberlist forgets dead gateways and never looks for
// them again.
func (m *membership) rejoin() {
	for m.ctx.Err() == nil {
		var silent []string
		for _, address := range m.missing() {
			if m.ctx.Err() != nil {
				return
			}
			if address == m.gossip.Address() && m.raft.Load() != nil { // the seeds often include this gateway
				continue
			}
			result := resultOK
			if err := m.gossip.Join(address); err != nil {
				m.logger.Debug("gossip join", "address", address, "error", err)
				result = resultFailed
				silent = append(silent, address)
			}
			m.metrics.rejoins.WithLabelValues(result).Inc()
		}
		m.silentSeeds.Store(&silent)
		m.seedsTried.Store(true)
		wait := m.timing.Rejoin
		if m.raft.Load() == nil {
			wait = m.timing.Tick
		}
		sleep.For(m.ctx, wait)
	}
}

// missing returns the gossip addresses to try: those of gateways of the roster that gossip does not show, and the seeds if there are any of them or
// while this gateway is alone, not a member or not complete.
func (m *membership) missing() []string {
	alive := map[fsm.GatewayID]bool{}
	for _, g := range m.gossip.Alive() {
		alive[g.ID] = true
	}
	var out []string
	for _, g := range m.tables.Topology().Gateways {
		if alive[g.ID] || g.ID == m.id {
			continue
		}
		st, err := m.statusOf(m.ctx, link.Target{ID: g.ID, Address: g.PeerAddress})
		if err == nil && st.GossipAddress != "" {
			out = append(out, st.GossipAddress)
		} else if seen, ok := m.gossip.Find(g.ID); ok {
			out = append(out, seen.Gossip)
		}
	}
	if len(out) > 0 || len(alive) <= 1 || m.raft.Load() == nil || !m.complete.Load() {
		out = append(out, m.config.Join...)
	}
	return out
}
