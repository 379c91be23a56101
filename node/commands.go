package node

import (
	"context"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/node/upstream"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// commander sends commands for the admin API. It implements api.Commander.
type commander struct {
	commander *upstream.Commander
	tables    *fsm.Tables
	gateway   *proxy.Gateway
	fleet     *fleet.Fleet
}

// Send implements api.Commander. The command goes to where the device is connected. If no gateway has it, the command goes to the device's home, or to
// the node that the device would connect to first.
func (c commander) Send(ctx context.Context, to api.Target, cmd api.Command) client.CommandResult {
	identity := c.tables.Topology().Settings.Identity
	fields, fitsIdentity := keyParts(identity, to.Key)
	parts := upstream.Parts{ClientID: fields.ClientID, Username: fields.Username}
	presence := c.locate(ctx, &to, &parts)
	node := to.Node
	if node.ID == 0 {
		if e := c.gateway.Explain(route.ExplainRequest{Key: to.Key}); len(e.Candidates) > 0 {
			node, _ = to.Cluster.Node(e.Candidates[0].ID)
		}
	}
	expiry := uint32(cmd.Expiry / time.Second)
	target := upstream.Target{Key: to.Key, Parts: parts, Cluster: to.Cluster, Node: node, Presence: presence}
	record, _ := c.tables.Device(to.Key)
	target.Unconfirmed = record.Cluster == 0 && presence != upstream.Connected
	if fitsIdentity {
		target.KeySlashes = strings.Count(identity, "/")
	}
	res := c.commander.Send(ctx, target,
		upstream.Command{ID: cmd.ID, Payload: cmd.Payload, QoS: &cmd.QoS, ExpirySeconds: &expiry})
	return client.CommandResult{ID: cmd.ID, Outcome: string(res.Outcome), Detail: res.Detail, Cluster: string(to.Cluster.Name), Node: string(node.Name)}
}

// locate changes the target to where the device is connected. Several devices may share a key. Then the one at home counts, if there is one, and else the
// newest session.
func (c commander) locate(ctx context.Context, to *api.Target, parts *upstream.Parts) upstream.Presence {
	sessions, complete := c.fleet.Locate(ctx, to.Key)
	if len(sessions) == 0 {
		if complete {
			return upstream.Absent
		}
		return upstream.PresenceUnknown
	}
	at, shared := sessions[0], false
	for _, s := range sessions[1:] {
		shared = shared || s.ClientID != at.ClientID
	}
	for _, s := range sessions {
		if shared && s.Node == to.Node.ID {
			at = s
			break
		}
	}
	cluster := c.tables.Topology().ClusterByID(at.Cluster)
	if cluster == nil {
		return upstream.PresenceUnknown // it was removed meanwhile
	}
	node, ok := cluster.Node(at.Node)
	if !ok {
		return upstream.PresenceUnknown
	}
	to.Cluster, to.Node = cluster, node
	if !shared && parts.ClientID == "" {
		parts.ClientID = at.ClientID
	}
	return upstream.Connected
}

// keyParts returns the fields of CONNECT behind a device key. ok is false if the template cannot have made the key.
func keyParts(identity string, key fsm.DeviceKey) (p route.Parts, ok bool) {
	id, err := route.ParseIdentity(identity)
	if err != nil {
		return route.Parts{}, false
	}
	return id.Parts(key)
}
