// Package dns is the driver for brokers that are listed in DNS: every SRV, A or AAAA record of a name is a node.
// Records do not say whether a node is running, so package outage probes them, as it does for a static list.
package dns

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// parallelLookups bounds the SRV targets that are resolved at a time.
const parallelLookups = 16

type records struct {
	spec  fsm.ClusterSpec
	guard *driver.Guard
}

// New is a driver.Factory.
func New(spec fsm.ClusterSpec, h *driver.HTTPClient) driver.Driver { return records{spec, h.Guard()} }

// Members implements driver.Driver. The first URL that has records counts.
func (d records) Members(ctx context.Context, stored []fsm.Node) (members []driver.Member, err error) {
	err = driver.TryURLs(ctx, d.spec.ManagementURLs, func(_ int, raw string) (err error) {
		if members, err = d.lookUpURL(ctx, raw); err == nil {
			members, err = driver.CheckMembers(members)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for i := range members {
		m := &members[i]
		m.State = driver.StateOf(!slices.ContainsFunc(stored, func(n fsm.Node) bool {
			return n.Name == m.Name && n.Address == m.Address && n.State == fsm.NodeDown
		}))
	}
	slices.SortFunc(members, func(a, b driver.Member) int { return cmp.Compare(a.Name, b.Name) }) // servers shuffle
	return members, nil
}

func (d records) lookUpURL(ctx context.Context, raw string) (members []driver.Member, err error) {
	q, err := fsm.ParseDNSURL(raw)
	if err != nil {
		return nil, driver.BadAnswer("the URL is not usable")
	}
	ctx, cancel := context.WithTimeout(ctx, driver.HTTPTimeout)
	defer cancel()
	resolver, err := d.guard.Resolver(ctx, q.Server)
	if err != nil {
		return nil, err
	}
	if q.Server != "" { // the search domains of this host mean nothing to another server
		q.Name = strings.TrimSuffix(q.Name, ".") + "."
	}
	if q.Type == "SRV" {
		return d.lookUpService(ctx, resolver, q)
	}
	addrs, err := resolver.LookupNetIP(ctx, map[string]string{"": "ip", "A": "ip4", "AAAA": "ip6"}[q.Type], q.Name)
	for _, a := range addrs {
		members = append(members, d.makeMember(fsm.NodeName(a.Unmap().String()), a, cmp.Or(q.Port, d.spec.Port)))
	}
	return members, describeFailure(err)
}

func (d records) makeMember(name fsm.NodeName, a netip.Addr, port uint16) driver.Member {
	if !driver.IsNodeAddress(a) {
		return driver.Member{Name: name, Problem: "a record with an address that no device can reach"}
	}
	return driver.Member{Name: name, Address: cmp.Or(d.spec.Addresses[name], netip.AddrPortFrom(a.Unmap(), port).String())}
}

// lookUpService names each node by target and port, so it keeps its devices when its address changes. Gateways resolve
// the target when they connect, unless only the URL's own server knows it.
func (d records) lookUpService(ctx context.Context, r *net.Resolver, q fsm.DNSQuery) ([]driver.Member, error) {
	_, services, err := r.LookupSRV(ctx, "", "", q.Name)
	if err != nil {
		return nil, describeFailure(err)
	}
	members := make([]driver.Member, len(services))
	if len(members) > fsm.MaxClusterNodes {
		return driver.CheckMembers(members) // fails, before thousands of lookups
	}
	var lookups errgroup.Group
	lookups.SetLimit(parallelLookups)
	for i, s := range services {
		m, host := &members[i], strings.ToLower(strings.TrimSuffix(s.Target, "."))
		m.Name = fsm.NodeName(host + ":" + strconv.Itoa(int(s.Port)))
		switch {
		case host == "" || s.Port == 0 || !driver.IsPrintable(string(m.Name)): // RFC 2782: "." means no service
			m.Problem = "an SRV record without a usable target and port"
		case q.Server == "" || d.spec.Addresses[m.Name] != "":
			m.Address = cmp.Or(d.spec.Addresses[m.Name], string(m.Name))
		default:
			lookups.Go(func() error { return d.resolveTarget(ctx, r, s, m) })
		}
	}
	return members, describeFailure(lookups.Wait())
}

// resolveTarget gives a member the lowest address of its target, so that every poll chooses the same.
func (d records) resolveTarget(ctx context.Context, r *net.Resolver, s *net.SRV, m *driver.Member) error {
	addrs, err := r.LookupNetIP(ctx, "ip", s.Target)
	if e, ok := errors.AsType[*net.DNSError](err); ok && e.IsNotFound {
		m.Problem = "an SRV record whose target has no address"
		return nil
	}
	if err == nil {
		lowest := slices.MinFunc(addrs, func(a, b netip.Addr) int { return a.Unmap().Compare(b.Unmap()) })
		*m = d.makeMember(m.Name, lowest, s.Port)
	}
	return err
}

// describeFailure replaces the resolver's error, which names servers. All failures may pass: Kubernetes denies that a
// service exists until one of its pods is ready.
func describeFailure(err error) error {
	detail := "the DNS server gives no usable answer"
	switch e, ok := errors.AsType[*net.DNSError](err); {
	case err == nil:
		return nil
	case ok && e.IsNotFound:
		detail = "the name has no such DNS records"
	case ok && e.IsTimeout:
		detail = "no answer from the DNS server in time"
	}
	return &driver.Error{Class: driver.ClassUnreachable, Detail: detail}
}
