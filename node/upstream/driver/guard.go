package driver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/dial"
)

// Config is the part of the configuration file under "upstream".
type Config struct {
	// Networks that management URLs, channel URLs, node probes and requests to the [registry](docs/tasks/registry.md)
	// may reach. Link-local and metadata addresses are never allowed, loopback only if listed. Does not restrict where
	// devices are relayed to. If unset, every unicast address except loopback is allowed.
	Allow []string `yaml:"allow"`
}

// Validate checks the configuration; messages name the field.
func (c Config) Validate() error {
	_, err := NewGuard(c)
	return err
}

const maxAllow = 256

// NewGuard returns a guard for the configuration. An error names the field.
func NewGuard(c Config) (*Guard, error) {
	if len(c.Allow) > maxAllow {
		return nil, fmt.Errorf("upstream.allow: at most %d networks", maxAllow)
	}
	out := make([]netip.Prefix, 0, len(c.Allow))
	for i, s := range c.Allow {
		p, err := netip.ParsePrefix(s)
		if err != nil || p.Addr().Is4In6() {
			return nil, fmt.Errorf("upstream.allow[%d]: must be a network such as 10.0.0.0/8 or fd00::/8", i)
		}
		out = append(out, p.Masked())
	}
	return &Guard{Dial: new(net.Dialer).DialContext, allow: out, lookup: net.DefaultResolver.LookupNetIP}, nil
}

// dialTimeout bounds name resolution and connecting together. It ends just before HTTPTimeout, whose error would not
// name the addresses.
const dialTimeout = HTTPTimeout - 200*time.Millisecond

// errRefused says that an address is not allowed. It carries no address, so that it can go anywhere.
var errRefused = errors.New("address refused")

// errAllAddresses is behind the error for a name whose addresses all failed. That error names only allowed addresses.
var errAllAddresses = errors.New("no address answers")

// Guard dials TCP connections on behalf of URLs and addresses that come from outside, so that they cannot be used to
// reach what only the gateway may reach (server-side request forgery). It judges the addresses that it dials, after
// name resolution and for each connection anew: a name that changes its address later gains nothing.
//
// Always refused: unspecified (0.0.0.0/8, ::), multicast, broadcast, link-local (with the metadata service
// 169.254.169.254) and the metadata services outside of it, fd00:ec2::254 and 100.100.100.200; also when such an IPv4
// address, or a loopback one, is wrapped in IPv6 (mapped, NAT64 64:ff9b::/96 of RFC 6052, 6to4 2002::/16 of RFC 3056).
type Guard struct {
	CAs CACache // for the connections through this guard
	// Dial connects to an address that the guard has allowed. Tests replace it before the first use.
	Dial dial.Dialer

	allow  []netip.Prefix
	lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// Allowed reports whether a connection to the address may be made.
func (g *Guard) Allowed(a netip.Addr) bool {
	if !a.IsValid() {
		return false
	}
	a = a.WithZone("").Unmap()
	if inner, ok := embeddedIPv4(a); ok && (neverAllowed(inner) || inner.IsLoopback()) {
		return false
	}
	if neverAllowed(a) {
		return false
	}
	for _, p := range g.allow {
		if p.Contains(a) {
			return true
		}
	}
	return len(g.allow) == 0 && !a.IsLoopback()
}

// neverAllowed reports the addresses that no list can allow.
func neverAllowed(a netip.Addr) bool {
	if a.Is4() {
		b := a.As4()
		return b[0] == 0 || b == [4]byte{255, 255, 255, 255} || b == [4]byte{100, 100, 100, 200} ||
			a.IsMulticast() || a.IsLinkLocalUnicast()
	}
	return a.IsUnspecified() || a.IsMulticast() || a.IsLinkLocalUnicast() ||
		a == netip.AddrFrom16([16]byte{0: 0xfd, 2: 0x0e, 3: 0xc2, 14: 0x02, 15: 0x54})
}

// embeddedIPv4 returns the IPv4 address that a translating router would reach for this IPv6 address.
func embeddedIPv4(a netip.Addr) (netip.Addr, bool) {
	if !a.Is6() {
		return netip.Addr{}, false
	}
	b := a.As16()
	switch {
	case [12]byte(b[:12]) == [12]byte{0x00, 0x64, 0xff, 0x9b}:
		return netip.AddrFrom4([4]byte(b[12:])), true
	case b[0] == 0x20 && b[1] == 0x02:
		return netip.AddrFrom4([4]byte(b[2:6])), true
	}
	return netip.Addr{}, false
}

// DialContext connects to whichever allowed address of host:port answers first. The caller owns the connection. A
// refused address is recognised by its class, [ClassRefusedAddress]; every other failure is [ClassUnreachable].
func (g *Guard) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if !strings.HasPrefix(network, "tcp") {
		return nil, errRefused
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	addrs, err := g.resolveAllowed(ctx, network, address)
	if err != nil {
		return nil, err
	}
	conn, err := g.Dial.First(ctx, addrs)
	if err == nil {
		return conn, nil
	}
	failure := &Error{Class: ClassUnreachable, Detail: dialDetail(err)}
	if _, literal := dial.Literal(address); !literal {
		all, _ := errors.AsType[cause.AddressErrors](err)
		failure.cause = errAllAddresses
		failure.Detail = all.Describe(func(a cause.AddressError) string {
			return dialDetail(a.Err) + " at " + a.Address.String()
		})
	}
	return nil, failure
}

// Resolver returns a resolver that asks the DNS server at host:port, or the system's servers if that is empty. It
// fails rather than return a part of the records.
func (g *Guard) Resolver(ctx context.Context, server string) (*net.Resolver, error) {
	r := &net.Resolver{StrictErrors: true}
	if server == "" {
		return r, nil
	}
	addrs, err := g.resolveAllowed(ctx, "tcp", server)
	if err != nil {
		return nil, err
	}
	r.PreferGo = true
	r.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return g.Dial(ctx, network, addrs[0].String())
	}
	return r, nil
}

// resolveAllowed returns at least one address, or an *Error.
func (g *Guard) resolveAllowed(ctx context.Context, network, address string) ([]netip.AddrPort, error) {
	addrs, err := g.allowedAddresses(ctx, network, address)
	switch {
	case err != nil:
		return nil, &Error{Class: ClassUnreachable, Detail: dialDetail(err)}
	case len(addrs) == 0:
		return nil, &Error{Class: ClassRefusedAddress, Detail: "the address is not allowed by upstream.allow", cause: errRefused}
	}
	return addrs, nil
}

// allowedAddresses resolves host:port and drops the addresses that must not be dialed.
func (g *Guard) allowedAddresses(ctx context.Context, network, address string) (allowed []netip.AddrPort, err error) {
	host, service, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	port, err := net.DefaultResolver.LookupPort(ctx, network, service)
	if err != nil {
		return nil, err
	}
	addrs, err := g.lookup(ctx, "ip"+strings.TrimPrefix(network, "tcp"), host)
	for _, a := range addrs {
		if g.Allowed(a) {
			allowed = append(allowed, netip.AddrPortFrom(a.Unmap(), uint16(port)))
		}
	}
	return allowed, err
}

// dialDetail says in words of ours why a connection was not made.
func dialDetail(err error) string {
	var dns *net.DNSError
	var timeout net.Error
	switch {
	case errors.As(err, &dns):
		return "the host name does not resolve"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused"
	case errors.As(err, &timeout) && timeout.Timeout():
		return "no connection in time"
	}
	return "no connection"
}
