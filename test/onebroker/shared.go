package onebroker

import (
	"context"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// This file has the role Panel: its traffic on shared topics, and what may differ there (docs/tasks/shared-topics.md).

// The topics of the role. Every device may publish on all of them.
const (
	roomFilter = "rooms/#"
	roomTopic  = "rooms/all"
	sceneTopic = "rooms/scene"  // retained
	willPrefix = "rooms/wills/" // the device's ID follows
	inboxLeaf  = "inbox"
	noteLeaf   = "note" // retained
)

// carryRounds is how many rounds a carry may outlast the one in which its device returned. It takes seconds, and so do they.
const carryRounds = 2

var sharedFilters = []string{roomFilter, deviceTopic("+", inboxLeaf), deviceTopic("+", noteLeaf)}

// findShare returns the shared filter that matches a topic, or "".
func (h *History) findShare(topic string) string {
	switch {
	case !h.Shares:
	case strings.HasPrefix(topic, "rooms/"):
		return roomFilter
	case hasLeaf(topic, inboxLeaf):
		return deviceTopic("+", inboxLeaf)
	case hasLeaf(topic, noteLeaf):
		return deviceTopic("+", noteLeaf)
	}
	return ""
}

func (c *Client) findWillTopic() string {
	if c.SharesWill {
		return willPrefix + c.ID
	}
	return deviceTopic(c.ID, "will")
}

// addPanel lets devices and applications talk to each other on shared topics. Two devices have their wills there, and die
// where they would have gone to sleep.
func (c casting) addPanel() bool {
	c.Shares = true
	mortal := slices.DeleteFunc(c.pickDevices(deviceCount, Lasting, Clean), func(id string) bool { return c.findClient(id).Announces })
	mortal = mortal[:min(2, len(mortal))]
	for i := range c.Clients {
		c.Clients[i].SharesWill = slices.Contains(mortal, c.Clients[i].ID)
		c.Clients[i].subscribeToShared()
	}
	c.replaceSleepWithDeath(mortal)
	c.Clients = append(c.Clients, c.newApplication(string(Panel), sharedFilters...))
	devices := c.pickDevices(deviceCount, Lasting, Clean, Expiring)
	for i := range c.Rounds {
		c.Rounds[i] = append(c.Rounds[i], c.planSharedMessages(i, devices)...)
	}
	return true
}

func (c *Client) subscribeToShared() {
	var filters []string
	switch {
	case c.isInPool():
		filters = []string{"$share/" + pool + "/" + roomTopic}
	case !c.Application:
		filters = []string{roomTopic, sceneTopic, deviceTopic(c.ID, inboxLeaf), deviceTopic(c.ID, noteLeaf)}
		if c.Session == Lasting { // the others come and go just when a will is published
			filters = append(filters, willPrefix+"+")
		}
	}
	for _, filter := range filters {
		if !slices.Contains(c.Filters, filter) {
			c.Filters = append(c.Filters, filter)
		}
	}
}

// planSharedMessages writes each retained topic at most once, so that the plain broker has one right answer.
func (c casting) planSharedMessages(round int, devices []string) (steps []Step) {
	awake := slices.DeleteFunc(slices.Clone(devices), func(id string) bool { return !c.isAwake(id, round) })
	add := func(do Action, topic string) {
		step := Step{Do: do, Who: pick(c.Rand, sender, string(Panel)), What: topic, After: 100 * c.IntN(8)}
		if len(awake) > 0 && c.IntN(4) > 0 {
			step.Who = pick(c.Rand, awake...)
		}
		isSameStream := func(s Step) bool { return s.Do == do && s.Who == step.Who && s.What == topic }
		if !slices.ContainsFunc(slices.Concat(c.Rounds[round], steps), isSameStream) {
			steps = append(steps, step)
		}
	}
	for _, do := range []Action{Publish, Publish, Publish, PublishQoS0} {
		add(do, roomTopic)
		add(do, deviceTopic(pick(c.Rand, devices...), inboxLeaf))
	}
	for _, topic := range []string{sceneTopic, deviceTopic(devices[0], noteLeaf), deviceTopic(devices[1], noteLeaf)} {
		if c.IntN(3) > 0 {
			add(pick(c.Rand, Retain, Retain, Delete), topic)
		}
	}
	return steps
}

// listSharedProbes lets each device publish to the next one, and one device and one application to the group.
func (h *History) listSharedProbes() (steps []Step) {
	devices := slices.DeleteFunc(slices.Clone(h.Clients), func(c Client) bool { return c.Application })
	if !h.Shares || len(devices) == 0 {
		return nil
	}
	for i, c := range devices {
		steps = append(steps, Step{Do: Publish, Who: c.ID, What: deviceTopic(devices[(i+1)%len(devices)].ID, inboxLeaf)})
	}
	return append(steps, Step{Do: Publish, Who: devices[0].ID, What: roomTopic}, Step{Do: Publish, Who: sender, What: roomTopic})
}

// shareTopics returns when the gateways have subscribed at every member.
func (f *fleet) shareTopics(ctx context.Context) error {
	if !f.history.Shares {
		return nil
	}
	options := " --wait all"
	if f.history.BlindChannel || f.Launcher != "" { // the channel has no login that could do it
		options += " --credential file:" + f.Dir + "/application"
	}
	for _, filter := range sharedFilters {
		if err := f.insist(ctx, "topic share "+filter+options); err != nil {
			return err
		}
	}
	return harness.Eventually(ctx, "the members of the shared topics", func() (bool, string) {
		for _, node := range listNodes(f.Launcher != "") {
			ids := slices.DeleteFunc(f.brokers[node].listClients(ctx), func(id string) bool {
				return !strings.HasPrefix(id, "turnout-share-") || strings.HasSuffix(id, "l") // those only list retained values
			})
			if slices.Sort(ids); len(slices.Compact(ids)) < len(sharedFilters) {
				return false, node
			}
		}
		return true, ""
	})
}

// mustComeOnce reports whether nothing can explain a repeat of a message on a shared topic: there has been no fault since,
// the subscribers have kept their connections, and no carry can have copied it.
func (h *History) mustComeOnce(r *Record, s *Sent, subscribers []string, round int) bool {
	if h.findShare(s.Topic) == "" || !r.wasCalm(s.Round, round, s.From) {
		return false
	}
	return !slices.ContainsFunc(h.Clients, func(c Client) bool {
		all := r.Connections[c.ID]
		if len(all) == 0 {
			return false
		}
		last, listens := all[len(all)-1], slices.Contains(subscribers, c.ID)
		cameBack := len(all) > 1 && (last.Ready.IsZero() || last.Round >= s.Round-carryRounds)
		takesValueAlong := s.Do == Retain && !c.Application && slices.Contains(c.Filters, s.Topic)
		return listens && last.Ending != "" || cameBack && (listens || takesValueAlong)
	})
}

// isReplayedByCarry reports whether the i-th message of a device is an old value on a shared topic, which came while both of
// its brokers sent it the same messages. The value with the number newest must then come again.
func (h *History) isReplayedByCarry(r *Record, c Client, i, newest int) bool {
	m, all := r.Received[c.ID][i], r.Connections[c.ID]
	hasReturned := len(all) > 1 && slices.ContainsFunc(all[1:], func(k *Connection) bool {
		return k.Round <= m.Round && k.Round >= m.Round-carryRounds
	})
	return !c.Application && hasReturned && h.findShare(m.Topic) != "" &&
		slices.ContainsFunc(r.Received[c.ID][i+1:], func(later Received) bool {
			s := r.Sent[later.Payload]
			return s != nil && later.Topic == m.Topic && s.Number == newest && newest > r.Sent[m.Payload].Number
		})
}

// hasSenderReconnected covers a message on a shared topic that was overtaken by one from a later connection of its device.
func (e evidence) hasSenderReconnected() bool {
	if e.Kind != Reordered || e.history.findShare(e.Topic) == "" || e.history.findClient(e.sent.From).Application {
		return false
	}
	for _, s := range e.record.Sent {
		if s.Stream == e.sent.Stream && s.Number == e.overtaker {
			return e.findConnection(e.sent.From, func(c *Connection) bool { return c.Began.After(e.sent.At) && c.Began.Before(s.At) }) != nil
		}
	}
	return false
}

// mayChangeGateway reports whether a shared topic may have gone to another gateway in the round of a message, because one was
// upgraded, or has just returned from a fault.
func (e evidence) mayChangeGateway() bool {
	round := e.sent.Round
	upgrades := round < len(e.history.Rounds) && len(selectSteps(e.history.Rounds[round], Upgrade)) > 0
	returns := e.hasOutage(func(o *Outage) bool { return o.Round == round-1 && slices.Contains(gatewayFaults, o.Do) })
	return e.history.findShare(e.Topic) != "" && (upgrades || returns)
}

// hasShareLossAlarm covers the messages of a round in which a member stayed down or lost the gateway's session.
func (e evidence) hasShareLossAlarm() bool {
	filter := e.history.findShare(e.Topic)
	if filter == "" || e.sent == nil || e.Kind != Lost && (e.Kind != WrongRetained || len(e.Found) > 0) {
		return false
	}
	return e.hasOutage(func(o *Outage) bool {
		namesIt := func(alarm string) bool {
			return strings.HasPrefix(alarm, "shared_topic_loss") && strings.Contains(alarm, filter)
		}
		return (o.Do == StopBroker || o.Do == EmptyBroker) && o.Round == e.sent.Round && slices.ContainsFunc(e.record.Alarms, namesIt)
	})
}
