package channel

import (
	"cmp"
	"context"
	"net"

	"github.com/turnout-mqtt/turnout/fsm"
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
