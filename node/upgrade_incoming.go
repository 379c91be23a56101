package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/upgrade"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/handover"
)

// inheritedState goes to the successor with the data directory. It passes between releases: fields may only be added.
type inheritedState struct {
	Peer     peer.Standing  `json:"peer"`
	Record   client.Upgrade `json:"record"`
	Contacts []peer.Contact `json:"contacts"`
	// TicketKeys are secret, so this state must reach no file and no log.
	TicketKeys []byte `json:"ticket_keys,omitempty"`
}

// incoming is an upgrade in the new process.
type incoming struct {
	n        *Node
	old      *upgrade.Predecessor
	receiver *handover.Receiver
	duties   context.Context
}

// takeOver is Open for a successor.
func (in *incoming) takeOver(ctx context.Context) error {
	return in.old.TakeOver(ctx, upgrade.Steps{
		Check:    in.checkConfig,
		Load:     func(state []byte, parts net.Conn) error { return in.loadData(ctx, state, parts) },
		Position: in.n.tables.Index,
		Serve:    func(offer []byte) error { return in.beginServing(ctx, offer) },
		Prepare:  func(state []byte, files []int) (upgrade.Batch, error) { return in.receiver.Prepare(state, files) },
		Commit:   in.commitUpgrade,
		Stop:     in.n.Drain,
	})
}

// checkConfig finds out early what would fail later, when the old process has more to undo.
func (in *incoming) checkConfig() (terms []byte, err error) {
	c, sockets := &in.n.config, &in.n.upgrader.Process.Sockets
	if level, knows := fsm.Features(in.old.Gateway.Level), in.n.tables.Knows(); knows < level {
		return nil, fmt.Errorf("release %s knows feature level %d, and level %d is in force", in.n.upgrader.Release, knows, level)
	}
	errs := []error{ // New has read the other files
		proxy.CheckFiles(c.Config), peer.CheckFiles(c.Peer, c.Name),
		sockets.CheckAddress("api", c.API.Address), sockets.CheckAddress("peer", c.Peer.Address),
	}
	for _, l := range c.Listeners {
		errs = append(errs, sockets.CheckAddress("listener/"+l.Name, l.Address))
	}
	return proxy.HandOverTerms(c.Config), c.LocateError(errors.Join(errs...))
}

func (in *incoming) loadData(ctx context.Context, data []byte, parts net.Conn) error {
	n := in.n
	var state inheritedState
	if err := json.Unmarshal(data, &state); err != nil {
		return errors.Join(fmt.Errorf("decode state: %w", err), parts.Close())
	}
	n.upgrader.SetLast(state.Record)
	n.tickets.Keys.Import(state.TicketKeys)
	if err := n.expectParts(ctx, parts); err != nil {
		return err
	}
	n.peer.Inherit(state.Peer) // so the tables are as new as the old ones, without Recall
	if err := n.peer.Open(ctx); err != nil {
		return fmt.Errorf("open peer: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, n.contactWait())
	defer cancel()
	if err := n.peer.CheckContacts(ctx, state.Contacts); err != nil {
		return fmt.Errorf("it would be cut off from the other gateways: %w", err)
	}
	n.commander.Open()
	return nil
}

func (in *incoming) beginServing(ctx context.Context, offer []byte) (err error) {
	n := in.n
	if in.receiver, err = n.gateway.ReceiveSessions(offer); err != nil {
		return err
	}
	if err := n.takeOverParts(ctx); err != nil {
		return err
	}
	if in.duties, err = n.openListeners(ctx); err != nil {
		return err
	}
	return n.api.Open(ctx) // last, so that its first answer to /readyz is that of the old process
}

func (in *incoming) commitUpgrade(outcome *client.Upgrade) {
	n := in.n
	in.receiver.Close()
	if outcome == nil {
		record := n.LastUpgrade()
		record.State, record.Ended, record.Kept = client.UpgradeDone, time.Now().UTC(), n.gateway.Sessions()
		record.Error = "the old process died during the hand-over"
		record.Lost = max(0, in.old.Gateway.Sessions-record.Kept)
		n.upgrader.Logger.Error("the old process died during the upgrade; this one goes on", "lost", record.Lost)
		outcome = &record
	}
	n.peer.EndTrial()
	n.startFileWriters(in.duties)
	n.upgrader.SetLast(*outcome)
}
