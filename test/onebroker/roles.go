package onebroker

import (
	"hash/fnv"
	"math/rand/v2"
	"slices"
)

// Role is a kind of backend that some histories have.
type Role string

// The roles. docs/development/one-broker.md describes them.
const (
	Collector Role = "collector"
	Forgetter Role = "forgetter"
	Responder Role = "responder"
	Overlap   Role = "overlap"
	Scheduler Role = "scheduler"
	Service   Role = "service"
	Bridge    Role = "bridge"
	Hub       Role = "hub"
	Cleaner   Role = "cleaner"
	Panel     Role = "panel"
)

// Roles are the roles that seeds draw.
var Roles = []Role{Collector, Forgetter, Responder, Overlap, Scheduler, Service, Bridge, Hub, Cleaner}

// AllRoles also has the roles that a history gets only on request.
var AllRoles = append(slices.Clone(Roles), Panel)

// roleRarity says that one in so many seeds draws a role.
const roleRarity = 4

// casting adds one role to a finished history. Each role has a random stream of its own, so it changes neither the
// other roles nor the steps of the operator and the faults.
type casting struct {
	*rand.Rand
	*History
	profile Profile
}

func addRoles(h *History, seed uint64, p Profile) {
	for _, role := range AllRoles {
		stream := fnv.New64()
		stream.Write([]byte(role))
		c := casting{rand.New(rand.NewPCG(seed, stream.Sum64())), h, p}
		drawn := c.IntN(roleRarity) == 0 && p.Roles == nil && slices.Contains(Roles, role)
		if (drawn || slices.Contains(p.Roles, role)) && c.add(role) {
			h.Roles = append(h.Roles, role)
		}
	}
}

// add reports whether the history has a place for a role.
func (c casting) add(role Role) bool {
	switch role {
	case Collector: // EMQX has a window of 32
		return !c.profile.EMQX && c.addConsumer(role, InBatches, readingsLeaf)
	case Forgetter: // the message waits at its broker for ever, so no removal would be harmless
		removes := c.has(Remove, Prune, Retire, Evacuate) || c.has(Restore) && c.has(AddNode)
		return !removes && c.addConsumer(role, AllButOne, eventsLeaf)
	case Responder:
		return c.addConsumer(role, AfterReply, imagesLeaf)
	case Overlap:
		return c.addOverlap()
	case Scheduler:
		return c.addScheduler()
	case Service:
		return c.addService()
	case Bridge:
		return c.addBridge()
	case Hub:
		return c.addHub()
	case Panel:
		return c.addPanel()
	}
	return c.addCleaner()
}

func (c casting) newApplication(id string, filters ...string) Client {
	return Client{
		ID: id, Application: true, Version: pick(c.Rand, byte(4), 5), Subscribes: pick(c.Rand, WithoutSession, Always),
		Filters: filters,
	}
}

// pickDevices returns up to n devices that have one of some lifetimes.
func (c casting) pickDevices(n int, lifetimes ...Lifetime) (ids []string) {
	for _, i := range c.Perm(len(c.Clients)) {
		if d := c.Clients[i]; !d.Application && slices.Contains(lifetimes, d.Session) && len(ids) < n {
			ids = append(ids, d.ID)
		}
	}
	return ids
}

// isAwake reports whether a client is connected while a round publishes.
func (c casting) isAwake(id string, round int) bool {
	awake := true
	for _, s := range selectSteps(slices.Concat(c.Rounds[:round+1]...), connectionSteps...) {
		if s.Who == id {
			awake = s.Do == Wake || s.Do == Ask
		}
	}
	return awake
}

func (c casting) addToEachRound(steps ...Step) {
	for i := range c.Rounds {
		c.Rounds[i] = append(c.Rounds[i], steps...)
	}
}

// addConsumer adds an application that hears the devices, and one flood that is only for it. It is away when billing is,
// because the operator's steps were planned around those absences.
func (c casting) addConsumer(role Role, acks Acks, leaf string) bool {
	app := c.newApplication(string(role), deviceTopic("+", "up"), deviceTopic("+", leaf))
	if app.Acks = acks; acks == AfterReply { // MQTT 3.1.1 has no way to refuse a reply
		app.Version = 5
	}
	device, rounds := c.pickDevices(1, Lasting, Clean, Expiring)[0], c.Perm(len(c.Rounds))
	i := slices.IndexFunc(rounds, func(round int) bool {
		// Large messages would block the device's writes to a frozen gateway.
		mayBlock := leaf == imagesLeaf && len(selectSteps(c.Rounds[round], slices.Concat(gatewayFaults, brokerFaults)...)) > 0
		return !mayBlock && c.isAwake(device, round) && c.isAwake(billing, round)
	})
	if i < 0 {
		return false
	}
	c.Rounds[rounds[i]] = append(c.Rounds[rounds[i]], Step{Do: Flood, Who: device, What: deviceTopic(device, leaf)})
	for i, round := range c.Rounds {
		for _, s := range selectSteps(round, Wake, Sleep) {
			if s.Who == billing {
				c.Rounds[i] = append(c.Rounds[i], Step{Do: s.Do, Who: app.ID, After: s.After})
			}
		}
	}
	c.Clients = append(c.Clients, app)
	return true
}

func (c casting) addOverlap() bool {
	app := &c.Clients[slices.IndexFunc(c.Clients, func(c Client) bool { return c.ID == billing })]
	if app.Version != 4 {
		return false
	}
	app.Filters = append(app.Filters, deviceTopic("+", "up/#"))
	return true
}

// addScheduler adds a publisher that hears its own commands to the unseen device, because nobody else would.
func (c casting) addScheduler() bool {
	app := c.newApplication(string(Scheduler), unseenTopic)
	app.Version, app.Resends = 4, true
	c.Clients = append(c.Clients, app)
	c.addToEachRound(Step{Do: Publish, Who: app.ID, What: unseenTopic})
	for _, device := range c.pickDevices(2, Lasting) {
		c.addToEachRound(Step{Do: Publish, Who: app.ID, What: deviceTopic(device, "commands")})
	}
	return true
}

func (c casting) addService() bool {
	service := c.newApplication(string(Service), requestTopic)
	service.Version, service.Acks = 5, AfterReply
	c.Clients = append(c.Clients, service, c.newApplication(shop, answerTopic))
	c.addToEachRound(Step{Do: Publish, Who: shop, What: requestTopic})
	return true
}

func (c casting) addBridge() bool {
	devices := c.pickDevices(1, Lasting)
	if len(devices) == 0 {
		return false
	}
	commands, state := deviceTopic(devices[0], "commands"), deviceTopic(devices[0], "state")
	app := c.newApplication(string(Bridge), commands, deviceTopic("+", "state"))
	app.Version, app.Bridge = 4, true
	c.Clients = append(c.Clients, app)
	c.addToEachRound(Step{Do: Publish, Who: app.ID, What: commands})
	if first := c.Rounds[0]; !isWritten(first, state) {
		c.Rounds[0] = append(first, Step{Do: Retain, Who: devices[0], What: state})
	}
	return true
}

// addHub lets two devices announce their status. They die where they would have gone to sleep.
func (c casting) addHub() bool {
	devices := c.pickDevices(2, Lasting, Clean)
	for i := range c.Clients {
		c.Clients[i].Announces = slices.Contains(devices, c.Clients[i].ID)
	}
	c.replaceSleepWithDeath(devices)
	return len(devices) > 0
}

func (c casting) replaceSleepWithDeath(devices []string) {
	for _, round := range c.Rounds {
		for i, s := range round {
			if s.Do == Sleep && slices.Contains(devices, s.Who) {
				round[i] = Step{Do: Die, Who: s.Who}
			}
		}
	}
}

// addCleaner deletes values that devices have retained, in rounds in which nobody else writes them.
func (c casting) addCleaner() bool {
	app, added := c.newApplication(string(Cleaner), deviceTopic("+", "state")), false
	for i, round := range c.Rounds {
		values := slices.DeleteFunc(selectSteps(slices.Concat(c.Rounds[:i]...), Retain), func(s Step) bool {
			return s.What != deviceTopic(s.Who, "state") || isWritten(round, s.What)
		})
		if len(values) > 0 {
			c.Rounds[i], added = append(round, Step{Do: Delete, Who: app.ID, What: pick(c.Rand, values...).What}), true
		}
	}
	if added {
		c.Clients = append(c.Clients, app)
	}
	return added
}

func isWritten(round []Step, topic string) bool {
	return slices.ContainsFunc(selectSteps(round, Retain, Delete), func(s Step) bool { return s.What == topic })
}
