package onebroker

import (
	"slices"
	"strings"
	"time"
)

// The excuses in this file rest on findings that the operator saw before a step. Each covers only the clients and
// brokers that its finding is about, and ends when they have recovered.

// sessionKinds are the findings about sessions that stay at a broker which their devices leave.
var sessionKinds = []string{"sessions_left", "sessions_abandoned", "sessions_waiting", "sessions_unrecorded"}

// subscribeTime is how long a gateway may take to subscribe at a new broker for an application that has returned.
const subscribeTime = 2 * time.Second

// catchUpTime is how long a gateway may take to act on a change, after the step or after a fault.
const catchUpTime = 2 * time.Second

// claims has the devices that were excused by a finding which counts them, and has no room for their names.
type claims map[*Warning][]string

// hasWarning reports whether a warning of one of some kinds meets a condition. It tries those with the highest count
// first, so that a device which two of them cover does not take the place of another device in the smaller one.
func (e evidence) hasWarning(meets func(*Warning) bool, kinds ...string) bool {
	byCount := slices.SortedStableFunc(slices.Values(e.record.Warnings), func(a, b *Warning) int { return b.Count - a.Count })
	return slices.ContainsFunc(byCount, func(w *Warning) bool {
		return slices.Contains(kinds, w.Kind) && meets(w)
	})
}

// countsDevice reports whether a finding names a device, or counts one more than it has excused. Ask this last.
func (e evidence) countsDevice(w *Warning, device string) bool {
	if slices.Contains(w.Examples, device) || slices.Contains(e.claims[w], device) {
		return true
	}
	if e.claims == nil || len(w.Examples)+len(e.claims[w]) >= w.Count {
		return false
	}
	e.claims[w] = append(e.claims[w], device)
	return true
}

// listMembers returns the client of the difference, or the applications of the pool.
func (e evidence) listMembers() (ids []string) {
	for _, c := range e.history.Clients {
		if c.ID == e.Client || e.Client == pool && c.isInPool() {
			ids = append(ids, c.ID)
		}
	}
	return ids
}

// wasAtItsBroker reports whether a device has connected to a broker that a finding or its step names, if they name one.
func (e evidence) wasAtItsBroker(w *Warning, device string) bool {
	named := false
	for node, clients := range e.record.Seen {
		cluster := findCluster(node)
		if strings.Contains(w.Message, cluster+"/"+node) || strings.Contains(w.Message, "in cluster "+cluster) ||
			w.Step.Do == Retire && w.Step.Who == node {
			if named = true; slices.Contains(clients, device) {
				return true
			}
		}
	}
	return !named && len(e.record.Seen) > 0
}

// findReturn returns a client's first working connection that began after a time, and outlasted the step of a warning.
func (e evidence) findReturn(client string, w *Warning, after time.Time) *Connection {
	return e.findConnection(client, func(c *Connection) bool {
		return !c.Ready.IsZero() && c.Began.After(after) && (c.Ended.IsZero() || c.Ended.After(w.Done)) &&
			!wasClosedByStep(c, w) && !e.resumedAtOldBroker(c, w)
	})
}

// wasClosedByStep reports whether a connection is the one that a finding expects at the old broker during its step.
func wasClosedByStep(c *Connection, w *Warning) bool {
	return strings.Contains(w.Message, "if they connect there before the change reaches them") &&
		c.Began.Before(w.Done) && c.Ending == Broken && c.Ended.Before(w.Done.Add(catchUpTime))
}

// resumedAtOldBroker reports whether a short connection found its session through a gateway that had missed a removal.
func (e evidence) resumedAtOldBroker(c *Connection, w *Warning) bool {
	return c.Present && !c.Ended.IsZero() && slices.Contains(removals, w.Step.Do) && e.hasOutage(func(o *Outage) bool {
		return o.Who == c.Gateway && o.Began.Before(w.Done) && o.Ended.After(w.Shown) && c.Ended.Before(o.Ended.Add(catchUpTime))
	})
}

// wasLeftAtBroker covers a device whose session, retained values or connection a step leaves behind.
func (e evidence) wasLeftAtBroker() bool {
	device := e.Client
	if e.isAboutValue() || e.client.Application || e.Client == pool {
		device = findOwner(e.Topic)
	}
	isShared := e.sent != nil && e.history.findShare(e.Topic) != ""
	if isShared && !e.history.findClient(e.sent.From).Application && e.wasDeviceLeftAtBroker(e.sent.From, false) {
		return true
	}
	return e.wasDeviceLeftAtBroker(device, device == e.Client || e.isAboutValue())
}

// wasDeviceLeftAtBroker is wasLeftAtBroker for one device: the receiver or owner if toDevice, or else the publisher.
func (e evidence) wasDeviceLeftAtBroker(device string, toDevice bool) bool {
	leftBehind := func(w *Warning) bool {
		after := w.Shown
		if w.Kind != "sessions_left" && w.Kind != "sessions_unrecorded" { // it may be at its new broker already
			after = time.Time{}
		}
		// A restore can bring an abandoned session back, with a gap in its queue.
		revived := w.Kind == "sessions_abandoned" && e.Kind == Reordered && e.history.has(Restore)
		return (revived || e.cameBefore(e.findReturn(device, w, after), w)) && e.countsDevice(w, device)
	}
	stranded := func(w *Warning) bool {
		c := e.findConnection(device, func(c *Connection) bool {
			return c.Began.Before(w.Done) && (c.Ended.IsZero() || c.Ended.After(w.Shown))
		})
		if c == nil || !toDevice && (e.sent == nil || e.sent.Round < w.Round) ||
			!e.cameBefore(e.findReturn(device, w, w.Shown), w) {
			return false
		}
		if w.Kind == "gateways_silent" { // the finding stands for the devices of those gateways
			return slices.Contains(removals, w.Step.Do) && slices.Contains(w.Examples, c.Gateway)
		}
		return e.wasAtItsBroker(w, device) && e.countsDevice(w, device)
	}
	return toDevice && e.hasWarning(leftBehind, sessionKinds...) ||
		e.isAboutValue() && e.hasWarning(leftBehind, "retained_waiting", "retained_left") ||
		e.hasWarning(stranded, "devices_stranded", "devices_connected", "gateways_silent") ||
		e.hadUnknownSubscriptions()
}

// cameBefore reports whether a difference is only about the time until a device had returned after a step. back is nil
// if it has not.
func (e evidence) cameBefore(back *Connection, w *Warning) bool {
	isEarly := func(s *Sent) bool { return s != nil && (back == nil || s.At.Before(back.Ready) || s.At.Before(w.Done)) }
	switch {
	case e.Kind == NoSession:
		return e.connection.Began.After(w.Shown) && (back == nil || !e.connection.Began.After(back.Began))
	case e.Kind == Lost, e.Kind == Reordered, e.Kind == WrongRetained && e.sent != nil:
		return isEarly(e.sent)
	case e.Kind == WrongStatus: // it announces itself when it returns
		return back == nil
	case e.Kind != WrongRetained:
		return false
	}
	for payload, s := range e.record.listWrites(e.Topic) {
		isCurrent := !e.record.isReplaced(s, func(later *Sent) bool { return later.Acknowledged })
		if s.Acknowledged && !isEarly(s) && slices.Contains(e.Found, payload) != (isCurrent && s.Do == Retain) {
			return false
		}
	}
	return true
}

// missedGroupMessage covers a device in a cluster to which messages on other topics do not go.
func (e evidence) missedGroupMessage() bool {
	toGroup := !e.client.Application && strings.HasPrefix(e.Topic, "groups/")
	return e.Kind == Lost && toGroup && e.hasWarning(func(w *Warning) bool {
		return e.sent.Answered.After(w.Shown) && e.countsDevice(w, e.Client)
	}, "group_topics", "group_topics_unknown")
}

// wasMissedByApplication covers the messages of devices at a broker that an application does not hear.
func (e evidence) wasMissedByApplication() bool {
	if e.sent == nil || e.Kind != Lost && e.Kind != WrongRetained {
		return false
	}
	return slices.ContainsFunc(e.listMembers(), func(id string) bool {
		isNamed := func(w *Warning) bool { return slices.Contains(w.Examples, id) && e.wasAtItsBroker(w, e.sent.From) }
		waited := func(w *Warning) bool { // a sender that came after the dry run is in no finding, and adds to the queue
			stayed := e.findConnection(e.sent.From, func(c *Connection) bool {
				return c.Began.After(w.Shown) && c.Began.Before(w.Done) && (c.Ended.IsZero() || c.Ended.After(e.sent.At))
			})
			return e.Kind == Lost && (e.sent.At.Before(w.Done) || stayed != nil && slices.Contains(removals, w.Step.Do)) && isNamed(w)
		}
		wasAway := func(w *Warning) bool {
			back := e.findReturn(id, w, time.Time{})
			return e.Kind == Lost && e.sent.Round >= w.Round && isNamed(w) &&
				(back == nil || e.sent.At.Before(back.Ready.Add(subscribeTime)))
		}
		outOfReach := func(w *Warning) bool {
			return strings.Contains(w.Message, `"`+id+`"`) && (e.sent.Round >= w.Round || e.Kind == WrongRetained) &&
				e.wasAtItsBroker(w, e.sent.From) && e.countsDevice(w, e.sent.From)
		}
		return e.hasWarning(waited, "application_queue") || e.hasWarning(wasAway, "application_away") ||
			e.hasWarning(outOfReach, "application_reach")
	})
}
