package dial

import (
	"context"
	"errors"
	"net"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/cause"
)

// ConnectAs connects to a node on behalf of a client, whose proxyHeader it sends if the cluster expects one. The
// caller owns the connection, which is ready for a CONNECT. The error is a sentence for operators.
func (b *Brokers) ConnectAs(ctx context.Context, c *fsm.Cluster, n fsm.Node, proxyHeader []byte) (net.Conn, error) {
	target, link, err := b.describeTarget(c, n)
	if err == nil {
		var conn net.Conn
		target.ClientHeader = proxyHeader
		if conn, link.Step, err = Dialer(b.dialTCP).Connect(ctx, target); err == nil {
			return conn, nil
		}
	}
	return nil, errors.New(cause.Node(err, link).Text)
}

// describeTarget returns how to reach a node, and the facts that explain a failure.
func (b *Brokers) describeTarget(c *fsm.Cluster, n fsm.Node) (target Target, link cause.Link, err error) {
	target = Target{Address: n.Address, ProxyHeader: c.Spec.ProxyProtocol != fsm.ProxyNone}
	link = cause.Link{Address: n.Address, ProxyHeader: target.ProxyHeader, TLS: c.Spec.TLS != nil}
	if link.TLS {
		link.ServerName = c.Spec.TLS.ServerName
		if target.TLS, err = b.TLS.Config(c.ID, *c.Spec.TLS, n.Address); err != nil {
			err = &cause.CAError{Err: err}
		}
	}
	return target, link, err
}
