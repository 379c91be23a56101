package channel

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/url"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/dial"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// This file lets a trial reach the brokers as commands do. Its cluster need not be in the tables, so nothing here uses
// the connections or the caches of the running channel.

// DialTrial connects as the channel does to listen, or else to publish commands over MQTT. It returns a CONNECT whose
// client identifier no running channel has. The caller closes the connection.
func (c *Commander) DialTrial(
	ctx context.Context, cluster *fsm.Cluster, node fsm.Node, listens bool,
) (_ net.Conn, login mqtt.Connect, _ error) {
	node.ID = max(node.ID, 1) // the tables have yet to number a new node
	find := mqttChannel
	if listens {
		find = listenChannel
	}
	key, why := find(Target{Cluster: cluster, Node: node})
	if why != "" {
		return nil, login, errors.New(why)
	}
	if listens && c.isolatesClients(ctx, new(mountpoints), cluster, key.address) {
		return nil, login, ErrIsolated
	}
	return c.dialBroker(ctx, key, "t"+rand.Text()[:5]) // 23 bytes in all, which each broker takes
}

// PublishTrial sends a message through the publish API of a cluster's channel.
func (c *Commander) PublishTrial(ctx context.Context, cluster *fsm.Cluster, m driver.Message) driver.Result {
	publisher, ok := c.drivers.NewDriver(c.makePublisherSpec(cluster), c.http).(driver.Publisher)
	if !ok {
		return driver.Reject(detailNoPublisher)
	}
	r, _ := publisher.Publish(ctx, m)
	return r
}

// ReachService connects to the service of an HTTP channel and verifies its certificate. It sends no request, because
// the service would take any for a command.
func (c *Commander) ReachService(ctx context.Context, ch *fsm.ChannelSpec) error {
	u, err := url.Parse(ch.URL)
	if err != nil {
		return errors.New("the channel's URL is not usable")
	}
	target := dial.Target{Address: net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "80"))}
	if u.Scheme == "https" {
		target.Address = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443"))
		if target.TLS, err = c.o.Guard.CAs.TLSConfig(fsm.UpstreamTLS{CA: ch.CA}, target.Address); err != nil {
			return err
		}
	}
	conn, step, err := dial.Dialer(c.o.Guard.DialContext).Connect(ctx, target)
	switch {
	case err == nil:
		_ = conn.Close() // nothing was sent
	case step == cause.Securing:
		err = driver.HandshakeError(err)
	}
	return err
}
