package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/upgrade"
	"github.com/turnout-mqtt/turnout/proxy/handover"
)

const (
	// pingInterval is how soon the old process notices a dead successor while it has nothing to send.
	pingInterval = 200 * time.Millisecond
	resumeRetry  = time.Second
)

// outgoing is one upgrade in the old process.
type outgoing struct {
	n      *Node
	next   *upgrade.Successor
	record *client.Upgrade

	released, paused bool // what rollBack has to undo
}

// runUpgrade is an upgrade.Attempt. ctx ends when the gateway is told to stop.
func (o *outgoing) runUpgrade(ctx context.Context, record *client.Upgrade) (_ *upgrade.Successor, err error) {
	if err := o.n.awaitPredecessor(ctx); err != nil { // never three processes with sessions
		return nil, err
	}
	if o.next, err = o.n.startSuccessor(ctx); err != nil {
		return nil, err
	}
	o.record, record.ToRelease = record, o.next.Release
	o.n.upgrader.SetLast(*record)
	if err := o.handOver(ctx); err != nil {
		o.rollBack(ctx)
		return nil, err
	}
	return o.next, nil
}

// awaitPredecessor waits until the old process of the last upgrade has finished.
func (n *Node) awaitPredecessor(ctx context.Context) error {
	old := n.upgrader.Process.Predecessor
	if old == nil {
		return nil
	}
	select {
	case <-old.Gone():
		return n.awaitParts(ctx)
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(n.config.Shutdown.Timeout + goodbyeShare):
		return errors.New("the old process of the last upgrade has not ended yet")
	}
}

func (o *outgoing) logPhase(phase string) {
	o.n.upgrader.Logger.Info("upgrade phase", "id", o.record.ID, "phase", phase, "pid", o.next.PID)
}

func (o *outgoing) handOver(ctx context.Context) error {
	n := o.n
	o.logPhase("check")
	sender, err := n.gateway.SendSessions(o.next.Terms)
	if err != nil {
		return err
	}
	if err := o.next.Load(ctx, func(parts net.Conn) (any, error) { return o.releaseData(ctx, parts) }); err != nil {
		return err
	}

	o.logPhase("serve")
	o.paused = true
	n.gateway.PauseAccepting()
	n.upgrader.applicationGate.Pause()
	if err := o.next.Serve(sender.Offer()); err != nil {
		return err
	}
	if !o.next.APIMoved { // otherwise only this process can tell clients at the old address the outcome
		n.upgrader.apiGate.Pause() // only now, so that a load balancer always gets an answer
	}
	n.api.SetKeepAlives(false)
	n.api.EndTraces()

	o.logPhase("sessions")
	if err := o.sendSessions(ctx, sender); err != nil {
		return err
	}

	o.logPhase("commit")
	o.record.State, o.record.Ended = client.UpgradeDone, time.Now().UTC()
	return o.next.Commit(*o.record)
}

func (o *outgoing) releaseData(ctx context.Context, parts net.Conn) (state inheritedState, err error) {
	o.n.sharing.HandOver(ctx)
	asking, cancel := context.WithTimeout(ctx, o.n.contactWait())
	defer cancel()
	state.Contacts = o.n.peer.FindContacts(asking)
	o.n.history.Flush()
	o.logPhase("release")
	o.released = true
	if err := o.n.suspendParts(ctx, parts); err != nil {
		return state, err
	}
	if state.Peer, err = o.n.peer.Suspend(); err != nil {
		return state, fmt.Errorf("release data_dir: %w", err)
	}
	o.logPhase("load")
	state.Record, state.TicketKeys = *o.record, o.n.tickets.Keys.Export()
	return state, nil
}

// sendSessions returns nil if the upgrade should be committed.
func (o *outgoing) sendSessions(ctx context.Context, sender *handover.Sender) error {
	leaveRest := func(reason error) error {
		if rest := o.n.gateway.Sessions(); rest > 0 {
			o.record.NotKept = []client.SessionGroup{{Reason: reason.Error(), Sessions: rest}}
		}
		return nil
	}
	for {
		wait, cancel := context.WithTimeout(context.Background(), pingInterval)
		batch, err := sender.Freeze(wait)
		cancel()
		switch {
		case err == nil:
			err = o.sendBatch(batch)
		case errors.Is(err, io.EOF):
			o.record.NotKept = groupStaying(sender.Result())
			return nil
		case ctx.Err() != nil: // a stop does not wait for slow CONNECTs
			return leaveRest(context.Cause(ctx))
		case errors.Is(err, context.DeadlineExceeded):
			err = o.next.Ping()
		}
		if _, refused := errors.AsType[upgrade.Refusal](err); refused && o.record.Kept > 0 {
			return leaveRest(err) // a rollback would cut off the sessions that have moved; the rest can end in order
		}
		if err != nil {
			return err
		}
	}
}

func (o *outgoing) sendBatch(batch *handover.Batch) error {
	if err := o.next.OfferBatch(batch.State, batch.Files); err != nil {
		batch.Resume()
		return err
	}
	o.record.Kept += batch.Sessions
	// Never resume after this, even if "go" seems to be lost: both processes would use the same TLS nonces.
	return o.next.StartBatch(batch.Release)
}

// rollBack puts the gateway back into service, with the sessions that it has not given away.
func (o *outgoing) rollBack(ctx context.Context) {
	n := o.n
	o.logPhase("rollback")
	o.next.Kill()
	n.api.SetKeepAlives(true)
	n.upgrader.apiGate.Resume()
	if o.paused {
		o.retryStep(ctx, "accept devices", n.gateway.ResumeAccepting)
	}
	if o.released {
		o.retryStep(ctx, "reopen data_dir", func() error { return n.peer.Resume(context.Background()) })
		n.resumeParts()
	}
	n.upgrader.applicationGate.Resume()
	n.sharing.Resume()
}

// retryStep does not give up before the gateway stops: it still serves its sessions, which an exit would end.
func (o *outgoing) retryStep(ctx context.Context, name string, step func() error) {
	defer o.n.upgrader.stranded.Store(false)
	for err := step(); err != nil && ctx.Err() == nil; err = step() {
		o.n.upgrader.stranded.Store(true)
		o.n.upgrader.Logger.Error("rollback of the upgrade failed; retrying", "step", name, "error", err)
		sleep.For(ctx, resumeRetry)
	}
}
