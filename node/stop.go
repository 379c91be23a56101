package node

import (
	"context"
	"errors"
	"time"

	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// Drain makes the gateway report that it is not ready, and closes the channel of Drained, so that the owner calls Close. It returns at once and
// may be called again. The admin API and the other gateways call it.
func (n *Node) Drain() {
	n.ask.Do(func() {
		n.log.Info("drain requested")
		n.draining.Store(true)
		close(n.drained)
	})
}

// Drained is closed when Drain was called: the owner of the Node should call Close.
func (n *Node) Drained() <-chan struct{} { return n.drained }

const (
	// requestsShare is how long requests of the admin API may take to end, so that a long import leaves time to say goodbye to the peers.
	requestsShare = 10 * time.Second
	// goodbyeShare is the time that remains for the rest after the sessions are closed, at most a fifth of the whole.
	goodbyeShare = 5 * time.Second
)

// Close stops the gateway: devices first, peers last. The gateway reports at once that it is not ready. After shutdown.delay it closes the
// listeners, then the sessions at shutdown.close_rate, while the API still answers, and then everything else. ctx and shutdown.timeout limit the
// whole; the sessions close faster if they would not fit. Close may be called again.
//
// Close rolls a running upgrade back. If the successor may have sessions, Close completes it and stops the successor too.
// The wait of Options.QuorumWait comes first and does not count towards shutdown.timeout.
func (n *Node) Close(ctx context.Context) error {
	n.draining.Store(true)
	if n.serving.Load() && !n.stopping.Load() && n.peer.CheckActive() == nil {
		quorumWait{limit: n.quorumLimit, peer: n.peer, log: n.log}.awaitVoters(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, n.config.Shutdown.Timeout) // including the end of an upgrade
	defer cancel()
	n.upgrader.Close()
	if next := n.Successor(); next != nil {
		_ = next.Stop() // fails if it has ended
	}
	return n.closeParts(ctx)
}

func (n *Node) closeParts(ctx context.Context) error {
	n.once.Do(func() {
		ctx, cancel := context.WithTimeout(ctx, n.config.Shutdown.Timeout)
		defer cancel()
		n.draining.Store(true)
		n.upgrader.Process.Sockets.Close()
		if n.serving.Load() {
			n.releaseDevices(ctx)
			n.sharing.HandOver(ctx)
		}
		n.sharing.Pause() // after the devices, for their wills
		applications, cancel := context.WithTimeout(ctx, goodbyeShare/2)
		defer cancel()
		n.listeners.Close(applications) // after the devices, to hear their last messages
		n.stopping.Store(true)
		requests, cancel := context.WithTimeout(ctx, requestsShare)
		defer cancel()
		errs := []error{n.gateway.Close(ctx), n.api.Close(requests)}
		if next := n.Successor(); next != nil {
			defer next.Close()
			n.finishParts(ctx)
		} else if n.serving.Load() {
			_ = n.awaitPredecessor(ctx) // without its last reports, this stop counts as a crash
		}
		if n.duties != nil {
			n.duties()
			n.awaitDuties(ctx)
		}
		n.transit.Close()
		n.registry.Close()
		n.ledger.Close()
		n.retained.Close()
		n.commander.Close()
		n.commands.Close()
		n.closed = errors.Join(append(errs, n.peer.Close())...)
	})
	return n.closed
}

// awaitDuties waits for the background tasks, for half of goodbyeShare and at least a second. A backup to storage that hangs may never end, and the
// peers must hear the goodbye all the same.
func (n *Node) awaitDuties(ctx context.Context) {
	ended := make(chan struct{})
	go func() { n.wg.Wait(); close(ended) }()
	left := goodbyeShare
	if end, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(end))
	}
	select {
	case <-ended:
	case <-time.After(max(time.Second, left/2)):
		n.log.Warn("a background task did not stop in time", "backup_dir", n.config.Backup.Dir)
	}
}

// releaseDevices waits until load balancers have seen that this gateway is not ready, and closes the sessions at their rate. It leaves time for the
// rest of the stop.
func (n *Node) releaseDevices(ctx context.Context) {
	n.peer.SetDraining()
	begin := time.Now()
	if end, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, end.Add(-min(goodbyeShare, time.Until(end)/5)))
		defer cancel()
	}
	s := n.config.Shutdown
	if n.replaced.Load() { // the devices should come back to this gateway
		s.Delay, s.ServerReference = 0, ""
	}
	n.log.Info("draining", "delay", s.Delay, "close_rate", s.CloseRate, "timeout", s.Timeout)
	sleep.For(ctx, s.Delay)
	if end, ok := ctx.Deadline(); ok && float64(n.gateway.Sessions()) > float64(s.CloseRate)*time.Until(end).Seconds() {
		n.log.Warn("closing connections faster than shutdown.close_rate; raise shutdown.timeout for a slower stop",
			"sessions", n.gateway.Sessions(), "within", time.Until(end).Round(time.Second))
	}
	if err := n.devices.Drain(ctx, s.CloseRate, s.ServerReference); err != nil {
		n.log.Warn("not all connections closed in time; the rest is cut off", "error", err, "took", time.Since(begin).Round(time.Millisecond))
		return
	}
	n.log.Info("drained", "took", time.Since(begin).Round(time.Millisecond))
}
