package dial

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"
)

// lookupDialable asks the system's resolver. It drops addresses for which this host has no source address, such as ::1
// while IPv6 is off: a dial to one fails as if the source ports had run out.
func lookupDialable(ctx context.Context, host string) ([]netip.Addr, error) {
	all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	dialable := slices.DeleteFunc(slices.Clone(all), func(a netip.Addr) bool {
		conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(a, 9))) // sends nothing
		if err == nil {
			_ = conn.Close()
		}
		return errors.Is(err, syscall.EADDRNOTAVAIL)
	})
	if len(dialable) == 0 {
		return all, err
	}
	return dialable, nil
}

// sortAddresses stores addrs in the order of dialing: the family that the system puts first (RFC 6724), the other
// family, and the addresses that failed lately. The caller holds the resolver's lock.
func (n *cachedName) sortAddresses(addrs []netip.Addr, now time.Time) {
	maps.DeleteFunc(n.demoted, func(_ netip.Addr, at time.Time) bool { return now.Sub(at) >= demoteTime })
	var preferred, otherFamily, failed []netip.Addr
	for _, a := range addrs[:min(len(addrs), maxAddresses)] {
		switch a = a.Unmap(); {
		case !n.demoted[a].IsZero():
			failed = append(failed, a)
		case len(preferred) == 0 || a.Is4() == preferred[0].Is4():
			preferred = append(preferred, a)
		default:
			otherFamily = append(otherFamily, a)
		}
	}
	if len(preferred) == 0 { // all have failed, so none is worse than another
		clear(n.demoted)
		n.sortAddresses(addrs, now)
		return
	}
	n.addrs, n.preferred = slices.Concat(preferred, otherFamily, failed), len(preferred)
}

// Demote has one address of "name:port" tried after the others for a while.
func (r *Resolver) Demote(address string, failed netip.AddrPort) {
	host, _, _ := splitName(address)
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.names[host]
	if n == nil || len(n.addrs) < 2 || !n.demoted[failed.Addr()].IsZero() {
		return
	}
	if n.demoted == nil {
		n.demoted = map[netip.Addr]time.Time{}
	}
	n.demoted[failed.Addr()] = now
	n.sortAddresses(n.addrs, now)
}

// dialOrder returns all addresses of a node, beginning with the one that Resolve returned.
func (r *Resolver) dialOrder(address string, first netip.AddrPort) []netip.AddrPort {
	host, _, _ := splitName(address)
	order := []netip.AddrPort{first}
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := r.names[host]; n != nil {
		for _, a := range n.addrs {
			if a != first.Addr() {
				order = append(order, netip.AddrPortFrom(a, first.Port()))
			}
		}
	}
	return order
}
