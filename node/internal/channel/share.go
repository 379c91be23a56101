package channel

import (
	"cmp"
	"context"
	"errors"
	"net"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// DialMember connects to a node for a shared topic, and returns a CONNECT with the login. credential is a reference, or
// empty for that of the cluster's channel. The caller closes the connection.
func (c *Commander) DialMember(
	ctx context.Context, cluster *fsm.Cluster, node fsm.Node, credential string,
) (_ net.Conn, login mqtt.Connect, _ error) {
	own := *cluster
	ch := &own.Spec.Channel
	ch.ReplyCredential = cmp.Or(credential, ch.ReplyCredential)
	if !own.Spec.NodesShare() { // the channel's address would lead every member to the same node
		ch.URL = ""
	}
	return c.DialChannel(ctx, &own, node)
}

// CountDrops asks the management API of a cluster, or else that of its channel, about a session. See [driver.DropCounter].
// It fails for independent nodes, because each has a session with that client identifier.
func (c *Commander) CountDrops(ctx context.Context, cluster *fsm.Cluster, clientID string) (dropped, sent uint64, _ error) {
	for _, spec := range []fsm.ClusterSpec{c.http.SpecOf(cluster), c.makePublisherSpec(cluster)} {
		api, ok := c.drivers.NewDriver(spec, c.http).(driver.DropCounter)
		if ok && len(spec.ManagementURLs) > 0 && len(cluster.Legs()) == 1 {
			return api.CountDrops(ctx, clientID)
		}
	}
	return 0, 0, errors.ErrUnsupported
}
