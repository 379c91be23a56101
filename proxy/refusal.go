package proxy

import (
	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// refusalOf decides what a device is told when this gateway refuses it, by the reason. It is the only place that maps reasons to CONNACKs. The
// comments show the reason code in MQTT 5.0 and the return code in 3.x, which mqtt.Refusal.Code gives.
//
// Three answers do not come from here: the CONNACK for a CONNECT that cannot be parsed (mqtt.ParseError), the HTTP status of a refused WebSocket
// upgrade (websocket.Upgrade), and the refusal of a broker, which the device gets as it is.
func refusalOf(reason result) mqtt.Refusal {
	switch reason {
	case result(route.Blocked):
		return mqtt.RefuseBanned // 0x8A, 5
	case result(route.UnknownDevice), result(route.RuleRefuses), result(route.RegistryRefused):
		return mqtt.RefuseNotAuthorized // 0x87, 5
	case result(route.KeyTooLong):
		return mqtt.RefuseClientID // 0x85, 2
	case result(budget.TooManySessions), result(route.RegistryLater), resultMemory:
		return mqtt.RefuseBusy // 0x89, 3
	case result(budget.GatewayRate), result(budget.SourceRate), result(budget.ClusterRate), result(budget.NodeRate),
		result(budget.DeviceRate):
		return mqtt.RefuseConnectRate // 0x9F, 3
	case result(route.NotReady), result(route.NoCluster), result(route.NoNode), result(route.PinGone), result(route.RegistryFailed), resultUnavailable:
		return mqtt.RefuseServerUnavailable // 0x88, 3
	}
	return mqtt.RefuseServerUnavailable
}

// refuse refuses the device for this reason, in the device's own MQTT version.
func (p *pendingConn) refuse(reason result) {
	p.refuseWith(mqtt.AppendConnack(nil, p.version, refusalOf(reason), "", "", p.maxPacket), reason)
}

// refuseWith sends a last packet to the device and ends the connection. An empty packet ends it without an answer.
func (p *pendingConn) refuseWith(packet []byte, res result) {
	p.settleLimits(res) // first, because the device may reconnect to another event loop as soon as it has the answer
	if len(packet) == 0 || p.dev.Write(packet) != nil {
		p.finish(res)
		return
	}
	p.traceRefusal(packet, res)
	p.linger(res)
}

// linger ends the gateway's stream to the device and reads on for a moment, so that the last packet arrives.
func (p *pendingConn) linger(res result) {
	p.settleLimits(res)
	p.dev.CloseWrite()
	p.stage, p.result, p.early = stageLinger, res, nil
	p.ls.loop.Arm(&p.timer, p.ls.loop.Now().Add(p.g.lingerTime))
	p.dev.Resume()
}

func (p *pendingConn) readLingering() {
	if drain(p.ls.loop, p.dev, &p.read) {
		p.finish(p.result)
	}
}
