package node

import (
	"context"
	"sync"

	"github.com/turnout-mqtt/turnout/node/directory"
)

// startDirectory runs the session directory and the webhook until ctx ends. Call it after the peer has opened, and
// before devices connect.
func (n *Node) startDirectory(ctx context.Context) {
	// Until the fleet has reached the directory's feature level, every gateway is told of every new session.
	mixedFleet, endMixedFleet := context.WithCancel(ctx)
	o := directory.Options{
		Self: n.peer.ID(), Name: n.config.Name, Tables: n.tables, Sessions: n.gateway.SessionTable(), Network: n.peer,
		Takeover: n.config.Takeover, OfflineAfter: n.config.Webhook.OfflineAfter, DataDir: n.config.DataDir,
		Logger:  n.log.With("part", "directory"),
		Excuses: n.transit.Excuses, Receiver: n.config.Webhook.URL, AdoptInactive: n.legacy.AdoptDepartures,
		Activated: func() {
			n.legacy.UseDirectory(n.directory.Adopt)
			endMixedFleet()
		},
	}
	if n.webhook.On() {
		o.Reporter = n.webhook
	}
	n.webhook.Open()
	n.directory.Open(o)
	n.wg.Go(func() { n.transit.Follow(ctx) })
	n.wg.Go(func() {
		var running sync.WaitGroup
		defer running.Wait()
		sending, stopSending := context.WithCancel(context.Background()) // outlives the directory's last event
		running.Go(func() { n.webhook.Run(sending) })
		if n.config.Takeover {
			running.Go(func() { n.legacy.RunTakeovers(mixedFleet) })
		}
		n.directory.Run(ctx)
		stopSending()
		n.directory.Leave(context.Background())
	})
}
