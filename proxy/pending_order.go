package proxy

import (
	"time"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// olderWait is how long a CONNECT waits for the end of the device's last session.
const olderWait = time.Second

// givenUpAfter is the age from which a CONNECT with a closed connection behind it counts as given up. A younger one may
// be from a client that ends its stream early and still reads the answer.
const givenUpAfter = time.Second

// connectInOrder connects to a node once the device's last session on this gateway has ended, if the device has left that one. A device may publish,
// disconnect and connect again at once. Its node reads the two connections in any order, and could see the new session before the last messages of the old
// one. The node closes the old connection when it has read everything. A device that has not left the old session does not wait: the broker ends that one.
func (p *pendingConn) connectInOrder() {
	p.beginTrace()
	if p.isGivenUp() {
		p.finish(resultHangup)
		return
	}
	old := p.g.sessions.Newest(p.key, p.clientID, func(s *session.Session) bool {
		return !p.g.tables.Topology().Separates(s.Tenant, p.tenant)
	})
	if old == nil {
		p.connectToNode()
		return
	}
	p.waiting = true
	p.arm(olderWait)
	p.dev.Resume()
	post := p.poster()
	goOn := func() { post(p.stopWaiting) }
	if !old.Loop().Post(func() { old.AfterDeviceLeft(goOn) }) {
		p.stopWaiting() // the gateway is closing
	}
}

// isGivenUp reports whether the device stopped waiting while this gateway was stalled, and has sent nothing to pass on.
// Its CONNECT would take the session from the connection that the device has made since. The question costs a system
// call, so only a fleet that carries sessions asks it.
func (p *pendingConn) isGivenUp() bool {
	if len(p.early) > 0 && mqtt.TypeOf(p.early[0]) != mqtt.DISCONNECT || !p.g.tables.Topology().CarriesSessions() {
		return false
	}
	return p.dev.PeerEnded() && p.dev.LastData() >= givenUpAfter
}

// stopWaiting connects to a node, unless the device has left meanwhile.
func (p *pendingConn) stopWaiting() {
	if p.waiting && p.stage == stageAttempt {
		p.waiting = false
		p.connectToNode()
	}
}
