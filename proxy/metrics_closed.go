package proxy

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// closingCauses lists the causes that come from the gateway or from an operator.
func closingCauses() []relay.Cause {
	return []relay.Cause{relay.CauseMoved, relay.CauseClosed, relay.CauseDrained, relay.CauseDuplicate, relay.CauseShutdown}
}

// Values of the label boundary.
const (
	boundaryKept   = "yes"  // the packets were placed between packets of the stream
	boundaryMissed = "no"   // no boundary came in time, or a side did not take its packet
	boundaryNone   = "none" // there were no packets to place
)

// newClosedCounter returns the counter of sessions that the gateway closed.
func newClosedCounter() *prometheus.CounterVec {
	vec := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "turnout_sessions_closed_total",
		Help: "Connections that the gateway closed, by reason. The boundary says whether the DISCONNECT was " +
			"sent between two packets: yes, no, or none if there was none to send.",
	}, []string{"reason", "boundary"})
	for _, c := range closingCauses() {
		for _, b := range []string{boundaryKept, boundaryMissed, boundaryNone} {
			vec.WithLabelValues(c.String(), b)
		}
	}
	return vec
}

// countClosed counts a session that has ended, if the gateway ended it.
func countClosed(vec *prometheus.CounterVec, s *session.Session, st relay.Stats, e *session.Ending) {
	if e == nil || e.Cause != st.Cause {
		return
	}
	boundary := boundaryMissed
	if packets := e.Packets(s); packets.ToDevice == nil && packets.ToUpstream == nil {
		boundary = boundaryNone
	} else if st.Boundary {
		boundary = boundaryKept
	}
	vec.WithLabelValues(st.Cause.String(), boundary).Inc()
}
