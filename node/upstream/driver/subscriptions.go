package driver

import (
	"context"

	"github.com/turnout-mqtt/turnout/fsm"
)

// SubscriptionLister is a driver that knows the subscriptions of a session, also while its client is offline.
type SubscriptionLister interface {
	// ListSubscriptions returns nil if the cluster has no such session, or cannot tell its filters.
	ListSubscriptions(ctx context.Context, clientID string) (*Subscribed, error)
}

// Subscribed is what a broker's API says about a session. It never has subscription identifiers.
type Subscribed struct {
	List []fsm.Subscription
	// Exact says that the list has all filters, as the client wrote them. Otherwise some may be missing, and a slash
	// may stand for a dot.
	Exact bool
}
