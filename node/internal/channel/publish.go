package channel

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

const (
	// windowSize is how many commands one server gets at a time. Others queue for queueTimeout at most.
	windowSize   = 64
	queueTimeout = 10 * time.Second
	// maxNodeTries is how many nodes of a cluster one command tries to reach.
	maxNodeTries = 4
	// PublishTimeout is the longest that [Commander.Publish] takes.
	PublishTimeout = queueTimeout + commandTimeout
)

const (
	detailStopping = "the gateway is stopping"
	detailBusy     = "the channel is too slow for the commands that wait for it; lower the rate"
)

// Delivery is what became of a command.
type Delivery struct {
	driver.Result
	Node fsm.Node // that of the target, or the one that took its place
	// Reply is set if the command wants one and the device may get the command.
	Reply *PendingReply
}

// CheckCommand says why Publish would reject a command without trying. It is empty if there is no such reason.
func CheckCommand(t Target, cmd Command) (why string) {
	if t.Cluster == nil {
		return "the device has no cluster"
	}
	_, why = prepare(t, cmd)
	return why
}

// Publish sends a command through the channel of its cluster, at most once. ctx only ends the wait in the queue: after that
// the command goes on, so that its outcome becomes known.
func (c *Commander) Publish(ctx context.Context, t Target, cmd Command) Delivery {
	if t.Cluster == nil {
		return t.rejectCommand(CheckCommand(t, cmd))
	}
	d := c.publishInWindow(ctx, t, cmd)
	cluster, kind := string(t.Cluster.Name), cmp.Or(t.Cluster.Spec.Channel.Kind, "none")
	c.o.Metrics.commands.WithLabelValues(cluster, kind, string(d.Outcome)).Inc()
	c.o.Logger.Debug("command handed over", "cluster", cluster, "outcome", string(d.Outcome), "detail", d.Detail)
	return d
}

func (t *Target) rejectCommand(why string) Delivery {
	return Delivery{Result: driver.Reject(why), Node: t.Node}
}

func (c *Commander) publishInWindow(ctx context.Context, t Target, cmd Command) (d Delivery) {
	m, why := prepare(t, cmd)
	if why != "" {
		return t.rejectCommand(why)
	}
	if !c.beginWork() {
		return t.rejectCommand(detailStopping)
	}
	defer c.wg.Done()
	window := c.windows.findWindow(t)
	select {
	case window <- struct{}{}:
		defer func() { <-window }()
	case <-time.After(queueTimeout):
		return t.rejectCommand(detailBusy)
	case <-ctx.Done():
		return t.rejectCommand("the request ended while the command was queued")
	}
	ctx, cancel := context.WithTimeout(c.ctx, commandTimeout)
	defer cancel()
	home := t.Node
	for _, t.Node = range listNodesToTry(t, m) {
		if d = c.publishAtNode(ctx, t, m, cmd.ReplyPlaces); !isUnreachable(d.Result) || ctx.Err() != nil {
			break
		}
	}
	if home.ID != 0 && d.Node.ID != home.ID && !m.Retain && mayArrive(d.Result) {
		d.Detail += "; the device's own node is unavailable, and a session that only this node has misses the message"
	}
	return d
}

// isUnreachable reports whether a command was rejected for want of a connection, so that another node may do better.
func isUnreachable(r driver.Result) bool {
	return r.Outcome == driver.Rejected && strings.HasPrefix(r.Detail, "channel unreachable")
}

// listNodesToTry returns the nodes at which an MQTT connection can reach the device, the best first. A node that has
// left its cluster still accepts messages, so it comes first only for a device that is connected to it.
func listNodesToTry(t Target, m driver.Message) []fsm.Node {
	spec, nodes := &t.Cluster.Spec, []fsm.Node{t.Node}
	dialsNode := m.ResponseTopic != ""
	if spec.Channel.Kind == fsm.ChannelMQTT {
		dialsNode = spec.Channel.URL == ""
	}
	if !dialsNode || !spec.NodesShare() || m.Retain && retainsPerNode(t.Cluster) {
		return nodes
	}
	for _, n := range t.Cluster.Nodes {
		if n.ID != t.Node.ID && isRunning(n) && len(nodes) < maxNodeTries {
			nodes = append(nodes, n)
		}
	}
	if t.Presence != Connected && !isRunning(t.Node) {
		return slices.Concat(nodes[1:], nodes[:1])
	}
	return nodes
}

func isRunning(n fsm.Node) bool { return n.State == fsm.NodeUp || n.State == fsm.NodeEvacuating }

// publishAtNode subscribes to the reply, if one is wanted, and then publishes.
func (c *Commander) publishAtNode(ctx context.Context, t Target, m driver.Message, places func() []fsm.Place) Delivery {
	d := Delivery{Node: t.Node}
	if m.ResponseTopic != "" {
		if d.Reply, d.Result = c.expectReply(ctx, t, m, places); d.Reply == nil {
			return d
		}
	}
	switch t.Cluster.Spec.Channel.Kind {
	case fsm.ChannelMQTT:
		d.Result = c.confirmByDriver(ctx, t, m.Topic, c.mqtt.publish(ctx, t, m))
	case fsm.ChannelHTTP:
		d.Result = c.postToService(ctx, t, m)
	default:
		d.Result = c.publishByDriver(ctx, t, m)
	}
	if m.Retain {
		d.Result = resultOfRetained(m, d.Result)
	}
	if d.Reply != nil && !mayArrive(d.Result) {
		d.Reply.stopWaiting()
		d.Reply = nil
	}
	return d
}

// windows has a semaphore for each server of commands, so that a slow one delays only its own devices.
type windows struct {
	mu sync.Mutex
	of map[windowKey]chan struct{}
}

type windowKey struct {
	cluster fsm.ClusterID
	node    fsm.NodeID // 0 for a channel URL
}

func (w *windows) findWindow(t Target) chan struct{} {
	key := windowKey{cluster: t.Cluster.ID}
	if t.Cluster.Spec.Channel.URL == "" {
		key.node = t.Node.ID
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.of == nil {
		w.of = map[windowKey]chan struct{}{}
	}
	if w.of[key] == nil {
		w.of[key] = make(chan struct{}, windowSize)
	}
	return w.of[key]
}

// sweep forgets the windows of nodes and clusters that are gone.
func (w *windows) sweep(topo *fsm.Topology) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.of, func(key windowKey, _ chan struct{}) bool {
		cluster := topo.ClusterByID(key.cluster)
		if cluster == nil {
			return true
		}
		_, listed := cluster.Node(key.node)
		return key.node != 0 && !listed
	})
}
