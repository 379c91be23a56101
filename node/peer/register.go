package peer

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// removalNotice is how a gateway learns that it was removed. Raft does not tell it.
type removalNotice struct {
	asking atomic.Bool // register runs
	// due says that another gateway reported the removal. That gateway may be wrong, so this one asks the leader.
	due atomic.Bool
	// confirmed says that the leader confirmed it, and that no leader has said otherwise since. Heartbeats go on for a while.
	confirmed atomic.Bool
}

// How many election timeouts without a leader pass before this gateway asks the other members, for the first time and again.
const (
	askFirst = 3
	askAgain = 20
)

// stayRegistered runs for the life of the Peer. It keeps the address of this gateway in the Raft configuration and its row in the roster right, and
// notices if the gateway was removed.
func (m *membership) stayRegistered() {
	var asked time.Time
	lost := time.Now() // since when no leader is known
	for sleep.Round(m.ctx, m.timing.Tick) {
		c := m.raft.Load()
		if c == nil || m.ctx.Err() != nil {
			continue
		}
		m.judgeDetachment()
		_, led := c.leader()
		if led {
			lost = time.Now()
		}
		patience := askAgain * m.timing.Election
		if asked.Before(lost) {
			patience = askFirst * m.timing.Election
		}
		due := m.mustRegister(c, led, time.Since(lost) > patience) || m.removal.due.Load()
		if due && time.Since(asked) > 5*m.timing.Tick && !m.removal.asking.Swap(true) {
			asked = time.Now()
			m.spawn(func() { // beside this loop, because members that do not answer take long
				defer m.removal.asking.Store(false)
				m.register(c)
			})
		}
		founded := m.tables.Topology().Settings.ClusterID != "" // the first leader may not have written the settings yet
		if founded && m.complete.Load() && !m.removed.Load() && m.keepRow() && !m.ready.Swap(true) {
			m.logger.Info("gateway ready")
		}
	}
}

// mustRegister reports whether the leader must hear from this gateway: the Raft configuration lacks it or has another address, or the others may have
// lost its address, because no leader has called for a long time (silence). led says whether a leader is known.
func (m *membership) mustRegister(c *consensus, led, silence bool) bool {
	servers := c.servers()
	if len(servers) == 0 {
		return silence
	}
	for _, s := range servers {
		if s.ID == raft.ServerID(m.id) {
			// Without a leader the configuration may be older than the removal, because a removed gateway does not get the new one.
			confirmed := m.removal.confirmed.Load()
			if led && !confirmed {
				m.setRemoved(false)
			}
			return s.Address != m.self().ServerAddress() || m.detached.copied.Load() || led && confirmed || silence && len(servers) > 1
		}
	}
	m.setRemoved(true)
	return silence
}

func (m *membership) setRemoved(removed bool) {
	if m.removed.Swap(removed) == removed {
		return
	}
	if removed {
		m.logger.Error("this gateway was removed from its cluster; it continues to route with the tables that it has")
	} else {
		m.logger.Info("this gateway belongs to its cluster again")
	}
}

// register tells the leader the address of this gateway, through any member that answers.
func (m *membership) register(c *consensus) {
	ctx, cancel := context.WithTimeout(m.ctx, joinWait)
	defer cancel()
	m.removal.due.Store(false)
	req := joinRequest{ID: m.id, Address: m.address, Cluster: m.clusterID(), HasData: true}
	if c.State() == raft.Leader {
		err := m.admission.admit(ctx, c, req)
		if err == nil {
			m.detached.copied.Store(false)
		} else if !m.noteRefusal(err.Error()) { // the clone of an only voter elects itself
			m.logger.Warn("own address not changed", "error", err)
		}
		m.removal.confirmed.Store(m.removal.confirmed.Load() && err != nil)
		return
	}
	for _, to := range m.others(c) {
		var reply joinReply
		err := m.link.Call(ctx, to, pathJoin, req, &reply)
		if err == nil {
			m.detached.copied.Store(false)
			m.removal.confirmed.Store(false)
			return
		}
		var refused *link.CallError
		if errors.As(err, &refused) && refused.Code == fsm.CodeNotFound {
			m.removal.confirmed.Store(true)
			m.setRemoved(true)
			return
		}
		if refused != nil && m.noteRefusal(refused.Message) {
			return
		}
		m.logger.Info("leader not told of this gateway's address", "member", to.ID, "error", err)
		if ctx.Err() != nil {
			return
		}
	}
}

// others returns the other members to call, the leader first.
func (m *membership) others(c *consensus) []link.Target {
	var out []link.Target
	leader, ok := c.leader()
	if ok && leader.ID != m.id {
		out = append(out, leader)
	}
	for _, s := range c.servers() {
		if t, err := link.ParseTarget(string(s.Address)); err == nil && t.ID != m.id && t.ID != leader.ID {
			out = append(out, t)
		}
	}
	return out
}

// answerRemoved hears that this gateway was removed.
func (m *membership) answerRemoved(context.Context, link.Request[struct{}]) (struct{}, error) {
	m.removal.due.Store(true)
	return struct{}{}, nil
}

// rowWriter delays attempts to write the row of this gateway after one has failed. Only stayRegistered uses it.
type rowWriter struct {
	wait time.Duration
	next time.Time
}

// keepRow writes the row of this gateway if the roster has none or a different one. It reports whether the row is right.
func (m *membership) keepRow() bool {
	row := fsm.Gateway{
		ID: m.id, Name: m.opts.Name, Zone: m.opts.Zone, PeerAddress: m.address, APIAddress: m.opts.APIAddress, Release: m.opts.Release,
	}
	have, ok := m.tables.Topology().Gateway(m.id)
	have.Version = 0
	if ok && have == row {
		m.row.wait = 0
		return true
	}
	if time.Now().Before(m.row.next) {
		return false
	}
	_, err := m.propose(m.ctx, &fsm.PutGateway{Gateway: row})
	if err != nil && m.ctx.Err() == nil {
		m.row.wait = min(max(2*m.row.wait, m.timing.Tick), 30*m.timing.Tick)
		m.row.next = time.Now().Add(m.row.wait)
		m.logger.Warn("this gateway's row in the roster is not written", "error", err)
	}
	return err == nil
}
