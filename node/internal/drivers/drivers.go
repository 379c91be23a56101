// Package drivers is the table of broker products. Discovery, checks and command channels find a cluster's driver in
// it, and know no product themselves.
package drivers

import (
	"cmp"
	"context"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/dns"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/node/upstream/emqx"
	"github.com/turnout-mqtt/turnout/node/upstream/emqx4"
	"github.com/turnout-mqtt/turnout/node/upstream/rabbitmq"
	"github.com/turnout-mqtt/turnout/node/upstream/vernemq"
)

// Table has the drivers by the name that a spec gives as its driver, or as the kind of its channel.
type Table map[string]driver.Factory

// Builtin returns a new table with all drivers.
func Builtin() Table {
	return Table{
		fsm.DriverStatic:   func(spec fsm.ClusterSpec, _ *driver.HTTPClient) driver.Driver { return staticDriver{spec} },
		fsm.DriverEMQX:     emqx.New,
		fsm.DriverEMQX4:    emqx4.New,
		fsm.DriverRabbitMQ: rabbitmq.New,
		fsm.DriverVerneMQ:  vernemq.New,
		fsm.DriverDNS:      dns.New,
	}
}

// NewDriver returns the driver that the spec names.
func (t Table) NewDriver(spec fsm.ClusterSpec, h *driver.HTTPClient) driver.Driver {
	if factory := t[spec.Driver]; factory != nil {
		return factory(spec, h)
	}
	return unknownDriver{}
}

// unknownDriver can do nothing, and fails every poll.
type unknownDriver struct{}

func (unknownDriver) Members(context.Context, []fsm.Node) ([]driver.Member, error) {
	return nil, driver.BadAnswer("this gateway does not know the cluster's driver")
}

// staticDriver takes the operator's address table for the member list. It does not look at the nodes: package outage
// does, and a node that it has marked down stays so until its address changes.
type staticDriver struct {
	spec fsm.ClusterSpec
}

// Members implements Driver.
func (d staticDriver) Members(_ context.Context, stored []fsm.Node) ([]driver.Member, error) {
	if len(d.spec.Addresses) == 0 {
		return nil, driver.BadAnswer("the address table is empty")
	}
	states := map[fsm.NodeName]fsm.NodeState{}
	for _, n := range stored {
		if n.State == fsm.NodeDown && n.Address == d.spec.Addresses[n.Name] {
			states[n.Name] = n.State
		}
	}
	out := make([]driver.Member, 0, len(d.spec.Addresses))
	for name, address := range d.spec.Addresses {
		out = append(out, driver.Member{Name: name, State: cmp.Or(states[name], fsm.NodeUp), Address: address})
	}
	slices.SortFunc(out, func(a, b driver.Member) int { return cmp.Compare(a.Name, b.Name) })
	return out, nil
}
