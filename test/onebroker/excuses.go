package onebroker

import (
	"slices"
	"strings"
	"time"
)

// orderedOutage is how long an old broker may be down before a carry lets newer messages go first.
const orderedOutage = 9 * time.Second

// excuses are the only reasons for which Turnout may differ from one broker. In each of them, somebody was told.
// docs/reference/guarantees.md has the same table.
var excuses = []struct {
	told, covers string
	applies      func(evidence) bool
}{
	{
		"the publisher gets no acknowledgement",
		"that message, and the retained value that it would replace. With QoS 0, only during a fault or a reconnect, or while a shared topic changes gateways",
		evidence.isUnacknowledged,
	},
	{
		"the publisher's acknowledgement comes after the message has expired",
		"that message, during a fault",
		evidence.expiredBeforeAcknowledgement,
	},
	{
		"the client sees its connection break",
		"its will, if it gave up or there was a fault. Without a lasting session, also the messages until it is back",
		evidence.sawBreak,
	},
	{
		"the operator sees a gateway or broker stop",
		"the will of a device whose DISCONNECT was on its way there",
		evidence.racedWithStop,
	},
	{
		"the operator sees a broker stay down for over 10 s",
		"the order of the messages that wait there",
		evidence.waitedForLongOutage,
	},
	{
		"the operator sees a broker restart empty",
		"the sessions, messages and retained values that were there, and later messages until their client subscribes again",
		evidence.wasHeldByEmptiedBroker,
	},
	{
		"a finding counts devices whose session, subscriptions or connection stay behind",
		"for those devices: Session Present 0 once, and their messages and retained values until they subscribe again",
		evidence.wasLeftAtBroker,
	},
	{
		"a finding says that the channel fails",
		"what devices find retained after they changed brokers. Applications find older values too, but never miss the current one",
		evidence.wasLeftBehind,
	},
	{
		"a finding counts devices that miss group topics",
		"later messages to a group, for those devices",
		evidence.missedGroupMessage,
	},
	{
		"a finding names an application",
		"the messages that wait for it at that broker, that come there until it returns, or that come from devices out of its reach",
		evidence.wasMissedByApplication,
	},
	{
		"the alarm `application_order` names the application",
		"the order in which it gets the messages of a device that changed brokers",
		evidence.hasOrderAlarm,
	},
	{
		"a device that publishes on a shared topic connects again",
		"the order between its messages before and after that, because it may have changed brokers",
		evidence.hasSenderReconnected,
	},
	{
		"the alarm `shared_topic_loss` names the shared topic",
		"its messages of a round in which a broker stayed down for over 10 s or restarted empty",
		evidence.hasShareLossAlarm,
	},
}

// evidence is a difference with all that is known about it.
type evidence struct {
	*Difference
	history *History
	record  *Record
	client  Client
	sent    *Sent  // nil unless it is about one message
	claims  claims // nil: only the devices that a finding names count
}

// assignExcuses finds the excuses of all differences. A finding has only as many places for devices without a name as it
// counts, so a difference takes one only if nothing else excuses it. Those that find none get the first choice once.
func assignExcuses(h *History, turnout *Record, all []Difference) {
	var open []*Difference
	for i := range all {
		if all[i].Excuse = findExcuse(h, turnout, &all[i], nil); all[i].Excuse == "" {
			open = append(open, &all[i])
		}
	}
	for range 2 {
		var excused, unexcused []*Difference
		claimed := claims{}
		for _, d := range open {
			if d.Excuse = findExcuse(h, turnout, d, claimed); d.Excuse == "" {
				unexcused = append(unexcused, d)
			} else {
				excused = append(excused, d)
			}
		}
		if len(unexcused) == 0 {
			return
		}
		open = append(unexcused, excused...)
	}
}

func findExcuse(h *History, turnout *Record, d *Difference, claimed claims) string {
	e := evidence{d, h, turnout, h.findClient(d.Client), turnout.Sent[d.Payload], claimed}
	if h.Heeds && d.Kind == Lost && e.sent.Acknowledged && !e.hasShareLossAlarm() {
		return ""
	}
	for _, excuse := range excuses {
		if excuse.applies(e) {
			return excuse.told
		}
	}
	return ""
}

// ListUnexcused returns the differences that fail a run.
func ListUnexcused(all []Difference) []Difference {
	return slices.DeleteFunc(slices.Clone(all), func(d Difference) bool { return d.Excuse != "" })
}

func (e evidence) hasOutage(meets func(*Outage) bool) bool {
	return slices.ContainsFunc(e.record.Outages, meets)
}

// mayHaveWill reports whether a client gave a connection up, or lost it after a fault.
func (e evidence) mayHaveWill(c *Connection) bool {
	return c.Ending == GaveUp || c.Ending == Broken && e.hasOutage(func(o *Outage) bool {
		return o.Round >= c.EndRound-1 && o.Began.Before(c.Ended)
	})
}

// findConnection returns a client's first connection that meets a condition, or nil.
func (e evidence) findConnection(client string, meets func(*Connection) bool) *Connection {
	all := e.record.Connections[client]
	if i := slices.IndexFunc(all, meets); i >= 0 {
		return all[i]
	}
	return nil
}

// expiredBeforeAcknowledgement reports whether a fault kept a message in the gateway for its whole lifetime. The gateway must
// then delete it [MQTT-3.3.2-5], also for the subscribers that were connected.
func (e evidence) expiredBeforeAcknowledgement() bool {
	return e.Kind == Lost && e.sent.Do == PublishExpiring && e.record.hadFaultIn(e.sent.Round) &&
		e.sent.Answered.Sub(e.sent.At) >= briefSeconds*time.Second
}

func (e evidence) isUnacknowledged() bool {
	switch {
	case e.Kind == WrongRetained: // without Found, the client has missed the message itself
		return e.mayBeRetained() || e.sent != nil && len(e.Found) == 0 && !e.sent.Acknowledged && !e.sent.Answered.IsZero()
	case e.sent == nil || e.sent.Acknowledged || e.sent.Probe || e.sent.Do == Die || e.Kind == NoReply:
		return false
	case e.sent.Do == PublishQoS0:
		return !e.record.wasCalm(e.sent.Round, e.sent.Round, e.Client, e.sent.From) || e.Kind == Lost && e.mayChangeGateway()
	}
	return !e.sent.Answered.IsZero()
}

// mayBeRetained reports whether the client found what an unacknowledged write, or its failure, would leave.
func (e evidence) mayBeRetained() bool {
	possible, current, doubtful := []string{}, "", false
	for payload, s := range e.record.listWrites(e.Topic) {
		if s.Do == Delete {
			payload = ""
		}
		if !s.Acknowledged {
			possible, doubtful = append(possible, payload), true
		} else if !e.record.isReplaced(s, func(later *Sent) bool { return later.Acknowledged }) {
			current = payload
		}
	}
	return doubtful && len(e.Found) <= 1 && slices.Contains(append(possible, current), strings.Join(e.Found, ""))
}

func (e evidence) sawBreak() bool {
	if e.Kind == FalseWill {
		return e.mayHaveWill(e.connection)
	}
	if e.Kind == WrongStatus {
		return e.hasDoubtfulStatus(e.mayHaveWill)
	}
	if e.Kind != Lost || e.client.Session == Lasting {
		return false
	}
	wasReturning := func(c *Connection) bool { return c.Again && c.Began.Before(e.sent.At) && e.sent.At.Before(c.Ready) }
	return e.record.wasInterrupted(e.Client, e.sent.Round) || e.findConnection(e.Client, wasReturning) != nil
}

func (e evidence) racedWithStop() bool {
	return e.Kind == FalseWill && e.leftDuringStop(e.connection) || e.Kind == WrongStatus && e.hasDoubtfulStatus(e.leftDuringStop)
}

func (e evidence) leftDuringStop(c *Connection) bool {
	return c.Ending == Left && e.hasOutage(func(o *Outage) bool {
		wasOnTheWay := o.Do == KillGateway && o.Who == c.Gateway || o.Held.Sessions != nil
		return wasOnTheWay && c.Began.Before(o.Began.Add(time.Second)) && c.Ended.After(o.Began)
	})
}

func (e evidence) waitedForLongOutage() bool {
	return e.Kind == Reordered && !e.client.Application && e.hasOutage(func(o *Outage) bool {
		isLong := o.Ended.IsZero() || o.Ended.Sub(o.Began) > orderedOutage
		return isLong && slices.Contains(o.Held.Sessions, e.Client) && o.Held.mayHave(e.Payload)
	})
}

func (e evidence) wasHeldByEmptiedBroker() bool {
	return e.hasOutage(func(o *Outage) bool {
		switch {
		case o.Do != EmptyBroker:
			return false
		case e.Kind == WrongRetained:
			return e.wasRetainedThere(o)
		case e.Kind == WrongStatus:
			return e.hadStatusThere(o)
		case !slices.Contains(o.Held.Sessions, e.Client):
			return false
		case e.Kind == NoSession:
			return e.connection == e.findConnection(e.Client, func(c *Connection) bool {
				return c.Accepted && !c.Present && (c.Ended.IsZero() || c.Ended.After(o.Began)) && c.Round >= o.Round && c.MustResume
			})
		case e.Kind != Lost:
			return false
		case e.sent.At.Before(o.Ended) && e.wasStoredThere(o):
			return true
		}
		return e.sent.Round >= o.Round && e.cameBeforeNewSession(o)
	})
}

func (e evidence) wasStoredThere(o *Outage) bool {
	if e.sent.Do == Die {
		return o.Held.mayHave(e.findConnection(e.sent.From, func(c *Connection) bool { return c.Death == e.Payload }).Will)
	}
	return o.Held.mayHave(e.Payload)
}

// cameBeforeNewSession reports whether a message was sent before its client had subscribed at an emptied broker again.
func (e evidence) cameBeforeNewSession(o *Outage) bool {
	if e.client.Application { // it keeps its connection, and its gateway subscribes again within the round
		back := e.findConnection(e.Client, func(c *Connection) bool {
			return !c.Ready.IsZero() && (c.Ended.IsZero() || c.EndRound > o.Round)
		})
		return slices.Contains(o.SeenSince, e.sent.From) && (back == nil || e.sent.Round <= max(back.Round, o.Round))
	}
	back := e.findConnection(e.Client, func(c *Connection) bool { return c.Ready.After(o.Began) })
	return back == nil || e.sent.At.Before(back.Ready)
}

// wasRetainedThere reports whether a broker had the device of a retained topic, and nobody has written that since.
func (e evidence) wasRetainedThere(o *Outage) bool {
	device := findOwner(e.Topic)
	leavesNoSession := e.history.findClient(device).Session != Lasting
	if !slices.Contains(o.Held.Sessions, device) && !(leavesNoSession && slices.Contains(o.SeenBefore, device)) &&
		!e.hasStayedAwaySinceEmptying(device, o) {
		return false
	}
	for _, s := range e.record.listWrites(e.Topic) {
		if s.Acknowledged && s.At.After(o.Ended) && (e.sent == nil || s.Round < e.Round) {
			return false
		}
	}
	return true
}

// hasStayedAwaySinceEmptying reports whether a broker lost the session of a device in an earlier restart, and the
// device has not connected since. Its retained messages have then still gone to that broker.
func (e evidence) hasStayedAwaySinceEmptying(device string, o *Outage) bool {
	return e.hasOutage(func(earlier *Outage) bool {
		cameBetween := func(c *Connection) bool { return c.Ready.After(earlier.Began) && c.Ready.Before(o.Began) }
		return earlier.Do == EmptyBroker && earlier.Who == o.Who && earlier.Began.Before(o.Began) &&
			slices.Contains(earlier.Held.Sessions, device) && e.findConnection(device, cameBetween) == nil
	})
}

func (e evidence) hadUnknownSubscriptions() bool {
	return !e.client.Application && e.hasWarning(func(w *Warning) bool {
		told := e.findConnection(e.Client, func(c *Connection) bool {
			return c.Round >= w.Round && c.Accepted && c.MustResume && !c.Present
		})
		if told == nil || e.Kind != Lost {
			return e.Kind == NoSession && e.connection == told && e.countsDevice(w, e.Client)
		}
		back := e.findConnection(e.Client, func(c *Connection) bool { return !c.Ready.Before(told.Began) })
		return e.sent.Round >= w.Round && (back == nil || e.sent.At.Before(back.Ready)) && e.countsDevice(w, e.Client)
	}, "subscriptions_unknown")
}

func (e evidence) wasLeftBehind() bool {
	brokers := 0
	for _, clients := range e.record.Seen {
		if slices.Contains(clients, findOwner(e.Topic)) {
			brokers++
		}
	}
	if !e.isAboutValue() || !e.history.BlindChannel || brokers < 2 ||
		!e.hasWarning(func(*Warning) bool { return true }, "channel_fails", "channel_untested") {
		return false
	}
	if e.Kind == WrongStatus {
		return len(e.wanted) == 1 && slices.Contains(e.Found, e.wanted[0])
	}
	for payload, s := range e.record.listWrites(e.Topic) {
		isCurrent := !e.record.isReplaced(s, func(later *Sent) bool { return later.Acknowledged })
		if isCurrent && (s.Do == Delete || slices.Contains(e.Found, payload)) {
			return true
		}
	}
	return e.Client != inspector
}

func (e evidence) hasOrderAlarm() bool {
	namesIt := func(alarm string) bool {
		return strings.HasPrefix(alarm, "application_order") && strings.Contains(alarm, `"`+e.Client+`"`)
	}
	// An application's messages to a device change brokers with the switch, which comes a moment after the CONNECT.
	changesBrokers := func(c *Connection) bool {
		return c.Began.After(e.sent.At) || e.history.findClient(e.sent.From).Application && c.Round == e.sent.Round
	}
	return e.Kind == Reordered && e.client.Application && slices.ContainsFunc(e.record.Alarms, namesIt) &&
		slices.ContainsFunc(e.record.Connections[findOwner(e.Topic)], changesBrokers)
}
