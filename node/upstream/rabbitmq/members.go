// Package rabbitmq is the driver for RabbitMQ. Through the management plugin it lists nodes with their MQTT ports, and
// the sessions on them. The user needs the tag "monitoring".
package rabbitmq

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

type restAPI struct {
	api driver.API
	// listeners are those of the last poll. Only Members uses them, and polls do not overlap.
	listeners []listener
}

// listener is an entry of GET /overview, which lists those of all running nodes.
type listener struct {
	Node     fsm.NodeName
	Protocol string
	Address  string `json:"ip_address"`
	Port     uint16
}

// New is a driver.Factory.
func New(spec fsm.ClusterSpec, h *driver.HTTPClient) driver.Driver {
	return &restAPI{api: driver.API{Spec: spec, HTTP: h, Root: "/api"}}
}

// Members implements driver.Driver.
func (d *restAPI) Members(ctx context.Context, stored []fsm.Node) ([]driver.Member, error) {
	spec := &d.api.Spec
	discovery := driver.Discovery{Spec: spec, ListNodes: d.listNodes, AdjustURL: d.adjustManagementPort}
	members, raw, err := discovery.FindMembers(ctx, stored)
	if err != nil {
		return nil, err
	}
	var overview struct{ Listeners []listener }
	if d.api.Get(ctx, raw, "/overview?columns=listeners", &overview) == nil {
		d.listeners = overview.Listeners
	}
	if spec.Port != fsm.DefaultSpec().Port { // the operator knows better, for example behind a port mapping
		return members, nil
	}
	for i := range members {
		if m := &members[i]; m.Problem == "" && spec.Addresses[m.Name] == "" {
			m.Address = d.findAddress(*m, driver.ManagementHost(spec, raw), stored)
		}
	}
	return members, nil
}

func (d *restAPI) listNodes(ctx context.Context, raw string) (members []driver.Member, err error) {
	var nodes []struct {
		Name        fsm.NodeName
		Running     *bool
		Maintenance bool `json:"being_drained"` // since 3.13
	}
	if err := d.api.Get(ctx, raw, "/nodes?columns=name,running,being_drained", &nodes); err != nil {
		return nil, err
	}
	for _, n := range nodes {
		if n.Running == nil {
			return nil, driver.BadAnswer("the answer does not say which nodes are running")
		}
		// Not evacuating: the queues stay on a node in maintenance, so its devices should return to it.
		members = append(members, driver.Member{Name: n.Name, State: driver.StateOf(*n.Running && !n.Maintenance)})
	}
	return members, nil
}

// findAddress returns the address of a node's MQTT listener. A stopped node lists none, and keeps the stored one.
func (d *restAPI) findAddress(m driver.Member, managementHost string, stored []fsm.Node) string {
	protocol, usualPort := "mqtt", "1883"
	if d.api.Spec.TLS != nil {
		protocol, usualPort = "mqtt/ssl", "8883"
	}
	l, ok := d.findListener(m.Name, protocol, usualPort)
	if !ok {
		if i := slices.IndexFunc(stored, func(n fsm.Node) bool { return n.Name == m.Name }); i >= 0 {
			return cmp.Or(stored[i].Address, m.Address)
		}
		return m.Address
	}
	host, _, _ := net.SplitHostPort(m.Address)
	// A listener that is bound to one address answers only there. But a certificate is for the name.
	if ip, _ := netip.ParseAddr(l.Address); driver.IsNodeAddress(ip) && d.api.Spec.TLS == nil {
		if !ip.IsLoopback() || managementHost == "localhost" || net.ParseIP(managementHost).IsLoopback() {
			host = ip.String()
		}
	}
	return net.JoinHostPort(host, l.formatPort())
}

// findListener prefers the usual port, and otherwise takes the lowest, so that every poll chooses the same.
func (d *restAPI) findListener(node fsm.NodeName, protocol, usualPort string) (best listener, ok bool) {
	rank := func(l listener) uint16 {
		if l.formatPort() == usualPort {
			return 0
		}
		return l.Port
	}
	for _, l := range d.listeners {
		better := !ok || cmp.Or(cmp.Compare(rank(l), rank(best)), cmp.Compare(l.Address, best.Address)) < 0
		if l.Node == node && l.Protocol == protocol && l.Port != 0 && better {
			best, ok = l, true
		}
	}
	return best, ok
}

func (l listener) formatPort() string { return strconv.Itoa(int(l.Port)) }

// adjustManagementPort is for nodes that share a host, and for a configured URL that leads to a load balancer.
func (d *restAPI) adjustManagementPort(node fsm.NodeName, raw string) string {
	u, err := url.Parse(raw)
	if err != nil {
		return raw
	}
	if l, ok := d.findListener(node, u.Scheme, u.Port()); ok {
		u.Host = net.JoinHostPort(u.Hostname(), l.formatPort())
	}
	return u.String()
}
