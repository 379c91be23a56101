package mqtt

// Reason says in one word why bytes from outside were refused. The set is
// bounded and fit to be a metric label.
type Reason string

// The reasons of a [ParseError].
const (
	// The first byte is no CONNECT header: the client speaks another protocol, such as TLS or HTTP. Connect to the
	// right port.
	ReasonNotMQTT Reason = "not_mqtt"
	// The length of the CONNECT is wrong or wrongly encoded. Update the device's software; `strict: false` accepts
	// more.
	ReasonBadLength Reason = "bad_length"
	// The CONNECT is longer than `max_connect_bytes`. Raise it.
	ReasonTooLarge Reason = "too_large"
	// The protocol name is neither MQTT nor MQIsdp. Update the device's software.
	ReasonBadProtocolName Reason = "bad_protocol_name"
	// The protocol level is unknown, or does not fit the protocol name. Update the device's software.
	ReasonBadLevel Reason = "bad_level"
	// A field of the CONNECT has a wrong length, or a reserved bit is set. Update the device's software;
	// `strict: false` accepts more.
	ReasonMalformed Reason = "malformed"
	// The CONNECT is well-formed, but MQTT forbids it. Update the device's software; `strict: false` accepts more.
	ReasonProtocolError Reason = "protocol_error"
	// A text in the CONNECT is not UTF-8, or contains U+0000. Update the device's software; `strict: false` accepts
	// more.
	ReasonBadUTF8 Reason = "bad_utf8"
	// The client identifier is well-formed, but not allowed. Update the device's software; `strict: false` accepts
	// more.
	ReasonClientIDRejected Reason = "client_id_rejected"
)

// Reasons lists every reason, so that a counter can be created for each at start.
func Reasons() []Reason {
	return []Reason{
		ReasonNotMQTT, ReasonBadLength, ReasonTooLarge, ReasonBadProtocolName, ReasonBadLevel,
		ReasonMalformed, ReasonProtocolError, ReasonBadUTF8, ReasonClientIDRejected,
	}
}

// ParseError is a packet that was refused. It holds no byte of the packet.
type ParseError struct {
	Reason  Reason
	Refusal Refusal // what to answer; zero where nothing can be answered
	// Version is the client's, 0 when it was not readable.
	Version Version
	// Code is the 5.0 reason code to answer with, 0 = close silently.
	Code byte
	// ReplyFor3x is the 3.x return code to answer with, 0 = close silently.
	ReplyFor3x byte
	// MaximumPacketSize is the client's limit for the answer, 0 = none known.
	MaximumPacketSize uint32
	// Detail says for people what was wrong; always a fixed text.
	Detail string
}

// Error gives reason and detail.
func (e *ParseError) Error() string { return "mqtt " + string(e.Reason) + ": " + e.Detail }

// AppendReply appends the CONNACK that answers the refused CONNECT in the
// client's own version, or nothing where the connection is to be closed
// without a word.
func (e *ParseError) AppendReply(dst []byte) []byte {
	return AppendConnack(dst, e.Version, e.Refusal, "", "", e.MaximumPacketSize)
}

func newParseError(reason Reason, refusal Refusal, v Version, detail string) *ParseError {
	form := refusal.findForm()
	return &ParseError{
		Reason: reason, Refusal: refusal, Version: v, Detail: detail, Code: form.code, ReplyFor3x: form.code3x,
	}
}
