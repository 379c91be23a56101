package assess

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// kind is the code of a finding, with its usual severity. Programs rely on the codes.
type kind struct{ code, severity string }

// The kinds of findings about a change.
var (
	// Devices go to another broker, and their sessions do not follow.
	sessionsLeft = kind{"sessions_left", client.SeverityLoss}
	// The change is blocked, because it would forget a broker, or stop carrying from it, while [carried
	// sessions](docs/tasks/carrying.md) wait there. Drain or move first, and wait until the broker is safe to stop.
	sessionsAbandoned = kind{"sessions_abandoned", client.SeverityLoss}
	// A removed EMQX node has sessions of devices. Other nodes can take them over only while it runs. In a stop check,
	// the broker has persistent sessions of devices that have not connected to another broker yet.
	sessionsWaiting = kind{"sessions_waiting", client.SeverityLoss}
	// Imported devices have not connected yet, so no gateway knows whether they have a session, or where.
	sessionsUnplaced = kind{"sessions_unplaced", client.SeverityUnknown}
	// A deleted record or a renamed node makes the tables forget a session, so later changes overlook it.
	sessionsUntracked = kind{"sessions_untracked", client.SeverityWarning}
	// The gateways have not seen all subscriptions.
	subscriptionsUnknown = kind{"subscriptions_unknown", client.SeverityUnknown}
	// No channel copies the retained messages, or a removed broker has some that were not copied.
	retainedLeft = kind{"retained_left", client.SeverityLoss}
	// Keys without a record get another home than the broker with their retained messages. Only [values that a gateway
	// remembers](docs/reference/refusals.md#flagged-messages) count, if it answers within 0.3 s.
	retainedEarly = kind{"retained_early", client.SeverityWarning}
	// The channel that should copy the retained messages does not work.
	channelFails = kind{"channel_fails", client.SeverityLoss}
	// A broker did not answer, so its channel could not be tested.
	channelUntested = kind{"channel_untested", client.SeverityUnknown}
	// Devices subscribe to topics without their key, and such messages do not reach their new cluster, or [go to
	// another broker](docs/reference/cli.md#turnout-help-application-routing). Filters that a running shared topic covers in both clusters do not
	// count, unless they can match a device topic. In a stop check, settings still send such messages to the broker.
	groupTopics = kind{"group_topics", client.SeverityLoss}
	// The gateways have not seen all subscriptions, so they cannot rule out `group_topics`.
	groupTopicsUnknown = kind{"group_topics_unknown", client.SeverityUnknown}
	// A shared topic is removed or loses clusters, and no other one covers its filter there.
	sharingEnds = kind{"sharing_ends", client.SeverityLoss}
	// The restore is blocked, because brokers queue the messages of a shared topic for the installation that made the
	// backup. Add `--resume-shared-topics` if its gateways are gone for good, or `--force` for a rehearsal.
	sharingQueue = kind{"sharing_queue", client.SeverityLoss}
	// A topic that a restore has stopped is shared again, while the installation that made the backup may still share it.
	sharingDoubled = kind{"sharing_doubled", client.SeverityWarning}
	// A restore takes over the sessions of another installation's shared topic. Its gateways must never run again.
	sharingResumed = kind{"sharing_resumed", client.SeverityWarning}
	// Devices leave the clusters of a shared topic. All of them count, because the gateways do not know where they
	// publish.
	sharingLeft = kind{"sharing_left", client.SeverityUnknown}
	// A new shared filter ends in `#` and includes device topics, which cross only to the broker of their device.
	sharingDevices = kind{"sharing_devices", client.SeverityWarning}
	// A shared filter has only wildcards, so every broker carries all traffic that it matches.
	sharingEverything = kind{"sharing_everything", client.SeverityWarning}
	// A shared topic joins brokers that routing rules keep apart by more than the device key.
	tenantsJoined = kind{"tenants_joined", client.SeverityWarning}
	// A rule, the policy or a cluster without nodes will refuse devices.
	devicesRefused = kind{"devices_refused", client.SeverityLoss}
	// Devices stay connected to a broker that the tables forget.
	devicesStranded = kind{"devices_stranded", client.SeverityLoss}
	// The way of devices depends on how they connect or on a registry, or empty gateways cannot tell what changed after
	// a backup.
	destinationUnknown = kind{"destination_unknown", client.SeverityUnknown}
	// A dry run finds that devices go from a cluster with MQTT 5 to one without. It sends the target a CONNECT without
	// credentials.
	protocolLacking = kind{"protocol_lacking", client.SeverityUnknown}
	// A new address or management URL may lead to other brokers than those with the sessions of devices and absent
	// applications, or nodes are newly said to share sessions.
	brokerReplaced = kind{"broker_replaced", client.SeverityUnknown}
	// The change is blocked, because it would remove the node of a strict pin. Pin the devices elsewhere.
	pinLocksOut = kind{"pin_locks_out", client.SeverityLoss}
	// A restore lifts or shortens blocks that were set after the backup. Block those devices again.
	blocksLost = kind{"blocks_lost", client.SeverityWarning}
	// Devices lose their pin.
	pinsLost = kind{"pins_lost", client.SeverityWarning}
	// A pin keeps devices on a node that is draining or is to be stopped.
	pinsHold = kind{"pins_hold", client.SeverityWarning}
	// The change is blocked, because it would forget a broker at which a persistent application is absent or behind. If
	// it is connected and the broker is down, the finding is only `unknown`. Let the application catch up, or remove
	// it. Removing an application gives up what waits for it, and what is on its way to a member of a `$share` group.
	// That does not block. In a stop check, an application is absent, or has not acknowledged all messages of the
	// broker.
	applicationQueue = kind{"application_queue", client.SeverityLoss}
	// An EMQX node that is to be removed or stopped has the session of an application. Other nodes can take it over
	// only while it runs.
	applicationSession = kind{"application_session", client.SeverityLoss}
	// Devices go to a broker that lacks the subscriptions of an absent application.
	applicationAway = kind{"application_away", client.SeverityLoss}
	// The move [waits for an application](docs/tasks/applications.md).
	applicationAwaited = kind{"application_awaited", client.SeverityWarning}
	// An absent application may get a device's messages in another order.
	applicationOrder = kind{"application_order", client.SeverityWarning}
	// Present or new devices go to a cluster that an application's listener does not list, or that it cannot use.
	applicationReach = kind{"application_reach", client.SeverityLoss}
	// A network partition can cause a [failover](docs/tasks/failover.md).
	standbySplit = kind{"standby_split", client.SeverityWarning}
	// The loss of one zone would prevent a failover.
	standbyQuorum = kind{"standby_needs_quorum", client.SeverityWarning}
	// A running gateway did not answer, so nobody knows what depends on it.
	gatewaysSilent = kind{"gateways_silent", client.SeverityUnknown}
)

// The kinds that only a stop check has.
var (
	// In a stop check, devices are still connected to the broker.
	devicesConnected = kind{"devices_connected", client.SeverityLoss}
	// In a stop check, records, rules or settings still send devices to the broker.
	devicesExpected = kind{"devices_expected", client.SeverityWarning}
	// A cluster is not sticky, is full, or has served persistent sessions without a device key, so its devices cannot be counted.
	sessionsUnrecorded = kind{"sessions_unrecorded", client.SeverityUnknown}
	// In a stop check, devices may have retained messages at the broker, also after a copy that failed.
	retainedWaiting = kind{"retained_waiting", client.SeverityUnknown}
)

const maxExamples = 5

// group counts devices, applications or gateways, and keeps the first names.
type group struct {
	count    int
	examples []string
}

// add copies the name, because the key of a holding does not last.
func (g *group) add(name string) {
	if g.count++; len(g.examples) < maxExamples {
		g.examples = append(g.examples, strings.Clone(name))
	}
}

func (g *group) merge(other group) {
	g.count += other.count
	g.examples = append(g.examples, other.examples[:min(len(other.examples), maxExamples-len(g.examples))]...)
}

func groupOf(name string) group { return group{1, []string{name}} }

// wording is a finding without its count. The message is: before, the count with its noun, after.
type wording struct {
	kind
	blocks              bool
	before, noun, after string
	remedy              string
}

// ofDevices words a finding whose message begins with the number of devices.
func ofDevices(k kind, after, remedy string) wording {
	return wording{kind: k, noun: "device", after: after, remedy: remedy}
}

// ofApplications words a finding whose message has the number of applications in the middle.
func ofApplications(k kind, before, after, remedy string) wording {
	return wording{kind: k, before: before, noun: "application", after: after, remedy: remedy}
}

// report gathers findings. Those with the same wording become one.
type report map[wording]*group

// add ignores an empty group.
func (r report) add(w wording, g group) {
	if g.count == 0 {
		return
	}
	if r[w] == nil {
		r[w] = &group{}
	}
	r[w].merge(g)
}

// listFindings returns what blocks first, then losses, unknowns and warnings. It never returns nil.
func (r report) listFindings() []client.Finding {
	list := make([]client.Finding, 0, len(r))
	for w, g := range r {
		noun := w.noun
		if g.count != 1 {
			noun += "s"
		}
		slices.Sort(g.examples)
		if w.noun != "device" { // there are few of them, and operators know their names
			noun += " (" + quoteAll(g) + ")"
		}
		list = append(list, client.Finding{
			Kind: w.code, Severity: w.severity, Blocks: w.blocks, Count: g.count, Unit: w.noun, Examples: g.examples,
			Remedy:  w.remedy,
			Message: strings.TrimSpace(fmt.Sprintf("%s %d %s %s", w.before, g.count, noun, w.after)),
		})
	}
	rank := func(f *client.Finding) int {
		if f.Blocks {
			return -1
		}
		return slices.Index([]string{client.SeverityLoss, client.SeverityUnknown, client.SeverityWarning}, f.Severity)
	}
	slices.SortFunc(list, func(a, b client.Finding) int {
		return cmp.Or(cmp.Compare(rank(&a), rank(&b)), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Message, b.Message),
			cmp.Compare(a.Remedy, b.Remedy))
	})
	return list
}

func quoteAll(g *group) string {
	quoted := make([]string, len(g.examples))
	for i, name := range g.examples {
		quoted[i] = fmt.Sprintf("%.64q", name)
	}
	if g.count > len(quoted) {
		quoted = append(quoted, "...")
	}
	return strings.Join(quoted, ", ")
}

// addSilent reports gateways that did not answer a question.
func (r report) addSilent(topo *fsm.Topology, missing []string, question string) {
	var g group
	for _, id := range missing {
		gateway, _ := topo.Gateway(fsm.GatewayID(id))
		g.add(cmp.Or(gateway.Name, id))
	}
	r.add(wording{
		kind: gatewaysSilent, noun: "gateway", after: "did not say " + question,
		remedy: `try again, or remove a gateway that is gone for good with "turnout gateway remove"`,
	}, g)
}

// describePlace returns "cluster west" or "node west/w1".
func describePlace(topo *fsm.Topology, p fsm.Place) string {
	if c := topo.ClusterByID(p.Cluster); c != nil {
		if _, member := c.Node(p.Node); member {
			return "node " + topo.LegName(fsm.Leg(p))
		}
		return "cluster " + string(c.Name)
	}
	return "a removed cluster"
}
