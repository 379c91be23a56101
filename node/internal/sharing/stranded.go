package sharing

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/proxy/application"
)

// A gateway is stranded if it can use no broker of its topics, as with a missing credential or a firewall, while another
// gateway can. It then carries nothing. If the brokers are down for all, the topics stay where they are.

// strandedInterval is the pause between two tests. Each may log in at all members of one topic.
const strandedInterval = 3 * time.Second

var reachesCall = rpc.Method[string, bool]{Name: "sharing-reaches", Timeout: 7 * time.Second}

func (c *Carrier) answerReaches(ctx context.Context, filter string) (bool, error) {
	topic := c.Tables.Topology().SharedTopic(filter)
	return topic != nil && c.isWilling() && c.Reaches(ctx, topic), nil
}

// watchStranding runs until ctx ends.
func (c *Carrier) watchStranding(ctx context.Context) {
	var filter string // of the topic that this gateway has given up
	for sleep.For(ctx, sleep.UntilRound(strandedInterval)) {
		t := c.Tables.Topology()
		topic := t.SharedTopic(filter)
		if topic == nil {
			topic = c.findStuckTopic(t)
		}
		// The own test comes last, so that a broker which returns meanwhile moves no topic.
		if filter = ""; topic != nil && topic.Stopped == "" && c.isReachedByOthers(ctx, t, topic) && !c.Reaches(ctx, topic) {
			filter = topic.Filter
		}
		c.stranded.Store(filter != "")
	}
}

// findStuckTopic returns one of this gateway's topics if none of them has a connection, or else nil.
func (c *Carrier) findStuckTopic(t *fsm.Topology) *fsm.SharedTopic {
	shares := c.listShares()
	for _, share := range shares {
		if slices.ContainsFunc(share.Status().Members, func(m application.MemberStatus) bool { return m.Connected || m.Starting }) {
			return nil
		}
	}
	if i := slices.IndexFunc(t.SharedTopics, func(s *fsm.SharedTopic) bool { return shares[s.ID] != nil }); i >= 0 {
		return t.SharedTopics[i]
	}
	return nil
}

func (c *Carrier) isReachedByOthers(ctx context.Context, t *fsm.Topology, topic *fsm.SharedTopic) bool {
	return slices.ContainsFunc(rankGateways(c.listAlive(t), topic.ID), func(id fsm.GatewayID) bool {
		if id == c.Peer.ID() {
			return false
		}
		reaches, err := reachesCall.Ask(ctx, c.Peer, id, topic.Filter)
		return err == nil && reaches
	})
}
