package adopt

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// reason says why a client is not recorded: the API's word, a colon, and the text for people.
type reason string

const (
	ownClient    reason = "gateway: a gateway's own connection"
	application  reason = "application: an application that connects through the gateways, and no device"
	noKey        reason = "no_key: the broker does not list a usable client identifier or user name for the device key"
	sameKey      reason = "same_key: another client has the same device key"
	unknownNode  reason = "unknown_node: its node is not a member of the cluster"
	leavingNode  reason = "draining: its node is draining or evacuating"
	blocked      reason = "blocked: the device is blocked"
	otherCluster reason = "other_cluster: the device belongs to another cluster, and will go there"
	otherNode    reason = "other_node: the device is pinned or bound to another node, and will go there"
	byRule       reason = "rule: a routing rule refuses the device or leads it elsewhere"
	clusterFull  reason = "cluster_full: the cluster has reached --max-devices"
	changed      reason = "changed: its record or node changed meanwhile; adopt again"
)

// gatewayClient matches the client identifiers of probes and command channels.
var gatewayClient = regexp.MustCompile(`^turnout-(probe|[0-9a-f]{8})-`)

// plan decides about one batch of clients.
type plan struct {
	*Adopter
	topo     *fsm.Topology
	cluster  *fsm.Cluster
	identity *route.Identity
	records  int // in the cluster, with the planned ones
	seen     map[fsm.DeviceKey]bool

	applications applicationSet

	plain []fsm.Binding // lose against any other write
	// forced ones replace an earlier adoption, or make a record although unknown devices are refused.
	forced []fsm.Binding
	out    client.Adoption
}

func (p *plan) addClient(c driver.ListedClient) {
	p.out.Clients++
	if why := p.planBinding(c); why != "" {
		p.skipClient(c.ID, why)
	}
}

func (p *plan) skipClient(id string, why reason) {
	word, text, _ := strings.Cut(string(why), ": ")
	p.out.AddSkip(client.AdoptSkip{Reason: word, Text: text, Clients: 1, Example: fmt.Sprintf("%.128s", id)})
}

func (p *plan) planBinding(c driver.ListedClient) reason {
	key := p.makeKey(c)
	node, member := p.cluster.NodeByName(c.Node)
	switch {
	case gatewayClient.MatchString(c.ID):
		return ownClient
	case p.applications.has(c.ID):
		return application
	case !key.Valid():
		return noKey
	case p.seen[key]:
		return sameKey
	case !member || node.State == fsm.NodeSuspect:
		return unknownNode
	case node.Leaving():
		return leavingNode
	}
	p.seen[key] = true
	d, _ := p.Tables.Device(key)
	home, hasHome := p.cluster.Node(d.Binding)
	hasHome = hasHome && !home.Leaving()
	// Until gateways are in front, a device may reconnect to another node. A later adoption then corrects the record.
	outdated := c.Connected && d.Origin != fsm.OriginAssigned && !d.Tenant.Known() && d.Moved.By == 0
	limit := int(p.cluster.Spec.MaxDevices)
	switch {
	case d.Blocked:
		return blocked
	case d.Cluster != 0 && d.Cluster != p.cluster.ID:
		return otherCluster
	case d.Origin != fsm.OriginAssigned && d.Pin == 0 && p.isRuledOut(c):
		return byRule
	case cmp.Or(d.Pin, d.Binding) == node.ID:
		p.out.Unchanged++
		p.out.Nodes[string(node.Name)]++
		return ""
	case d.Pin != 0, hasHome && !outdated:
		return otherNode
	case d.Cluster == 0 && limit > 0 && p.records >= limit:
		return clusterFull
	case d.Cluster == 0:
		p.records++
	}
	b := fsm.Binding{Key: key, Cluster: p.cluster.ID, Node: node.ID}
	if hasHome || d.Cluster == 0 && p.topo.Settings.Unknown.Kind == fsm.PolicyRefuse {
		p.forced = append(p.forced, b)
	} else {
		p.plain = append(p.plain, b)
	}
	return ""
}

// makeKey returns the key that the client's CONNECT would get, "" if there is none.
func (p *plan) makeKey(c driver.ListedClient) fsm.DeviceKey {
	if c.UsernameUnknown && strings.Contains(p.topo.Settings.Identity, "{username") {
		return ""
	}
	connect := mqtt.Connect{ClientID: []byte(c.ID), Username: []byte(c.Username), HasUsername: c.Username != ""}
	key, err := p.identity.Key(nil, &connect, route.Certificate{}, nil)
	if err != nil {
		return ""
	}
	return fsm.DeviceKey(key)
}

// isRuledOut reports whether a rule on the client's names keeps it from its node, whatever its record says.
func (p *plan) isRuledOut(c driver.ListedClient) bool {
	if len(p.topo.Rules.List()) == 0 {
		return false
	}
	connect := route.SyntheticConnect{ClientID: c.ID}
	if c.Username != "" {
		connect.Username = &c.Username
	}
	i := p.topo.Rules.Find(p.Explain(route.ExplainRequest{Connect: &connect}).Rule)
	if i < 0 {
		return false
	}
	r := &p.topo.Rules.Items[i]
	elsewhere := r.Cluster != p.cluster.Name || r.Node != "" && r.Node != c.Node
	return r.Action == fsm.RuleRefuse || r.Action == fsm.RuleCluster && elsewhere
}
