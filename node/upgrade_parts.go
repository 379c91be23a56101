package node

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/node/internal/legacy"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/transit"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// gossipGrace is how long a gateway can be silent before gossip may give it up.
const gossipGrace = 2 * time.Second

// buildTransit names the parts whose state outlives an upgrade. The directory reports to the webhook, so it ends
// first. The ledger may take longest.
func (n *Node) buildTransit(_ Options, mux rpc.Mux) error {
	maps.Copy(mux, fleet.ServeUpgrades(n))
	mux[transit.LeaseCall] = n.transit.Answer
	t := &n.transit
	t.Parts = []transit.Part{n.directory, n.webhook, n.keeper, n.fleet, n.ledger, n.fence}
	t.Announce, t.Yield, t.Logger = n.announceHandOver, n.disconnectApplications, n.log.With("part", "upgrade")
	sessions := n.gateway.SessionTable()
	sessions.NoteAdopted = func(s *session.Session) { n.router.Strays.NoteSession(s); n.directory.NoteAdopted(s) }
	sessions.NoteInherited = func(s *session.Session) {
		n.fleet.NoteMoved()
		n.directory.NoteInherited(s)
		n.gateway.TraceSession(s)
	}
	sessions.NoteReleased = func(s *session.Session) { n.fleet.NoteMoved(); n.directory.NoteReleased(s) }
	return nil
}

// suspendParts begins a hand-over in the old process, while its peer is still open. It owns conn from now on.
func (n *Node) suspendParts(ctx context.Context, conn net.Conn) error {
	_ = n.awaitParts(context.WithoutCancel(ctx)) // the last old process is gone, so this is brief
	n.transit.Begin(conn)
	return nil
}

// resumeParts lets the old process go on after a failed hand-over.
func (n *Node) resumeParts() {
	n.transit.Resume()
	n.legacy.NoteFailedUpgrade()
}

// finishParts passes on the last state of the old process. It gets its time also if the drain has used up ctx.
func (n *Node) finishParts(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	n.transit.Finish(ctx)
}

// expectParts joins the upgrade in the successor, whose peer is still closed. It owns conn from now on.
func (n *Node) expectParts(ctx context.Context, conn net.Conn) error {
	return n.transit.Join(ctx, conn)
}

// takeOverParts must precede the successor's first session.
func (n *Node) takeOverParts(ctx context.Context) error {
	_, _ = n.transit.Answer(ctx, []byte(n.peer.ID())) // the directory needs the own lease from its start
	if err := n.transit.TakeOver(ctx); err != nil {
		return err
	}
	n.ledger.PullNotes()
	return nil
}

// awaitParts returns once no other process has sessions of this gateway.
func (n *Node) awaitParts(ctx context.Context) error { return n.transit.Await(ctx) }

// announceHandOver renews this gateway's lease. A release without leases gets a farewell instead, but as late as
// possible: it then overlooks a real crash for a minute.
func (n *Node) announceHandOver(ctx context.Context, away time.Duration) {
	self, ids := n.peer.ID(), n.locator.Gateways.Known()
	rpc.Gather(ctx, ids, len(ids), func(ctx context.Context, id fsm.GatewayID) (rpc.None, error) {
		_, err := n.peer.Ask(ctx, id, transit.LeaseCall, []byte(self))
		if errors.Is(err, fsm.ErrUnsupported) && away >= gossipGrace {
			legacy.SayFarewell(ctx, n.peer, self, id)
		}
		return rpc.None{}, err
	})
}

// disconnectApplications sends them to the successor. This process will soon not know where their devices are.
func (n *Node) disconnectApplications(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, goodbyeShare/2)
	defer cancel()
	n.listeners.DisconnectAll(ctx)
	n.sharing.Pause()
}

func (n *Node) isAnyGatewayUpgrading() bool {
	return slices.ContainsFunc(n.tables.Topology().Gateways, func(g fsm.Gateway) bool { return n.transit.Excuses(g.ID) })
}
