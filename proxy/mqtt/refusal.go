package mqtt

// Refusal is why the gateway turns a client away, independent of the version
// that the client speaks. The zero value answers nothing. Which reason of the
// gateway gets which refusal is decided in proxy/refusal.go.
type Refusal uint8

// The refusals of the gateway. refusalForms has the 5.0 and the 3.x code of
// each; where the second is missing a 3.x client sees a closed connection,
// because 3.1.1 has no code that fits ([MQTT-3.2.2-6]).
const (
	// No permitted node answers, or the gateway is not ready. For an application, it can also mean that its session
	// cannot be stored.
	RefuseServerUnavailable Refusal = iota + 1
	// The gateway is full of devices or applications, or the registry says "later".
	RefuseBusy
	// An application exceeds a [limit](docs/tasks/applications.md) on applications or brokers.
	RefuseQuota
	// A rate limit applies.
	RefuseConnectRate
	// The client belongs elsewhere for now. Gateways do not send it in a CONNACK.
	RefuseUseAnotherServer
	// The client belongs elsewhere for good. Gateways do not send it in a CONNACK.
	RefuseServerMoved
	// The gateway is stopping, and the client should retry. MQTT does not allow 0x8B in a CONNACK.
	RefuseDraining
	// The policy, a rule or the registry refuses the device. For an application, the listener's `users` lacks its name,
	// or the broker in the cause refused it.
	RefuseNotAuthorized
	// The user name or password is missing or wrong. Check them, and the access rules of the broker in the cause.
	RefuseBadCredentials
	// An operator blocked the client, or a broker banned the application. Use `turnout device unblock`, or see the
	// broker's log.
	RefuseBanned
	// The client identifier is not allowed, or the device key is too long.
	RefuseClientID
	// The protocol version is not supported. An unknown version gets the answer of MQTT 3.
	RefuseUnsupportedVersion
	// The CONNECT is malformed.
	RefuseMalformed
	// The CONNECT breaks a rule of MQTT.
	RefuseProtocolError
	// The CONNECT is too large.
	RefuseTooLarge
	// An application asks for enhanced authentication, which is not supported [MQTT-4.12.0-1].
	RefuseBadAuthMethod
	// The will topic is not valid.
	RefuseWillTopic

	refusalEnd
)

// Refusals lists every refusal, so that a counter can be created for each at start.
func Refusals() []Refusal {
	all := make([]Refusal, 0, refusalEnd-1)
	for r := Refusal(1); r < refusalEnd; r++ {
		all = append(all, r)
	}
	return all
}

// refusalForm is how a refusal appears in metrics, in 5.0 and in 3.x.
type refusalForm struct {
	label        string
	code, code3x byte
}

var refusalForms = [refusalEnd]refusalForm{
	0: {label: "none"},

	RefuseServerUnavailable:  {"server_unavailable", CodeServerUnavailable, ReturnServerUnavailable},
	RefuseBusy:               {"busy", CodeServerBusy, ReturnServerUnavailable},
	RefuseQuota:              {"quota", CodeQuotaExceeded, ReturnServerUnavailable},
	RefuseConnectRate:        {"connect_rate", CodeConnectionRateExceeded, ReturnServerUnavailable},
	RefuseUseAnotherServer:   {"use_another_server", CodeUseAnotherServer, ReturnServerUnavailable},
	RefuseServerMoved:        {"server_moved", CodeServerMoved, ReturnServerUnavailable},
	RefuseDraining:           {"draining", CodeServerUnavailable, ReturnServerUnavailable},
	RefuseNotAuthorized:      {"not_authorized", CodeNotAuthorized, ReturnNotAuthorized},
	RefuseBadCredentials:     {"bad_credentials", CodeBadCredentials, ReturnBadCredentials},
	RefuseBanned:             {"banned", CodeBanned, ReturnNotAuthorized},
	RefuseClientID:           {"client_id_rejected", CodeClientIDNotValid, ReturnIdentifierRejected},
	RefuseUnsupportedVersion: {"unsupported_version", CodeUnsupportedVersion, ReturnUnacceptableVersion},
	RefuseMalformed:          {"malformed", CodeMalformedPacket, 0},
	RefuseProtocolError:      {"protocol_error", CodeProtocolError, 0},
	RefuseTooLarge:           {"too_large", CodePacketTooLarge, 0},
	RefuseBadAuthMethod:      {"bad_auth_method", CodeBadAuthMethod, 0},
	RefuseWillTopic:          {"will_topic", CodeTopicNameInvalid, 0},
}

func (r Refusal) findForm() *refusalForm {
	if r >= refusalEnd {
		r = 0
	}
	return &refusalForms[r]
}

// String gives a metric label such as "server_unavailable".
func (r Refusal) String() string { return r.findForm().label }

// Code is what a CONNACK to a client of version v carries; 0 means that nothing
// is sent and the connection is closed. For an unknown version only
// [RefuseUnsupportedVersion] has a code.
func (r Refusal) Code(v Version) byte {
	switch {
	case v == V5:
		return r.findForm().code
	case v == V31, v == V311, r == RefuseUnsupportedVersion:
		return r.findForm().code3x
	}
	return 0
}

// Transient tells whether the same client may be served when it comes again;
// MQTT has no field that would tell it when.
func (r Refusal) Transient() bool {
	switch r {
	case RefuseServerUnavailable, RefuseBusy, RefuseQuota, RefuseConnectRate, RefuseUseAnotherServer, RefuseDraining:
		return true
	}
	return false
}

// Reason codes of MQTT 5.0 (§2.4) that a gateway sends or looks for.
const (
	CodeSuccess                byte = 0x00
	CodeUnspecifiedError       byte = 0x80
	CodeMalformedPacket        byte = 0x81
	CodeProtocolError          byte = 0x82
	CodeUnsupportedVersion     byte = 0x84
	CodeClientIDNotValid       byte = 0x85
	CodeBadCredentials         byte = 0x86
	CodeNotAuthorized          byte = 0x87
	CodeServerUnavailable      byte = 0x88 // CONNACK only
	CodeServerBusy             byte = 0x89
	CodeBanned                 byte = 0x8A // CONNACK only
	CodeServerShuttingDown     byte = 0x8B // DISCONNECT only
	CodeBadAuthMethod          byte = 0x8C
	CodeKeepAliveTimeout       byte = 0x8D // DISCONNECT only
	CodeSessionTakenOver       byte = 0x8E // DISCONNECT only
	CodeTopicNameInvalid       byte = 0x90
	CodePacketTooLarge         byte = 0x95
	CodeQuotaExceeded          byte = 0x97
	CodeAdministrativeAction   byte = 0x98 // DISCONNECT only
	CodeUseAnotherServer       byte = 0x9C
	CodeServerMoved            byte = 0x9D
	CodeConnectionRateExceeded byte = 0x9F
)

// Return codes of a 3.x CONNACK (3.1.1 §3.2.2.3).
const (
	ReturnAccepted            byte = 0x00
	ReturnUnacceptableVersion byte = 0x01
	ReturnIdentifierRejected  byte = 0x02
	ReturnServerUnavailable   byte = 0x03
	ReturnBadCredentials      byte = 0x04
	ReturnNotAuthorized       byte = 0x05
)
