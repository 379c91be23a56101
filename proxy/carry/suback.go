package carry

import "time"

// subacks holds the target's answers to the device's own SUBSCRIBEs until the switch. Before that, gateways publish at the
// old broker, which drops a message if it lacks the subscription. A device must get every message from its SUBACK on.
type subacks struct {
	held    []byte    // with the UNSUBACKs among them
	since   time.Time // of the first one
	passing bool      // no answer waits any more
}

// holdAnswer reports whether it has taken a SUBACK or an UNSUBACK that is meant for the device.
func (t *transfer) holdAnswer(packet []byte) bool {
	s := &t.subacks
	if s.passing = s.passing || t.finished || t.greeted.IsZero(); s.passing {
		return false
	}
	// The notes would see the answer only on its way to the device. But they start the switch, and the device may leave first.
	if t.notes.asked != nil {
		t.notes.matchAnswer(packet)
	}
	if t.present && !t.holder.absent && !t.restore.repeats.differs && len(s.held) == 0 {
		return false // the old session has these filters
	}
	if s.held = append(s.held, packet...); s.since.IsZero() {
		s.since = t.loop.Now()
	}
	return true
}

// releaseAnswers ends the holding when the switch has had its chance. The CONNACK of a clean start has waited for that.
func (t *transfer) releaseAnswers() {
	s := &t.subacks
	if !t.diverted || t.connect.CleanStart || t.refused || t.layer.isGone() ||
		t.isSwitched() || !t.switchFailed.IsZero() || t.hasPassed(t.carrier.timing.slow, s.since) {
		t.layer.urgent, s.held, s.passing = append(t.layer.urgent, s.held...), nil, true
	}
}
