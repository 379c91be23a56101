// Package driver says what Turnout can ask of a broker product, and has the tools that all drivers share.
//
// A [Driver] lists the nodes of a cluster. It declares what else it can do by implementing [Publisher],
// [ClientLookup], [ClientLister], [MountpointReader], [DropCounter] or [SessionDeleter]. It connects only through the
// [Guard]. Its errors are of type [*Error] and never contain a broker's text, a credential or a payload.
package driver

import (
	"context"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Factory returns the driver for one cluster. It is called for each command, so it must not do I/O.
type Factory func(spec fsm.ClusterSpec, h *HTTPClient) Driver

// Driver finds the members of one broker cluster. Members returns at least one entry or an error of type *Error: an
// empty list is an error, because it must never empty the tables. stored are the nodes that the tables hold: an answer
// that lacks one of them needs a second opinion.
type Driver interface {
	Members(ctx context.Context, stored []fsm.Node) ([]Member, error)
}

// Publisher is a driver that publishes commands. Its spec has the channel's URL and credential as management settings.
type Publisher interface {
	// Publish hands the message over at most once. clients asks the server that took it, and may be nil.
	Publish(ctx context.Context, m Message) (r Result, clients ClientLookup)
}

// ClientLookup is a driver that can read the sessions in its cluster.
type ClientLookup interface {
	// Client returns nil without an error if the cluster has no such session.
	Client(ctx context.Context, clientID string) (*Client, error)
	// Subscriptions returns the topic filters of a session.
	Subscriptions(ctx context.Context, clientID string) ([]string, error)
}

// SessionDeleter is a driver that can delete a session with its subscriptions and queued messages.
type SessionDeleter interface {
	ClientLookup // to find out first whose session it is
	DeleteSession(ctx context.Context, clientID string) (existed bool, err error)
}

// DropCounter is a driver that can tell whether the queue of a session has overflowed.
type DropCounter interface {
	// CountDrops returns the messages that the session's queue has dropped, and those sent on its present connection. Both
	// counts can be many seconds old. A missing session is an error.
	CountDrops(ctx context.Context, clientID string) (dropped, sent uint64, err error)
}

// Client is a session as the broker knows it.
type Client struct {
	Connected bool
	Username  string // empty: none
}

// Member is a node as its cluster's management side lists it.
type Member struct {
	Name    fsm.NodeName
	State   fsm.NodeState
	Address string // "host:port" for MQTT
	// Replicant says that the cluster does not list this node while it is stopped.
	Replicant bool
	// Problem says in the driver's own words why the entry cannot be used; empty for a usable one. An entry with a
	// problem keeps its stored node from being missing and changes nothing else.
	Problem string
}

// HasMember reports whether an answer has an entry of this name.
func HasMember(answer []Member, name fsm.NodeName) bool {
	return slices.ContainsFunc(answer, func(m Member) bool { return m.Name == name })
}
