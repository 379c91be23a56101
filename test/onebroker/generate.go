package onebroker

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// Group names steps that Turnout does not yet handle like one broker. Histories have them only on request.
type Group string

// SharedTopics is a group. docs/development/one-broker.md lists its steps.
const SharedTopics Group = "shared-topics"

// Groups are all groups.
var Groups = []Group{SharedTopics}

// Profile says which histories the seeds stand for.
type Profile struct {
	Rounds int
	Groups []Group
	Roles  []Role // every history gets these, if it has a place for them; nil: each seed draws its own
	EMQX   bool   // each cluster has one node, which loses its state when it stops
}

const deviceCount = 8

// Generate returns the history of a seed. Each seed leaves out some features, so that one fault does not hide all others.
func Generate(seed uint64, p Profile) History {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), profile: p, asleep: map[string]bool{}, uses: map[Action]bool{}}
	g.risky = isRisky(seed)
	g.chooseFeatures()
	g.addApplications()
	g.addDevices()
	for range p.Rounds {
		g.Rounds = append(g.Rounds, g.planRound())
	}
	addRoles(&g.History, seed, p)
	return g.History
}

type generator struct {
	*rand.Rand
	History
	risks
	profile Profile
	uses    map[Action]bool
	changes []Action // what the operator may do
	faults  []Action
	devices []Client

	asleep      map[string]bool
	home        int  // index of the cluster that has most devices, unless Turnout refused a step
	revertible  bool // a move took them there
	added       bool // the spare node
	restorable  bool
	mayExpire   bool
	mayShare    bool
	hasGroup    bool
	restlessOne int // a client changes its connection in one of so many rounds
}

// chance is true once in n times.
func (g *generator) chance(n int) bool { return g.IntN(n) == 0 }

func (g *generator) wants(group Group) bool { return slices.Contains(g.profile.Groups, group) }

func pick[T any](r *rand.Rand, options ...T) T { return options[r.IntN(len(options))] }

// pickSome keeps each action once in n times.
func (g *generator) pickSome(n int, actions ...Action) []Action {
	return slices.DeleteFunc(slices.Clone(actions), func(Action) bool { return !g.chance(n) })
}

func (g *generator) chooseFeatures() {
	g.Heeds, g.AccessRules, g.Broadcast, g.hasGroup = g.chance(2), g.chance(2), g.chance(4), g.chance(3)
	g.LateCarrying = g.chance(5)
	g.Stated = g.LateCarrying && (g.Heeds || g.chance(3))
	g.BlindChannel = !g.Heeds && !g.LateCarrying && g.chance(6)
	g.restlessOne = pick(g.Rand, 2, 3, 6)
	for _, do := range g.pickSome(2, Nap, GiveUp, Die, Ask, PublishQoS0, PublishExpiring, Impersonate) {
		g.uses[do] = true
	}
	g.uses[Retain] = g.BlindChannel || !g.chance(3)

	g.changes = append(g.pickSome(2, Assign, Rule, Apply, Upgrade, Backup), Move, Move, Revert)
	if !g.profile.EMQX {
		g.changes = append(g.changes, g.pickSome(2, Drain, AddNode)...)
	}
	if !g.chance(4) {
		g.faults = g.pickSome(3, slices.Concat(gatewayFaults, brokerFaults)...)
	}
	// No dry run tells what stays behind when devices leave a broker that is down.
	if g.BlindChannel || g.LateCarrying && !g.Stated {
		g.faults = append(g.pickSome(3, gatewayFaults...), FreezeBroker)
	}
	if g.risky {
		g.chooseRisks()
	}
	g.faults = slices.DeleteFunc(g.faults, func(do Action) bool {
		return do == EmptyBroker && g.Heeds || g.profile.EMQX && (do == RestartBroker || do == StopBroker)
	})
	if slices.Contains(g.faults, StopBroker) && !g.wants(SharedTopics) { // a message to all brokers skips one that is marked down
		g.Broadcast, g.hasGroup = false, false
	}
	// Mosquitto 2.0.11 saves neither the end of a session nor shared subscriptions. A frozen gateway delays that end.
	g.mayShare = !slices.ContainsFunc(g.faults, func(do Action) bool { return do != FreezeBroker && slices.Contains(brokerFaults, do) })
	g.mayExpire = !g.Heeds && !slices.ContainsFunc(g.faults, func(do Action) bool { return do != KillGateway })
}

func (g *generator) addApplications() {
	newApplication := func(id string, filters ...string) Client {
		return Client{
			ID: id, Application: true, Version: pick(g.Rand, byte(4), 5), Subscribes: pick(g.Rand, WithoutSession, Always),
			Filters: filters, AcksLate: g.chance(3),
		}
	}
	first := newApplication(billing, deviceTopic("+", "up"), deviceTopic("+", "will"), deviceTopic("+", "state"))
	if g.chance(3) && first.Version == 5 { // with MQTT 3.1.1, that is the role Overlap
		first.Filters = append(first.Filters, deviceTopic("+", "up/#"))
	}
	first.Narrow = g.narrow
	g.Clients = []Client{{ID: sender, Application: true, Version: 5}, first}
	if shared := "$share/" + pool + "/" + deviceTopic("+", "up"); g.plans(Dismiss) || g.mayShare && g.chance(2) {
		g.Clients = append(g.Clients, newApplication("worker-1", shared), newApplication(lastWorker, shared))
	}
}

func (g *generator) addDevices() {
	for i := range deviceCount {
		c := Client{ID: fmt.Sprint("meter-", i), Version: pick(g.Rand, byte(4), 5), AcksLate: g.chance(6), Impatient: g.chance(2)}
		c.Subscribes = pick(g.Rand, WithoutSession, WithoutSession, Always)
		c.Filters = []string{deviceTopic(c.ID, "commands"), deviceTopic(c.ID, "config")}
		// A client without a lasting session misses messages whenever it reconnects, which a heeding operator's run forbids.
		switch {
		case g.mayExpire && !g.Stated && g.chance(4):
			c.Session, c.Version, c.Subscribes, c.Impatient = Expiring, 5, pick(g.Rand, WithoutSession, UntilExpiry), false
		case !g.Heeds && g.chance(4):
			c.Session = Clean
		}
		if g.hasGroup && (g.Stated || !g.chance(3)) {
			c.Filters = append(c.Filters, groupTopic)
		}
		if g.wants(SharedTopics) {
			c.Filters = append(c.Filters, deviceTopic(c.ID, "inbox"))
		}
		// The operator states one list of filters for all devices.
		if !g.Stated && g.chance(5) && (c.Version == 5 || !g.profile.EMQX) { // EMQX sends a copy per filter in any version
			c.Filters = append(c.Filters, deviceTopic(c.ID, "commands/#"))
		}
		if !g.Stated && g.uses[Retain] && g.chance(4) && (c.Session == Lasting || g.wants(SharedTopics)) {
			c.Filters = append(c.Filters, serialTopic(c.ID))
		}
		g.devices = append(g.devices, c)
	}
	g.Clients = append(g.Clients, g.devices...)
}

func (g *generator) planRound() []Step {
	steps := g.planFault()
	wasAway := g.isAnApplicationAway()
	due := g.takePlotStep()
	if due == Retire && len(steps) > 0 && slices.Contains(brokerFaults, steps[0].Do) { // the fault would start it again
		steps = nil
	}
	presence := g.planPresence(due)
	for _, c := range g.Clients[1:] {
		if awake, matters := presence[c.ID]; matters {
			steps = append(steps, g.planState(c, awake)...)
		} else {
			duringFault := len(steps) > 0 && !slices.Contains(connectionSteps, steps[0].Do)
			steps = append(steps, g.planConnection(c, duringFault)...)
		}
	}
	switch {
	case due != "":
		steps = append(steps, g.planChange(due, false))
	case len(steps) > 0 && steps[0].Do == StopBroker && steps[0].Who[0] == clusters[g.home][0] && g.revertible:
		steps = append(steps, g.planChange(Revert, false)) // what operators do when the new broker fails
	default:
		steps = append(steps, g.planChange(pick(g.Rand, g.changes...), wasAway || g.isAnApplicationAway()))
	}
	for i := range steps {
		if steps[i].Do != Die && g.chance(2) {
			steps[i].After = 100 * g.IntN(8)
		}
	}
	for _, c := range g.devices {
		steps = append(steps, g.planMessages(c)...)
	}
	if g.hasGroup {
		steps = append(steps, Step{Do: Publish, Who: sender, What: groupTopic})
	}
	return steps
}

func (g *generator) isAnApplicationAway() bool {
	return slices.ContainsFunc(g.Clients, func(c Client) bool { return c.Application && g.asleep[c.ID] })
}

func (g *generator) planFault() []Step {
	if len(g.faults) == 0 || g.chance(2) {
		return nil
	}
	do := pick(g.Rand, g.faults...)
	if slices.Contains(gatewayFaults, do) {
		return []Step{{Do: do, Who: pick(g.Rand, gatewayNames...)}}
	}
	return []Step{{Do: do, Who: pick(g.Rand, listNodes(g.profile.EMQX)...)}}
}

func listNodes(emqx bool) []string {
	if emqx {
		return []string{"w1", "e1"}
	}
	return []string{"w1", "w2", "e1"}
}

func (g *generator) planChange(do Action, applicationAway bool) Step {
	step := Step{Do: do}
	switch {
	case step.Do == AddNode && g.added:
		step.Do = Rebalance
	case step.Do == AddNode && applicationAway && !g.risky, step.Do == Revert && !g.revertible:
		step.Do = Move
	case step.Do == Backup && g.restorable:
		step.Do = Restore
	}
	switch step.Do {
	case Move, Revert:
		g.home, g.revertible = 1-g.home, step.Do == Move
		if step.Do == Move {
			step.What = clusters[g.home]
		}
	case Assign, Rule, Apply:
		step.Who, step.What = pick(g.Rand, g.devices...).ID, clusters[1-g.home]
	case Drain:
		if step.Who = pick(g.Rand, "w1", "w2"); g.removed != "" { // the last node has nowhere to send its devices
			step = Step{Do: Reapply}
		}
	case Remove, Prune, Retire:
		step.Who = pick(g.Rand, "w1", "w2")
		g.removed = step.Who
	case Evacuate:
		step.What, g.evacuated = clusters[g.home], true
	case Confine:
		step.What = clusters[pick(g.Rand, g.home, g.home, 1-g.home)]
	case Dismiss:
		step.Who = lastWorker
	case AddNode:
		g.added, g.restorable = true, g.restorable && g.risky
	case Backup:
		g.restorable = true
	case Upgrade:
		step.Who = pick(g.Rand, gatewayNames...)
	}
	step.Late = g.isLate(step.Do)
	return step
}

func (g *generator) planConnection(c Client, duringFault bool) []Step {
	if !g.chance(g.restlessOne) && !(g.asleep[c.ID] && g.chance(3)) {
		return nil
	}
	options := []Action{Sleep, Sleep}
	switch {
	case !g.asleep[c.ID] && !c.Application && c.Session != Expiring:
		options = append(options, Die)
	case g.asleep[c.ID] && (c.Application || c.Session != Lasting):
		options = []Action{Wake}
	case g.asleep[c.ID]:
		options = []Action{Wake, GiveUp}
		if !c.AcksLate {
			options = append(options, Nap, Nap)
		}
		if !duringFault {
			options = append(options, Ask, Impersonate)
		}
	}
	do := pick(g.Rand, slices.DeleteFunc(options, func(do Action) bool { return do != Sleep && do != Wake && !g.uses[do] })...)
	g.asleep[c.ID] = do != Wake && do != Ask
	return []Step{{Do: do, Who: c.ID}}
}

func (g *generator) planMessages(c Client) (steps []Step) {
	awake := !g.asleep[c.ID]
	add := func(n int, do Action, who, topic string) {
		if (do == Publish || g.uses[do]) && (who == sender || awake) && g.chance(n) {
			if do == Retain && g.chance(4) {
				do = Delete
			}
			steps = append(steps, Step{Do: do, Who: who, What: topic})
		}
	}
	commands, up := deviceTopic(c.ID, "commands"), deviceTopic(c.ID, "up")
	add(1+g.IntN(2), Publish, sender, commands)
	add(2, Publish, c.ID, up)
	add(3, PublishQoS0, sender, commands)
	add(4, PublishQoS0, c.ID, up)
	add(3, Retain, sender, deviceTopic(c.ID, "config"))
	add(3, Retain, c.ID, deviceTopic(c.ID, "state"))
	if !awake {
		add(8, PublishExpiring, sender, commands)
	}
	// Gateways copy the value of a topic without a device key, but never replace one.
	if slices.Contains(c.Filters, serialTopic(c.ID)) && (len(g.Rounds) == 0 || g.wants(SharedTopics)) {
		add(1, Retain, c.ID, serialTopic(c.ID))
	}
	if g.wants(SharedTopics) {
		add(3, Publish, c.ID, deviceTopic(pick(g.Rand, g.devices...).ID, "inbox"))
	}
	return steps
}
