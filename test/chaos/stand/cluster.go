//go:build linux

package stand

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
)

const (
	// nodesAtOnce is how many nodes a cluster has at the beginning.
	nodesAtOnce = 3
	// clusterHosts is how many addresses a cluster has.
	clusterHosts = 256
	// standbySeconds is how long no node must have answered before the standby is used, and how long one must have answered again. It is the least.
	standbySeconds = 10
	// mirrorSuffix ends the name of the static cluster that lists the same nodes.
	mirrorSuffix = "-static"
)

// Cluster is a broker cluster.
type Cluster struct {
	Name    string
	Nodes   []*Node
	Standby string // name of the cluster that takes its devices while no node answers; empty: none

	stand   *Stand
	manager *container
	host    int // number of the first address; that of the manager is the next one, those of the nodes follow
	next    int // number of the next node
}

// Node is a broker node. Its number, and its address with it, are not used again.
type Node struct {
	Name    string // as in recordings
	Full    string // as the management API has it
	Address string

	container *container
}

// newCluster makes the containers of a cluster whose addresses begin at host.
func (s *Stand) newCluster(name string, host int) (*Cluster, error) {
	c := &Cluster{Name: name, stand: s, host: host, next: 1}
	c.manager = &container{
		name: name + "-manager", address: s.address(host + 1), network: s.network, image: s.options.Around,
		mounts:  []string{filepath.Join(s.dir, "config") + ":/config:ro"},
		command: []string{"/host", "manager", "-state", "/config/" + name + ".json", "-address", fmt.Sprintf(":%d", managerPort), "-credential", credential},
	}
	for range nodesAtOnce {
		c.newNode()
	}
	return c, c.writeMembers()
}

func (c *Cluster) newNode() *Node {
	n := &Node{Name: fmt.Sprintf("%s-%d", c.Name, c.next), Address: c.stand.address(c.host + 1 + c.next)}
	c.next++
	n.Full = n.Name + "@" + n.Address
	n.container = &container{
		name: n.Name, address: n.Address, network: c.stand.network, image: c.stand.options.Around, mounts: []string{c.stand.Records + ":/record"},
		command: []string{
			"/host", "broker", "-record", "/record", "-name", n.Name, "-cluster", c.Name, "-address", fmt.Sprintf(":%d", mqttPort),
			"-pace", c.stand.options.Load.Pace.String(),
		},
	}
	c.Nodes = append(c.Nodes, n)
	return n
}

// writeMembers tells the manager who belongs to the cluster.
func (c *Cluster) writeMembers() error {
	type member struct {
		Name    string `json:"name"`
		Address string `json:"address"`
	}
	members := []member{}
	for _, n := range c.Nodes {
		members = append(members, member{n.Full, fmt.Sprintf("%s:%d", n.Address, mqttPort)})
	}
	text, err := json.Marshal(members)
	if err != nil {
		return err
	}
	file := filepath.Join(c.stand.dir, "config", c.Name+".json")
	if err := os.WriteFile(file+".new", text, 0o644); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

func (c *Cluster) containers() []*container {
	out := []*container{c.manager}
	for _, n := range c.Nodes {
		out = append(out, n.container)
	}
	return out
}

// up starts the containers of the cluster.
func (c *Cluster) up(ctx context.Context) error {
	return each(c.containers(), func(c *container) error { return c.run(ctx) })
}

// announce tells the gateways of the cluster.
func (c *Cluster) announce(ctx context.Context) error {
	poll, remove, weight := uint32(1), uint32(3), uint32(100)
	spec := client.ClusterSpec{
		Driver: "emqx", ManagementURLs: []string{fmt.Sprintf("http://%s:%d", c.manager.address, managerPort)}, Credential: "env:" + credentialName,
		PollSeconds: &poll, RemoveAfter: &remove, Weight: &weight, Channel: &client.ChannelSpec{Kind: "mqtt"},
	}
	if c.Standby != "" {
		spec.Standby, spec.StandbyAfterSeconds, spec.StandbyReturnSeconds = c.Standby, standbySeconds, standbySeconds
		spec.StandbyWithoutQuorum = true
	}
	return c.stand.retry(ctx, "add cluster "+c.Name, func(api *client.Client) error {
		_, err := api.PutCluster(ctx, c.Name, spec, client.WriteOptions{})
		return err
	})
}

// announceMirror lists the nodes again as a static cluster without devices, whose state only probes can tell.
func (c *Cluster) announceMirror(ctx context.Context) error {
	spec := client.ClusterSpec{Driver: "static", Addresses: map[string]string{}, Weight: new(uint32)}
	for _, n := range c.Nodes {
		spec.Addresses[n.Name] = fmt.Sprintf("%s:%d", n.Address, mqttPort)
	}
	return c.stand.retry(ctx, "add the mirror of "+c.Name, func(api *client.Client) error {
		_, err := api.PutCluster(ctx, c.Name+mirrorSuffix, spec, client.WriteOptions{})
		return err
	})
}

// AddCluster starts one more broker cluster and tells the gateways.
func (s *Stand) AddCluster(ctx context.Context, name string) error {
	c, err := s.newCluster(name, clusterHosts*(len(s.Clusters)+1))
	if err != nil {
		return err
	}
	if err := c.up(ctx); err != nil {
		return err
	}
	s.Clusters = append(s.Clusters, c)
	return c.announce(ctx)
}

// NextNode returns the name that the next node of the cluster gets.
func (c *Cluster) NextNode() string { return fmt.Sprintf("%s-%d", c.Name, c.next) }

// Full reports whether there are no addresses for more nodes.
func (c *Cluster) Full() bool { return 1+c.next >= clusterHosts-1 }

// AddNode starts one more node.
func (c *Cluster) AddNode(ctx context.Context) error {
	n := c.newNode()
	return errors.Join(n.container.run(ctx), c.writeMembers())
}

// RemoveNode ends a node for good.
func (c *Cluster) RemoveNode(ctx context.Context, n *Node) error {
	c.Nodes = slices.DeleteFunc(c.Nodes, func(other *Node) bool { return other == n })
	return errors.Join(c.writeMembers(), n.container.remove(ctx))
}

// Drain has the gateways drain a node and close its sessions, or takes that back.
func (c *Cluster) Drain(ctx context.Context, n *Node, draining bool) error {
	change := client.NodePatch{Draining: &draining}
	if draining {
		change.Close = &client.CloseOrder{Mode: "disconnect"}
	}
	return c.stand.retry(ctx, "drain "+n.Full, func(api *client.Client) error {
		_, err := api.PatchNode(ctx, c.Name, n.Full, change, client.WriteOptions{})
		return err
	})
}

// KillNode ends a node by SIGKILL.
func (s *Stand) KillNode(ctx context.Context, n *Node) error { return n.container.kill(ctx) }

// StopNode ends a node by SIGTERM.
func (s *Stand) StopNode(ctx context.Context, n *Node) error { return n.container.stop(ctx) }

// StartNode starts a node that was killed or stopped.
func (s *Stand) StartNode(ctx context.Context, n *Node) error { return n.container.start(ctx) }

// PauseNode freezes a node.
func (s *Stand) PauseNode(ctx context.Context, n *Node) error { return n.container.do(ctx, "pause") }

// UnpauseNode lets a frozen node go on.
func (s *Stand) UnpauseNode(ctx context.Context, n *Node) error {
	return n.container.do(ctx, "unpause")
}

// KillNodes ends all nodes of the cluster by SIGKILL, StartNodes brings them back.
func (c *Cluster) KillNodes(ctx context.Context) error {
	return each(c.Nodes, func(n *Node) error { return n.container.kill(ctx) })
}

// StartNodes starts all nodes.
func (c *Cluster) StartNodes(ctx context.Context) error {
	return each(c.Nodes, func(n *Node) error { return n.container.start(ctx) })
}

// RefuseDevices has all nodes end their sessions and refuse all credentials.
func (c *Cluster) RefuseDevices(ctx context.Context) error { return c.signalNodes(ctx, "USR1") }

// AcceptDevices takes RefuseDevices back.
func (c *Cluster) AcceptDevices(ctx context.Context) error { return c.signalNodes(ctx, "USR2") }

func (c *Cluster) signalNodes(ctx context.Context, signal string) error {
	return each(c.Nodes, func(n *Node) error { return n.container.do(ctx, "kill", "--signal", signal) })
}

// WaitStandby waits until a gateway says that the devices of the cluster go to its standby, or not any more.
func (c *Cluster) WaitStandby(ctx context.Context, used bool) error {
	return c.stand.retry(ctx, fmt.Sprintf("the standby of %s to be used: %v", c.Name, used), func(api *client.Client) error {
		at, err := api.Cluster(ctx, c.Name)
		if err == nil && at.OnStandby != used {
			err = errors.New("not yet")
		}
		return err
	})
}

// WaitStandbyAt waits until one gateway says that the devices of the cluster go to its standby.
func (c *Cluster) WaitStandbyAt(ctx context.Context, g *Gateway) error {
	return until(ctx, g.Name+" to use the standby of "+c.Name, settleTimeout, func() error {
		at, err := g.Client.Cluster(ctx, c.Name)
		if err == nil && !at.OnStandby {
			err = errors.New("not yet")
		}
		return err
	})
}

// KillManager ends the management API of a cluster, StartManager brings it back.
func (c *Cluster) KillManager(ctx context.Context) error { return c.manager.kill(ctx) }

// StartManager brings the management API back.
func (c *Cluster) StartManager(ctx context.Context) error { return c.manager.start(ctx) }
