package proxy

import (
	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/proxy/websocket"
)

// refusalTexts says for each reason why a device did not get a session and, where somebody can do something about it, what. explainRefusal adds details.
var refusalTexts = map[result]string{
	resultBroker:       "the broker refused the device",
	resultBrokerClosed: "the broker closed the connection instead of answering the CONNECT; its log has the reason",
	resultHangup:       "the device left before it got an answer",
	resultTimeout:      "the device did not send a complete CONNECT within connect_wait",
	resultProxyHeader:  "the PROXY header is missing, malformed or from an address that trusted does not name; compare proxy_protocol of the listener with the load balancer",
	resultTLS:          "the TLS handshake failed",
	resultTLSRevoked:   "the authority has revoked the certificate of the device",
	resultTLSDisplaced: "the device was silent in the middle of its TLS handshake while others waited; tls_handshakes is the limit",
	resultUnavailable:  "no node of the cluster could serve the device",
	resultOverload:     "the gateway has no file descriptors left; raise its limit of open files, or add a gateway",
	resultMemory:       "the memory budget for connects is used up, and this connection was the largest, stalled or newest",

	result(budget.TooManySessions): "the gateway has as many connections as max_sessions allows",
	result(budget.GatewayRate):     "more devices connect than connects_per_second of the gateway allows",
	result(budget.SourceRate):      "more devices connect from this address than connects_per_source of the listener allows",
	result(budget.ClusterRate):     "more devices connect than the limit of the cluster allows",
	result(budget.NodeRate):        "more devices connect than the limit for each node of the cluster allows",
	result(budget.DeviceRate):      "the device connects too often",

	result(route.Blocked):         "an operator blocked the device; turnout device unblock lets it connect again",
	result(route.RuleRefuses):     "a routing rule refuses the device; turnout device route names the rule",
	result(route.UnknownDevice):   "no record names a cluster for the device, and the policy refuses unknown devices; turnout device assign makes it known",
	result(route.NoCluster):       "the cluster of the device does not exist, or there is none for new devices; see turnout device route",
	result(route.NoNode):          "the cluster of the device has no node with an address; see turnout cluster node list",
	result(route.PinGone):         "the device is strictly pinned to a node that has left the cluster",
	result(route.NotReady):        "this gateway has not caught up with the others since its start, or is detached from them",
	result(route.RegistryRefused): "the registry of the policy ask refuses the device",
	result(route.RegistryLater):   "the registry of the policy ask has no cluster for the device yet",
	result(route.RegistryFailed):  "the device is unknown, and the registry of the policy ask did not say where it belongs",

	result(route.KeyTooLong): "there is no record of the device, and there cannot be one, because its key would be longer than 256 bytes",

	websocket.ReasonRequest:      "the device did not send a WebSocket handshake to a WebSocket listener",
	websocket.ReasonPath:         "the device asked for another path than websocket_path",
	websocket.ReasonOrigin:       "websocket_origins does not name the web page that connects",
	websocket.ReasonVersion:      "the device speaks another version of WebSocket than 13",
	websocket.ReasonProtocol:     "the device offers none of the WebSocket subprotocols of MQTT",
	websocket.ReasonText:         "the device sent a WebSocket text frame; MQTT needs binary frames",
	websocket.ReasonUnmasked:     "the device sent a WebSocket frame without a mask",
	websocket.ReasonReserved:     "the device sent a WebSocket frame with reserved bits, such as a compressed one",
	websocket.ReasonOversized:    "the device sent a WebSocket frame that is too long",
	websocket.ReasonControl:      "the device sent a WebSocket control frame that is too long or in parts",
	websocket.ReasonContinuation: "the device sent the parts of a WebSocket message out of order",
	websocket.ReasonFlood:        "the device sent very many empty WebSocket frames",

	result(mqtt.ReasonNotMQTT):          "the device does not speak MQTT; a device that begins with TLS needs a listener with TLS",
	result(mqtt.ReasonBadLength):        "the CONNECT has a wrong length",
	result(mqtt.ReasonTooLarge):         "the CONNECT is longer than max_connect_bytes",
	result(mqtt.ReasonBadProtocolName):  "the CONNECT names a protocol that is not MQTT",
	result(mqtt.ReasonBadLevel):         "the CONNECT names an unknown version of MQTT",
	result(mqtt.ReasonMalformed):        "the CONNECT is malformed",
	result(mqtt.ReasonProtocolError):    "the CONNECT breaks a rule of MQTT",
	result(mqtt.ReasonBadUTF8):          "the CONNECT has text that is not UTF-8",
	result(mqtt.ReasonClientIDRejected): "the client identifier is not allowed",
}

// explainRefusal says why the device did not get a session.
func (p *pendingConn) explainRefusal(res result) string {
	text := refusalTexts[res]
	switch {
	case p.why != "":
		text += ": " + p.why
	case len(p.tries) > 0 && (res == resultBroker || res == resultUnavailable || res == resultHangup || res == resultBrokerClosed):
		last := &p.tries[len(p.tries)-1]
		text += ": " + last.Node + ": " + last.Text
	}
	return text
}

// refusalText reads a CONNACK in which a broker refuses a device.
func refusalText(packet []byte, v mqtt.Version) string {
	c, err := mqtt.ParseConnack(packet, v)
	if err != nil {
		return "the answer is malformed"
	}
	return cause.Refusal(c.Code, c.Version == mqtt.V5, string(c.ReasonString))
}

var endTexts = map[relay.Cause]string{
	relay.CauseDeviceEnd:     "the device closed the connection",
	relay.CauseUpstreamEnd:   "the broker closed the connection",
	relay.CauseDeviceReset:   "the connection to the device broke",
	relay.CauseUpstreamReset: "the connection to the broker broke",
	relay.CauseShutdown:      "the gateway stopped",
	relay.CauseMoved:         "the gateway ended the connection", // package evict replaces this with its reason
	relay.CauseClosed:        "an operator closed the connection",
	relay.CauseDrained:       "the gateway was drained",
	relay.CauseDuplicate:     "the device connected again at another node",
}

// endText says how a session ended. reason is more exact than the cause if the device broke the WebSocket protocol.
func endText(reason string, c relay.Cause) string {
	if text := refusalTexts[result(reason)]; text != "" {
		return text
	}
	return endTexts[c]
}
