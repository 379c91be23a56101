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
	sessionsLeft         = kind{"sessions_left", client.SeverityLoss}
	sessionsAbandoned    = kind{"sessions_abandoned", client.SeverityLoss}
	sessionsWaiting      = kind{"sessions_waiting", client.SeverityLoss}
	sessionsUnplaced     = kind{"sessions_unplaced", client.SeverityUnknown}
	sessionsUntracked    = kind{"sessions_untracked", client.SeverityWarning}
	subscriptionsUnknown = kind{"subscriptions_unknown", client.SeverityUnknown}
	retainedLeft         = kind{"retained_left", client.SeverityLoss}
	retainedEarly        = kind{"retained_early", client.SeverityWarning}
	channelFails         = kind{"channel_fails", client.SeverityLoss}
	channelUntested      = kind{"channel_untested", client.SeverityUnknown}
	groupTopics          = kind{"group_topics", client.SeverityLoss}
	groupTopicsUnknown   = kind{"group_topics_unknown", client.SeverityUnknown}
	sharingEnds          = kind{"sharing_ends", client.SeverityLoss}
	sharingLeft          = kind{"sharing_left", client.SeverityUnknown}
	sharingDevices       = kind{"sharing_devices", client.SeverityWarning}
	sharingEverything    = kind{"sharing_everything", client.SeverityWarning}
	tenantsJoined        = kind{"tenants_joined", client.SeverityWarning}
	devicesRefused       = kind{"devices_refused", client.SeverityLoss}
	devicesStranded      = kind{"devices_stranded", client.SeverityLoss}
	destinationUnknown   = kind{"destination_unknown", client.SeverityUnknown}
	protocolLacking      = kind{"protocol_lacking", client.SeverityUnknown}
	brokerReplaced       = kind{"broker_replaced", client.SeverityUnknown}
	pinLocksOut          = kind{"pin_locks_out", client.SeverityLoss}
	pinsLost             = kind{"pins_lost", client.SeverityWarning}
	pinsHold             = kind{"pins_hold", client.SeverityWarning}
	applicationQueue     = kind{"application_queue", client.SeverityLoss}
	applicationSession   = kind{"application_session", client.SeverityLoss}
	applicationAway      = kind{"application_away", client.SeverityLoss}
	applicationAwaited   = kind{"application_awaited", client.SeverityWarning}
	applicationOrder     = kind{"application_order", client.SeverityWarning}
	applicationReach     = kind{"application_reach", client.SeverityLoss}
	standbySplit         = kind{"standby_split", client.SeverityWarning}
	standbyQuorum        = kind{"standby_needs_quorum", client.SeverityWarning}
	gatewaysSilent       = kind{"gateways_silent", client.SeverityUnknown}
)

// The kinds that only a stop check has.
var (
	devicesConnected   = kind{"devices_connected", client.SeverityLoss}
	devicesExpected    = kind{"devices_expected", client.SeverityWarning}
	sessionsUnrecorded = kind{"sessions_unrecorded", client.SeverityUnknown}
	retainedWaiting    = kind{"retained_waiting", client.SeverityUnknown}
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
		return cmp.Or(cmp.Compare(rank(&a), rank(&b)), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Message, b.Message))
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
