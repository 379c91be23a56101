package trace

import (
	"cmp"
	"fmt"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const propAuthData = 0x16

// propertyNames follows MQTT 5, §2.2.2.2.
var propertyNames = map[byte]string{
	0x01: "payload_format", 0x02: "message_expiry", 0x03: "content_type", 0x08: "response_topic",
	0x09: "correlation_data", 0x0B: "subscription_id", 0x11: "session_expiry", 0x12: "assigned_client_id",
	0x13: "server_keep_alive", 0x15: "auth_method", propAuthData: "auth_data", 0x17: "request_problem_info",
	0x18: "delay", 0x19: "request_response_info", 0x1A: "response_info", 0x1C: "server_reference", 0x1F: "reason",
	0x21: "receive_maximum", 0x22: "topic_alias_maximum", 0x23: "topic_alias", 0x24: "maximum_qos",
	0x25: "retain_available", 0x26: "user_property", 0x27: "maximum_packet_size", 0x28: "wildcards_available",
	0x29: "subscription_ids_available", 0x2A: "shared_subscriptions_available",
}

// codeNames follows MQTT 5, §2.4. Package cause names the codes of a CONNACK.
var codeNames = map[byte]string{
	0x00: "success", 0x04: "disconnect with will", 0x10: "no matching subscribers", 0x11: "no subscription existed",
	0x18: "continue authentication", 0x19: "re-authenticate", 0x80: "unspecified error", 0x81: "malformed packet",
	0x82: "protocol error", 0x83: "implementation specific error", 0x87: "not authorized", 0x89: "server busy",
	0x8B: "server shutting down", 0x8C: "bad authentication method", 0x8D: "keep alive timeout",
	0x8E: "session taken over", 0x8F: "topic filter invalid", 0x90: "topic name invalid",
	0x91: "packet identifier in use", 0x92: "packet identifier not found", 0x93: "receive maximum exceeded",
	0x94: "topic alias invalid", 0x95: "packet too large", 0x96: "message rate too high", 0x97: "quota exceeded",
	0x98: "administrative action", 0x99: "payload format invalid", 0x9A: "retain not supported",
	0x9B: "QoS not supported", 0x9C: "use another server", 0x9D: "server moved",
	0x9E: "shared subscriptions not supported", 0x9F: "connection rate exceeded", 0xA0: "maximum connect time",
	0xA1: "subscription identifiers not supported", 0xA2: "wildcard subscriptions not supported",
}

func nameCode(typ mqtt.PacketType, code byte) string {
	if typ == mqtt.SUBACK && code <= 2 {
		return fmt.Sprint("granted QoS ", code)
	}
	return fmt.Sprintf("%s (0x%02X)", cmp.Or(codeNames[code], "unknown code"), code)
}
