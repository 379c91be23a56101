package dial

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/cause"
)

// Brokers is what all connections to broker nodes on behalf of devices share. upstream.allow does not limit them.
type Brokers struct {
	Names   *Resolver
	Sources []netip.Addr // local addresses to dial from; none of a family: the kernel chooses
	Ports   SourcePorts
	TLS     TLSCache
}

// NewBrokers allocates. The caller closes Names.
func NewBrokers(sources []netip.Addr, now func() time.Time) *Brokers {
	return &Brokers{Names: newResolver(now), Sources: sources}
}

// AcceptsDevices probes a node in the way that devices reach it. A refusal is fine, since the probe has no password,
// unless it says that the node cannot serve.
func (b *Brokers) AcceptsDevices(ctx context.Context, c *fsm.Cluster, n fsm.Node) bool {
	why, _ := b.CheckNode(ctx, c, n, ProbeTimeout)
	return why.Reason == ""
}

// CheckNode probes like AcceptsDevices and returns why the node cannot serve: the zero Cause if it can. unclear means
// that the failure may be the node's way to refuse a client without credentials, or the fault of this gateway.
func (b *Brokers) CheckNode(
	ctx context.Context, c *fsm.Cluster, n fsm.Node, timeout time.Duration,
) (why cause.Cause, unclear bool) {
	target, link, err := b.describeTarget(c, n)
	if err != nil {
		return cause.Node(err, link), false
	}
	target.Timeout = timeout
	connack, step, err := Dialer(b.dialTCP).Probe(ctx, target)
	if err == nil && !connack.CannotServe() {
		return cause.Cause{}, false
	}
	if err == nil {
		err = cause.ErrCannotServe
	}
	link.Step = step
	why = cause.Node(err, link)
	dropped := why.Reason == cause.Closed && step == cause.Asking
	return why, dropped || why.Reason == cause.CannotServe || why.Reason == cause.Resources
}

// dialTCP connects to whichever address of a node answers first.
func (b *Brokers) dialTCP(ctx context.Context, _, address string) (net.Conn, error) {
	if to, literal := Literal(address); literal {
		return b.dialFromSource(ctx, "tcp", to.String())
	}
	first, err := b.Names.resolveBlocking(ctx, address)
	if err != nil {
		return nil, err
	}
	return Dialer(b.dialFromSource).First(ctx, b.Names.dialOrder(address, first))
}

// dialFromSource connects to "ip:port" from the first source address of its family.
func (b *Brokers) dialFromSource(ctx context.Context, network, address string) (net.Conn, error) {
	to, _ := Literal(address)
	var dialer net.Dialer
	if i := slices.IndexFunc(b.Sources, func(from netip.Addr) bool { return from.Is4() == to.Addr().Is4() }); i >= 0 {
		dialer.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(b.Sources[i], 0))
	}
	return dialer.DialContext(ctx, network, address)
}
