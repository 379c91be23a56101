package assess

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/turnout-mqtt/turnout/fsm"
)

// maxAsked is for how many devices of one broker the gateways are asked whether they are connected. The others count as
// asleep.
const maxAsked = 50_000

// abandonedCount has the devices whose sessions the tables would no longer fetch from one place.
type abandonedCount struct {
	waiting group           // their queue or retained messages certainly wait there
	unsure  []fsm.DeviceKey // their queue waits there unless they are connected
	others  group           // they are not known to have a persistent session
}

func (t *Tally) findAbandoned(p fsm.Place) *abandonedCount {
	if c := t.after.topo.ClusterByID(p.Cluster); c == nil || t.isKept(p) || c.Spec.NodesShare() {
		p.Node = 0 // the whole cluster goes, or stops carrying
	}
	if t.abandoned[p] == nil {
		t.abandoned[p] = &abandonedCount{}
	}
	return t.abandoned[p]
}

func (n *abandonedCount) add(h *fsm.Holding, due bool) {
	switch {
	case !due && !h.IsPersistent():
		n.others.add(string(h.Key))
	case !due && len(n.unsure) < maxAsked:
		n.unsure = append(n.unsure, fsm.DeviceKey(strings.Clone(string(h.Key))))
	default:
		n.waiting.add(string(h.Key))
	}
}

// countWaiting looks at a former place of a device that may still have messages for it.
func (t *Tally) countWaiting(h *fsm.Holding, left fsm.Place, p *path) {
	switch {
	case !t.before.canCarry(left, h.Cluster), t.after.isSameBroker(p.to.Place, t.before, left):
	case !t.after.canCarry(left, h.Cluster):
		t.findAbandoned(left).waiting.add(string(h.Key))
	case p.untracked:
		t.report.add(t.wordLeft(left, true), groupOf(strings.Clone(string(h.Key))))
	}
}

// hasUncopied reports whether a channel has tried to copy the retained messages of a former place, and left some.
func hasUncopied(l fsm.LeftPlace) bool {
	return l.Retained != 0 && l.Retained != fsm.RetainedNoChannel && !l.Retained.Complete()
}

// countUncopied counts a device if the tables would forget a former place that still has its retained messages.
func (t *Tally) countUncopied(h *fsm.Holding, left fsm.Place, p *path) {
	was, _ := t.before.topo.ResolvePlace(left)
	kept, _ := t.after.topo.ResolvePlace(left)
	if was != nil && kept == nil && !t.after.isSameBroker(p.to.Place, t.before, left) {
		t.report.add(ofDevices(retainedLeft, "will lose the retained messages that were not copied from "+
			describePlace(t.before.topo, left), publishAgain), groupOf(strings.Clone(string(h.Key))))
	}
}

const publishAgain = `"turnout move show" says why; a failed copy is repeated, and other values must be published again`

func (t *Tally) reportSessions(ctx context.Context) {
	channels := map[fsm.ClusterID]fsm.Place{} // one broker of each cluster between which retained messages are copied
	for p, n := range t.paths {
		if n.mayBeLeft && p.to.obstacle == routed && (n.fate == fateUnchanged || n.fate == fateCarried) {
			w := t.wordLeft(p.was.Place, false)
			w.after += " if they connect there before the change reaches them"
			t.report.add(w, n.devices)
		}
		if n.endsLater {
			t.report.add(t.wordEndingSessions(sessionsWaiting, "device", p.session), n.persistent)
		} else {
			t.report.add(ofDevices(sessionsUntracked, "will keep a persistent session that the tables forget: until the next "+
				"connection, later changes neither carry nor count it",
				"keep the records and the names of the nodes, or let the devices connect before the next change"), n.persistent)
		}
		switch {
		case n.fate == fateUnchanged && n.wasDue:
			t.reportDueRetained(&p, n)
		case n.fate == fateLeft && p.to.obstacle == routed:
			t.report.add(t.wordLeft(p.session, p.untracked), n.devices)
		case n.fate == fateCarried:
			if t.reportCarried(&p, n) {
				channels[p.session.Cluster], channels[p.to.Cluster] = p.session, p.to.Place
			}
		case p.session.Cluster == 0 && p.was.Cluster != 0:
			from := t.before.topo.ClusterByID(p.was.Cluster)
			if (n.relocates || n.changes && p.to.Cluster != 0) && (from.Spec.CarrySessions || !p.passedOn) || t.losesBroker(from) {
				t.report.add(wordUnplaced(from), n.devices)
			}
		}
	}
	for place, n := range t.abandoned {
		t.reportAbandoned(ctx, place, n)
	}
	t.reportHeld()
	if t.DryRun {
		t.tryChannels(ctx, channels)
	}
}

// wordUnplaced words the finding for devices that may have used the brokers of a cluster before they were imported.
func wordUnplaced(c *fsm.Cluster) wording {
	remedy := "let them connect first"
	if !c.Spec.CarrySessions {
		remedy = fmt.Sprintf(`turn on "turnout cluster set %s --carry-sessions", and let them connect first`, c.Name)
	}
	return ofDevices(sessionsUnplaced, fmt.Sprintf("never connected to cluster %s through a gateway, and may lose a session "+
		"and retained messages there", c.Name), remedy+"; a device that is new has no session")
}

// wordEndingSessions words the finding for sessions that other nodes can take over only while their node runs.
func (t *Tally) wordEndingSessions(k kind, noun string, at fsm.Place) wording {
	return wording{
		kind: k, before: "the persistent sessions of", noun: noun,
		after:  fmt.Sprintf("are on %s, and will be lost when it stops", describePlace(t.before.topo, at)),
		remedy: `drain the node, and remove it only when "turnout cluster node show" calls it safe to stop`,
	}
}

// losesBroker reports whether the change takes an independent node from a cluster that stays.
func (t *Tally) losesBroker(c *fsm.Cluster) bool {
	return !sharesSessions(c) && slices.ContainsFunc(c.Nodes, func(n fsm.Node) bool { return !t.isKept(fsm.Place{Node: n.ID}) })
}

// reportDueRetained reports a change that takes the means to copy retained messages from carries that are still to come.
func (t *Tally) reportDueRetained(p *path, n *pathCount) {
	copies := func(r *routing) bool {
		return r.canCarry(p.session, p.was.Cluster) && r.topo.ClusterByID(p.session.Cluster).ReachesRetained() &&
			r.topo.ClusterByID(p.was.Cluster).ReachesRetained()
	}
	topics := t.after.topo.DeviceTopics()
	dropsTopics := slices.ContainsFunc(t.before.topo.DeviceTopics(), func(topic fsm.TopicTemplate) bool {
		return !slices.Contains(topics, topic)
	})
	if copies(t.before) && (!copies(t.after) || dropsTopics) && !t.after.isSameBroker(p.to.Place, t.before, p.session) {
		t.report.add(ofDevices(retainedLeft, fmt.Sprintf("may lose retained messages that have yet to be copied from cluster %s",
			t.nameBefore(p.session.Cluster)), "keep the channels and the device topics until they have connected"), n.devices)
	}
}

// reportHeld makes sure that a removal which the tables refuse has a blocking finding.
func (t *Tally) reportHeld() {
	for id := range t.held {
		if n := t.abandoned[fsm.Place{Cluster: id}]; n == nil || n.waiting.count == 0 {
			t.report.add(t.wordAbandoned(fsm.Place{Cluster: id}), group{count: t.assessor.o.Tables.CountHeld(id)})
		}
	}
}

// wordLeft words the finding for sessions that stay where they are.
func (t *Tally) wordLeft(at fsm.Place, untracked bool) wording {
	name, later := t.nameBefore(at.Cluster), t.after.topo.ClusterByID(at.Cluster)
	remedy := fmt.Sprintf(`"turnout cluster set %s --carry-sessions" carries them`, name)
	switch kept, _ := t.after.topo.ResolvePlace(at); {
	case kept == nil && later != nil:
		remedy = "check the names of the nodes, or drain the node first in a cluster with --carry-sessions"
	case kept == nil:
		remedy, at.Node = "move them first, out of a cluster with --carry-sessions", 0
	case untracked:
		remedy, at.Node = "sessions follow only devices that keep their record: assign or move these instead", 0
	default:
		at.Node = 0
	}
	return ofDevices(sessionsLeft, "will lose any subscriptions, queued messages and retained messages in "+
		describePlace(t.before.topo, at), remedy)
}

// reportCarried says what a carry cannot take along. It reports whether channels will copy retained messages.
func (t *Tally) reportCarried(p *path, n *pathCount) (copies bool) {
	from, to := t.after.topo.ClusterByID(p.session.Cluster), t.after.topo.ClusterByID(p.to.Cluster)
	if from.Spec.Driver != fsm.DriverEMQX { // EMQX lists them exactly
		remedy := fmt.Sprintf(`"turnout cluster set %s --device-subscriptions 'devices/{key}/cmd,...'" states them`, from.Name)
		if len(from.Spec.DeviceSubscriptions) > 0 {
			remedy = "--device-subscriptions does not cover devices with + or # in their key, or with filters that " +
				"could not be recorded: let them subscribe again first"
		}
		t.report.add(ofDevices(subscriptionsUnknown,
			fmt.Sprintf("may lose unknown subscriptions in cluster %s", from.Name), remedy), n.unknownSubscriptions)
	}
	for _, c := range []*fsm.Cluster{from, to} {
		if !c.ReachesRetained() {
			t.report.add(ofDevices(retainedLeft,
				fmt.Sprintf("will lose any retained messages, because no channel reaches each node of cluster %s", c.Name),
				fmt.Sprintf(`add one with "turnout cluster set %s --channel mqtt", and leave out --channel-url`, c.Name)), n.devices)
		}
		if from == to {
			break
		}
	}
	if from.Spec.Driver == fsm.DriverRabbitMQ {
		t.report.add(ofDevices(retainedLeft, fmt.Sprintf("will keep only the retained messages whose topics they "+
			"subscribe to by name, because cluster %s cannot list retained messages", from.Name),
			"publish the others again afterwards"), n.devices)
	}
	return from.ReachesRetained() && to.ReachesRetained()
}

func (t *Tally) reportAbandoned(ctx context.Context, at fsm.Place, n *abandonedCount) {
	if len(n.unsure) > 0 {
		for i, connected := range t.assessor.o.FindConnected(ctx, n.unsure) {
			if connected {
				n.others.add(string(n.unsure[i]))
			} else {
				n.waiting.add(string(n.unsure[i]))
			}
		}
	}
	t.report.add(t.wordLeft(at, false), n.others)
	t.report.add(t.wordAbandoned(at), n.waiting)
}

func (t *Tally) wordAbandoned(at fsm.Place) wording {
	remedy := fmt.Sprintf(`wait until they have connected to their new broker, as "turnout cluster show %s" tells`,
		t.nameBefore(at.Cluster))
	if at.Node != 0 {
		remedy = `drain the node, and wait until "turnout cluster node show" calls it safe to stop`
	}
	return wording{
		kind: sessionsAbandoned, blocks: true, before: "the sessions or retained messages of", noun: "device",
		after:  fmt.Sprintf("wait in %s, and will be lost", describePlace(t.before.topo, at)),
		remedy: remedy + "; remove the records of devices that will not return",
	}
}

// tryChannels tries the channels of some places of the later topology, side by side.
func (t *Tally) tryChannels(ctx context.Context, places map[fsm.ClusterID]fsm.Place) {
	var mu sync.Mutex // guards the report
	var trying sync.WaitGroup
	for _, place := range places {
		c, node := t.after.topo.ResolvePlace(place)
		if c == nil {
			continue
		}
		trying.Go(func() {
			problems, err := t.assessor.o.TryChannel(ctx, c, node)
			mu.Lock()
			defer mu.Unlock()
			w := wording{kind: channelFails, before: "retained messages and commands may be lost, because the channel of", noun: "cluster"}
			if len(problems) > 0 {
				w.after, w.remedy = "failed a test", strings.Join(problems, "; ")
				t.report.add(w, groupOf(string(c.Name)))
			}
			if err != nil {
				t.report.add(wording{
					kind: channelUntested, before: "the channel of", noun: "cluster",
					after:  fmt.Sprintf("could not be tested for retained messages: %v", err),
					remedy: "try again when the broker answers",
				}, groupOf(string(c.Name)))
			}
		})
	}
	trying.Wait()
}
