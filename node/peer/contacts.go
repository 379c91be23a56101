package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// A gateway that stops breaks connections too, so only a repeated failure counts as a rejection.
const (
	contactAttempts = 3
	contactRetry    = 100 * time.Millisecond
)

// errAway is a failure that says nothing about this gateway's configuration.
var errAway = errors.New("the gateway does not answer")

// Contact is another gateway that answered just before an upgrade. It passes between releases: fields may only be added.
type Contact struct {
	ID      fsm.GatewayID `json:"id"`
	Address string        `json:"address"`
	Gossip  bool          `json:"gossip"` // gossip showed it too
}

// FindContacts returns the other gateways that answer before ctx ends. If gossip shows any, it asks only those.
func (r *Resumable) FindContacts(ctx context.Context) []Contact {
	p := r.current.Load()
	var contacts []Contact
	for _, g := range p.tables.Topology().Gateways {
		if g.ID != p.id {
			contacts = append(contacts, Contact{g.ID, g.PeerAddress, p.Alive(g.ID)})
		}
	}
	if slices.ContainsFunc(contacts, func(c Contact) bool { return c.Gossip }) {
		contacts = slices.DeleteFunc(contacts, func(c Contact) bool { return !c.Gossip })
	}
	var asked sync.WaitGroup
	for i, c := range contacts {
		asked.Go(func() {
			if _, err := p.statusOf(ctx, link.Target{ID: c.ID, Address: c.Address}); err != nil {
				contacts[i] = Contact{}
			}
		})
	}
	asked.Wait()
	return slices.DeleteFunc(contacts, func(c Contact) bool { return c.ID == "" })
}

// CheckContacts returns an error if a contact of the old process rejects this one, and none accepts it. Silence until
// ctx ends is no error: the others may have stopped, or be in an upgrade themselves. The Peer must be open.
func (r *Resumable) CheckContacts(ctx context.Context, contacts []Contact) (rejection error) {
	p := r.current.Load()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error, len(contacts))
	for _, c := range contacts {
		p.spawn(func() { results <- p.checkContact(ctx, c) })
	}
	for range contacts {
		select {
		case err := <-results:
			if err == nil {
				return nil
			} else if !errors.Is(err, errAway) {
				rejection = cmp.Or(rejection, err)
			}
		case <-ctx.Done():
			return rejection
		}
	}
	return rejection
}

func (p *Peer) checkContact(ctx context.Context, c Contact) error {
	for attempt := 1; ; attempt++ {
		err := p.reachContact(ctx, c)
		if err == nil || errors.Is(err, errAway) || attempt == contactAttempts {
			return err
		}
		sleep.For(ctx, contactRetry)
	}
}

func (p *Peer) reachContact(ctx context.Context, c Contact) error {
	status, err := p.statusOf(ctx, link.Target{ID: c.ID, Address: c.Address})
	if request, ok := errors.AsType[*url.Error](err); ok { // its text is mostly an encoded URL
		err = request.Err
	}
	switch {
	case ctx.Err() != nil || isSilence(err):
		return errAway
	case err != nil:
		return fmt.Errorf("call %s: %w; check name and peer.tls", p.nameOf(c.ID), err)
	case !c.Gossip:
		return nil
	}
	if err = p.gossip.Join(status.GossipAddress); p.Alive(c.ID) {
		return nil
	}
	if err != nil {
		p.logger.Warn("gossip join", "address", status.GossipAddress, "error", err)
	}
	return fmt.Errorf("gossip with %s fails; check peer.gossip_keys_file and peer.gossip_allow", p.nameOf(c.ID))
}

// isSilence reports whether nobody took the connection, or nobody answered on it.
func isSilence(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && (op.Op == "dial" || op.Timeout()) || errors.Is(err, context.DeadlineExceeded)
}
