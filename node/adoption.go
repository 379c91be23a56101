package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/adopt"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// adopter implements api.Adopter.
type adopter struct{ adopt.Adopter }

func (n *Node) newAdopter() *adopter {
	return &adopter{adopt.Adopter{
		Tables: n.tables, Log: n.peer, Lister: n.commander.ClientLister, Explain: n.gateway.Explain,
		ListApplications: n.listAllApplications,
	}}
}

// AdoptPage implements api.Adopter.
func (a *adopter) AdoptPage(ctx context.Context, c *fsm.Cluster, r client.AdoptRequest) (client.Adoption, error) {
	out, err := a.Adopter.AdoptPage(ctx, c, r)
	if e, ok := errors.AsType[*driver.Error](err); ok {
		err = fmt.Errorf("%w: %s", api.ErrNoClientList, e.Detail)
	}
	return out, err
}
