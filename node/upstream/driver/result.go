package driver

import "errors"

// Message is a command with everything filled in.
type Message struct {
	ID      string
	Topic   string
	Payload []byte
	QoS     uint8
	Expiry  uint32 // seconds, 0 for none
	Retain  bool
	// ResponseTopic is where the device should reply, with ID as correlation data. Empty: nobody waits.
	ResponseTopic string
}

// Outcome is what is known about a command after it was handed over. The set is closed; the texts are the API's.
type Outcome string

// The outcomes.
const (
	Dispatched   Outcome = "dispatched"    // the broker took it, and the device is subscribed
	NoSubscriber Outcome = "no_subscriber" // the broker took it, and the device is not subscribed
	Accepted     Outcome = "accepted"      // the broker took it and does not tell more; the device is not known to be away
	Offline      Outcome = "offline"       // the broker took it, and it or the gateways say that the device is not connected
	Retained     Outcome = "retained"      // the broker keeps it, and the device is not connected or not subscribed
	Rejected     Outcome = "rejected"      // certainly not taken: refused here or by the broker, or never handed over
	Unknown      Outcome = "unknown"       // it may or may not have been taken: no answer in time
)

// Result is the outcome with a sentence for people, in Turnout's own words.
type Result struct {
	Outcome Outcome
	Detail  string
}

// CredentialsRefused is the detail of a message that was rejected because of the channel's credential.
const CredentialsRefused = "channel credentials refused"

// Reject returns the result for a message that was certainly not taken.
func Reject(detail string) Result { return Result{Outcome: Rejected, Detail: detail} }

// RejectUnreachable is the result when a channel was never reached.
func RejectUnreachable(err error) Result {
	var e *Error
	switch {
	case ClassOf(err) == ClassRefusedAddress:
		return Reject("channel unreachable: upstream.allow does not allow its address")
	case (errors.Is(err, ErrNoTLS) || errors.Is(err, errAllAddresses)) && errors.As(err, &e):
		return Reject("channel unreachable: " + e.Detail)
	}
	return Reject("channel unreachable")
}
