package channel

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/dial"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// ClientLister returns the driver of a cluster if it can list sessions, and otherwise nil.
func (c *Commander) ClientLister(cluster *fsm.Cluster) driver.ClientLister {
	d, _ := c.drivers.NewDriver(c.http.SpecOf(cluster), c.http).(driver.ClientLister)
	return d
}

// SessionDeleter returns the driver of a cluster if it can delete sessions, and otherwise nil.
func (c *Commander) SessionDeleter(cluster *fsm.Cluster) driver.SessionDeleter {
	d, _ := c.drivers.NewDriver(c.http.SpecOf(cluster), c.http).(driver.SessionDeleter)
	return d
}

// SubscriptionLister returns the driver of a cluster if it lists subscriptions, and otherwise nil.
func (c *Commander) SubscriptionLister(cluster *fsm.Cluster) driver.SubscriptionLister {
	d, _ := c.drivers.NewDriver(c.http.SpecOf(cluster), c.http).(driver.SubscriptionLister)
	return d
}

// DialChannel connects to a node as the cluster's channel does, and returns a CONNECT with its credentials. The caller
// closes the connection.
func (c *Commander) DialChannel(
	ctx context.Context, cluster *fsm.Cluster, node fsm.Node,
) (_ net.Conn, login mqtt.Connect, _ error) {
	key, why := listenChannel(Target{Cluster: cluster, Node: node})
	if why != "" {
		return nil, login, errors.New(why)
	}
	if c.isolatesClients(c.ctx, &c.mountpoints, cluster, key.address) {
		return nil, login, ErrIsolated
	}
	return c.dialBroker(ctx, key, fmt.Sprint(c.mqtt.last.Add(1)))
}

// ErrIsolated says that a broker would look empty to the channel, and that its messages would reach no device.
var ErrIsolated = errors.New("the listener's mountpoint has a placeholder, so the channel cannot see the devices' topics")

// dialBroker connects to a broker. suffix ends the client identifier in the CONNECT.
func (c *Commander) dialBroker(ctx context.Context, key mqttKey, suffix string) (_ net.Conn, login mqtt.Connect, _ error) {
	credential, err := driver.ReadCredential(key.credential)
	if err != nil {
		return nil, login, fmt.Errorf("read credential: %w", err)
	}
	config, err := c.mqtt.tlsConfig(key)
	if err != nil {
		return nil, login, fmt.Errorf("prepare TLS: %w", err)
	}
	target := dial.Target{Address: key.address, ProxyHeader: key.header != fsm.ProxyNone, TLS: config}
	conn, _, err := dial.Dialer(c.o.Guard.DialContext).Connect(ctx, target)
	if err != nil {
		return nil, login, fmt.Errorf("dial channel: %w", err)
	}
	return conn, mqtt.Connect{
		ClientID:    fmt.Appendf(nil, "turnout-%.8s-%s", c.o.Gateway(), suffix),
		HasUsername: credential.Key != "", Username: []byte(credential.Key),
		HasPassword: credential.Key != "", Password: []byte(credential.Secret),
	}, nil
}
