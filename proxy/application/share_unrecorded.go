package application

// A gateway that crashes or has no quorum cannot record what a member misses. The next one must not take that silence for
// proof that the member has missed nothing. So the tables call the journal incomplete during an outage, until the last note
// of a gateway completes it. An outage that the tables lack may have begun without a quorum. This file needs the session's lock.

// handOver is what a Share has yet to find out about the previous gateway's work for a member.
type handOver struct {
	unread   bool // whether its journal is complete; the last note can reach these tables late
	unproven bool // whether the member works, as the tables say
}

// checkHandOver runs before each note and at each CONNACK.
func (sh *Share) checkHandOver(l *leg, m *member) {
	t := sh.srv.opts.Tables.Topology()
	if stored := sh.findStored(t); m.handOver.unread && stored != nil {
		last, _ := stored.Member(l.place)
		// A single gateway is its own quorum.
		m.handOver = handOver{unproven: last.AwayMicros == 0 && len(t.Gateways) > 1}
		if last.Unrecorded {
			sh.reportUnrecorded(m, last.AwayMicros != 0)
		}
	}
	if m.handOver.unproven && l.tried { // the first attempt has failed
		m.handOver.unproven = false
		sh.reportUnrecorded(m, true)
	}
}

// reportUnrecorded tells the operator. After an outage, it also keeps a fill from spreading the member's values.
func (sh *Share) reportUnrecorded(m *member, wasAway bool) {
	sh.noteLoss(m, "may have missed messages and retained values that the previous gateway could not record; publish them again")
	if wasAway {
		m.Filled, m.Outdated, m.missedTopics = false, true, nil
		m.setbacks++
	}
}
