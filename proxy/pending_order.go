package proxy

import (
	"time"

	"github.com/turnout-mqtt/turnout/proxy/session"
)

// olderWait is how long a CONNECT waits for the end of the device's last session.
const olderWait = time.Second

// connectInOrder connects to a node once the device's last session on this gateway has ended, if the device has left that one. A device may publish,
// disconnect and connect again at once. Its node reads the two connections in any order, and could see the new session before the last messages of the old
// one. The node closes the old connection when it has read everything. A device that has not left the old session does not wait: the broker ends that one.
func (p *pendingConn) connectInOrder() {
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

// stopWaiting connects to a node, unless the device has left meanwhile.
func (p *pendingConn) stopWaiting() {
	if p.waiting && p.stage == stageAttempt {
		p.waiting = false
		p.connectToNode()
	}
}
