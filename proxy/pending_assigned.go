package proxy

import (
	"bytes"
	"math/rand/v2"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// recordWait is how long a device may wait for its CONNACK until all gateways know where its session is.
const recordWait = time.Second

// adoptAssignedID looks for a client identifier that the broker chose (5.0 §3.2.2.3.7). From here on the device has that identifier, and the device key
// that goes with it. The key says nothing of the node that the device is at, because the node was chosen before there was a key. So if the session
// outlasts the connection, the place is recorded before the device gets its CONNACK, or the device could be back sooner and miss its session.
// adoptAssignedID returns true if the CONNACK waits for that; handOver is called again then.
func (p *pendingConn) adoptAssignedID() (waits bool) {
	u := &p.attempt
	if p.version != mqtt.V5 || p.clientID != "" || p.decision.Instead != nil { // nothing is recorded of devices at a standby
		return false
	}
	ack, err := mqtt.ParseConnack(u.packet(), p.version)
	if err != nil || len(ack.AssignedClientID) == 0 {
		return false
	}
	c, err := mqtt.ParseConnect(p.packet, false)
	if err != nil || len(c.ClientID) > 0 {
		return false
	}
	c.ClientID = ack.AssignedClientID
	p.keepClientID(c.ClientID)
	v := p.g.views.get()
	if v.Identity == nil {
		return false
	}
	key, req, _ := v.Identity.Request(p.ls.keyBytes[:0], &c, certificateOf(p.tls), v.Topology.Settings.Secret, rand.Uint64())
	if !req.Keyed || string(key) == string(p.key) {
		return false // a key without the client identifier leads the device back
	}
	p.readRecord(v, &req, &c, key)
	p.key, p.assigned = fsm.DeviceKey(key), true
	expiry := c.SessionExpiry
	if ack.HasSessionExpiry {
		expiry = ack.SessionExpiry
	}
	if expiry == 0 || !p.needsRecord(v, &req) || !p.mayRecord() {
		return false
	}
	u.answer = bytes.Clone(u.answer) // it may point into the loop's buffer
	p.stage = stageRecord
	p.arm(recordWait)
	post := p.poster()
	p.g.writerOf(&p.decision).enqueueAwaited(p.g.newRecord(p.key, p.tenant, Place{Cluster: p.decision.Cluster.ID, Node: u.node.ID}), func() {
		post(func() {
			if p.stage == stageRecord {
				p.handOver()
			}
		})
	})
	return true
}

// needsRecord reports whether the device needs a record to find its session. The nodes of a cluster that is not sticky share their sessions, so there
// it does only if the policy would send it to another cluster.
func (p *pendingConn) needsRecord(v *route.View, req *route.Request) bool {
	if !p.decision.Cluster.Spec.NotSticky {
		return true
	}
	if v.LeftToChoice(req) || !v.Decides(req, p.g.health) {
		return true // where it would go next time is not known yet
	}
	back := route.Decide(v, req, p.g.health, 1)
	return back.Cluster == nil || back.Cluster.ID != p.decision.Cluster.ID
}
