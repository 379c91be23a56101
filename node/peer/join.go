package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/url"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/gossip"
	"github.com/turnout-mqtt/turnout/node/peer/link"
	"github.com/turnout-mqtt/turnout/node/peer/wire"
)

const pathJoin = "/v1/join"

// joinRequest asks the leader to add the sender to the cluster, or to change its address.
type joinRequest struct {
	ID      fsm.GatewayID `cbor:"1,keyasint"`
	Address string        `cbor:"2,keyasint"`
	// Cluster is the cluster that the sender belongs to, empty if it can join any.
	Cluster string `cbor:"3,keyasint,omitempty"`
	// HasData says that the sender is a member with a new address, and not a gateway with an empty disk.
	HasData bool `cbor:"4,keyasint,omitempty"`
	// Features is the feature level that the sender's release knows.
	Features fsm.Features `cbor:"5,keyasint,omitempty"`
}

type joinReply struct {
	Cluster string `cbor:"1,keyasint"`
}

// joinWait bounds one attempt to join, including the changes that the leader makes.
const joinWait = 15 * time.Second

// joinCluster asks members, one after the other, to add this gateway. It starts Raft when the leader has agreed.
func (m *membership) joinCluster(members []gossip.Member) {
	rand.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	for _, g := range members {
		if m.raft.Load() != nil || m.ctx.Err() != nil {
			return
		}
		req := joinRequest{ID: m.id, Address: m.address, Cluster: m.clusterID(), Features: m.announcedLevel()}
		ctx, cancel := context.WithTimeout(m.ctx, joinWait)
		var reply joinReply
		err := m.link.Call(ctx, link.Target{ID: g.ID, Address: g.Address}, pathJoin, req, &reply)
		cancel()
		if err != nil {
			m.logger.Debug("join", "member", g.ID, "error", err)
			var refused *link.CallError
			if errors.As(err, &refused) && refused.Code != fsm.CodeNoLeader {
				m.setProblem(slog.LevelError, "cannot join: "+refused.Message)
				return
			}
			var request *url.Error // its text is mostly an encoded URL
			if errors.As(err, &request) {
				err = request.Err
			}
			m.setProblem(slog.LevelWarn, "cannot join yet: "+err.Error())
			continue
		}
		if err := m.admitted(reply.Cluster); err != nil {
			m.logger.Error("join", "error", err)
			m.setProblem(slog.LevelError, "cannot join: "+err.Error())
			return
		}
		m.setProblem(slog.LevelInfo, "")
		return
	}
}

// admitted starts Raft after the leader added this gateway.
func (m *membership) admitted(cluster string) error {
	if !wire.IsID(cluster) {
		return errors.New("the leader did not say which installation it belongs to")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.raft.Load() != nil {
		return nil
	}
	if mine := m.clusterID(); mine != "" && mine != cluster {
		return fmt.Errorf("the leader belongs to cluster %s, this gateway to %s", cluster, mine)
	}
	if err := m.becomeMember(cluster); err != nil {
		return err
	}
	m.logger.Info("joined", "cluster", cluster)
	return nil
}
