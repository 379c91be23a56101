package driver

import (
	"context"
	"errors"
	"strconv"

	"github.com/turnout-mqtt/turnout/fsm"
)

// ClientLister is a driver that can list the sessions in its cluster.
type ClientLister interface {
	// ListClients returns one page. cursor is empty, or the Next of the page before. It comes from an API user.
	ListClients(ctx context.Context, cursor string) (ClientPage, error)
}

// ClientPage is a part of the sessions in a cluster. Pages are no snapshot: a client that comes or goes meanwhile can
// make them skip or repeat another one.
type ClientPage struct {
	Clients []ListedClient
	Next    string // empty on the last page
	// Warnings say why the list may lack clients.
	Warnings []string
}

// ListedClient is a session and the node that holds it.
type ListedClient struct {
	Client
	ID              string
	Node            fsm.NodeName
	UsernameUnknown bool // the broker does not tell, so an empty Username means nothing
}

// ErrCursor is the error for a cursor that the driver did not give out.
var ErrCursor = errors.New("is not the cursor of the previous page")

// ParsePageNumber reads a cursor that counts pages from 1.
func ParsePageNumber(cursor string) (int, error) {
	if cursor == "" {
		return 1, nil
	}
	page, err := strconv.ParseUint(cursor, 10, 24)
	if err != nil || page == 0 {
		return 0, ErrCursor
	}
	return int(page), nil
}
