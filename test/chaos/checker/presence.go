package checker

import (
	"slices"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// applyEvents returns the picture that a receiver has at a time: the last event of each device that is online.
func (t *truth) applyEvents(until int64) map[string]history.Event {
	picture, reset := map[string]history.Event{}, map[string]int64{}
	for _, e := range t.byKind[history.Webhook] {
		switch {
		case e.At > until:
		case e.Name == history.GatewayReset:
			reset[e.GatewayID] = max(reset[e.GatewayID], e.Call)
		case e.Device != "" && e.Call >= picture[e.Device].Call:
			picture[e.Device] = e
		}
	}
	for device, e := range picture {
		if e.Name != history.DeviceOnline || e.Call < reset[e.GatewayID] {
			delete(picture, device)
		}
	}
	return picture
}

// checkPicture: a while after the last fault, a receiver that only applies events knows who is connected where.
func (t *truth) checkPicture() *Verdict {
	v := &Verdict{Invariant: "the webhook receiver has the true picture in the end"}
	due := min(plus(t.rest, history.OfflineAfter+t.limits.Converge), t.rested)
	picture, tally := t.applyEvents(due), map[string]int{}
	for _, device := range t.devices {
		e, online := picture[device]
		if s := t.findCertain(device, window{minus(due, t.limits.Stale), due}); s != nil {
			tally["online"]++
			if !online {
				v.add(t.world, due, device, "%s is reported offline, but is at %s through %s", device, s.node, s.gateway)
			} else if !announcesSession(e, s) {
				v.add(t.world, e.At, device, "%s is reported at %s through %v, but is at %s through %s",
					device, e.Node, e.Targets, s.node, s.gateway)
			}
		} else if len(t.findPossible(device, window{minus(due, history.OfflineAfter+t.limits.Stale), due})) == 0 {
			tally["offline"]++
			if online {
				v.add(t.world, e.At, device, "%s is reported online through %v, but is gone", device, e.Targets)
			}
		}
	}
	v.Checked, v.Note = tally["online"]+tally["offline"], counts(tally)
	return v
}

func announcesSession(e history.Event, s *session) bool {
	return e.Name == history.DeviceOnline && e.Node == s.node && slices.Contains(e.Targets, s.gateway)
}

// checkWebhookEvents: each event has a cause, and only a crash or a wiped disk loses the event of a session.
func (t *truth) checkWebhookEvents() *Verdict {
	v := &Verdict{Invariant: "webhook events are true, and only crashes lose any"}
	tally, byDevice := map[string]int{}, map[string][]history.Event{}
	for _, e := range t.byKind[history.Webhook] {
		v.Checked++
		tally[e.Name]++
		byDevice[e.Device] = append(byDevice[e.Device], e)
		if wrong := t.judgeEvent(e); wrong != "" {
			v.add(t.world, e.At, e.Device, "%s sent %s %s about %v, but %s",
				t.gateways[e.Gateway], e.Name, e.Device, e.Targets, wrong)
		}
	}
	for _, device := range t.devices {
		for _, s := range t.reached[device] {
			lasted := t.certain[s].to > plus(s.began, t.limits.Fresh)
			if lasted && s.began < t.rest && !t.lostKnowledge(s.gateway, window{s.began, t.end}) &&
				!slices.ContainsFunc(byDevice[device], func(e history.Event) bool { return announcesSession(e, s) }) {
				v.add(t.world, s.began, device, "no event says that %s was at %s through %s", device, s.node, s.gateway)
			}
		}
	}
	v.Note = counts(tally)
	return v
}

func (t *truth) lostKnowledge(gateway string, during window) bool {
	return t.hasFault(during, func(s *span) bool { return s.has(gateway, history.Ended) || s.has(gateway, history.Wiped) })
}

// judgeEvent returns what contradicts an event, or "".
func (t *truth) judgeEvent(e history.Event) string {
	switch e.Name {
	case history.DeviceOnline:
		announced := func(s *session) bool { return s.began <= e.At && announcesSession(e, s) }
		if !slices.ContainsFunc(t.reached[e.Device], announced) {
			return e.Node + " never had that session"
		}
	case history.DeviceOffline:
		// The sender decides after offline_after at the earliest, and just before it sends unless the event had to wait.
		decided := plus(e.Call, history.OfflineAfter)
		s := t.findCertain(e.Device, window{minus(decided, 2*t.limits.Fresh), decided})
		if s == nil && !t.hasFault(lookBack(e, t.limits.Converge), hitsReceiver) {
			s = t.findCertain(e.Device, window{minus(e.At, t.limits.Stale), e.At})
		}
		if s != nil && !t.isCutOff(lookBack(e, 0), s.gateway, t.gateways[e.Gateway]) {
			return "the device was at " + s.node + " through " + s.gateway
		}
	case history.GatewayLost: // the targets of a partition are its minority
		if !t.isCutOff(lookBack(e, t.limits.Converge), e.Targets...) {
			return "that gateway was well and with the majority"
		}
	case history.GatewayReset:
		if e.Text == "gateway_lost" { // to the others, a partition looks like a crash
			vanished := func(s *span) bool {
				return hitsGateways(s) && (!s.does(history.Restart) || s.does(history.Ended) || s.does(history.Wiped))
			}
			if !t.hasFault(lookBack(e, t.limits.Converge), vanished) {
				return "no gateway crashed or was cut off"
			}
		} else if !t.lostKnowledge(e.Targets[0], window{t.begin, e.At}) {
			return "that gateway did not crash"
		}
	}
	return ""
}
