package fsm

// CarryOutcome says what became of a session at a place that its device has left. The numbers are stored: never
// renumber them.
type CarryOutcome uint8

// Outcomes after which the old session waits for the device's next CONNECT.
const (
	CarryDue         CarryOutcome = 1 // the device has not connected since its home changed; only in counts
	CarryStarted     CarryOutcome = 2
	CarryUnreachable CarryOutcome = 3
	CarryRefused     CarryOutcome = 4
	CarryUnconfirmed CarryOutcome = 5
	CarryNotEmpty    CarryOutcome = 6
	CarryInterrupted CarryOutcome = 7
	CarryShared      CarryOutcome = 8
)

// Final outcomes.
const (
	CarryDone                 CarryOutcome = 16
	CarryNoSession            CarryOutcome = 17
	CarryCleanStart           CarryOutcome = 18
	CarryEnhancedAuth         CarryOutcome = 19
	CarryUnknownSubscriptions CarryOutcome = 20
	CarryFilterDenied         CarryOutcome = 21
	CarryNotNeeded            CarryOutcome = 22 // only in counts
	CarryAbandoned            CarryOutcome = 23

	outcomeBits = 5
)

var carryOutcomes = [1 << outcomeBits]struct{ name, text string }{
	CarryDue:                  {"not_connected", "the device has not connected since"},
	CarryStarted:              {"in_progress", "the carry is in progress, or its gateway stopped"},
	CarryUnreachable:          {"unreachable", "the old broker was down or slow"},
	CarryRefused:              {"refused", "the old broker refused the device's credentials"},
	CarryUnconfirmed:          {"unconfirmed", "a gateway did not confirm the switch"},
	CarryNotEmpty:             {"not_empty", "there is no proof that the old queue is empty"},
	CarryInterrupted:          {"interrupted", "a connection ended during the carry"},
	CarryShared:               {"shared", "the two brokers seem to share sessions"},
	CarryDone:                 {"carried", "subscriptions and queue were carried"},
	CarryNoSession:            {"no_session", "the device had no persistent session"},
	CarryCleanStart:           {"clean_start", "the device asked for a clean start"},
	CarryEnhancedAuth:         {"enhanced_authentication", "enhanced authentication cannot be replayed"},
	CarryUnknownSubscriptions: {"unknown_subscriptions", "the subscriptions were not known"},
	CarryFilterDenied:         {"filter_denied", "the new broker denied a filter"},
	CarryNotNeeded:            {"not_needed", "the session is already where the device belongs, or none is known"},
	CarryAbandoned:            {"abandoned", "the old broker was removed, or does not carry sessions"},
}

// Valid reports whether the outcome is one of the constants.
func (o CarryOutcome) Valid() bool { return int(o) < len(carryOutcomes) && carryOutcomes[o].name != "" }

// Waiting reports whether the old session may still hold messages for the device.
func (o CarryOutcome) Waiting() bool { return o != 0 && o < CarryDone }

// String returns the outcome as the API and the metrics spell it.
func (o CarryOutcome) String() string {
	if !o.Valid() {
		return "unknown"
	}
	return carryOutcomes[o].name
}

// Explain returns the outcome as a sentence.
func (o CarryOutcome) Explain() string {
	if !o.Valid() {
		return ""
	}
	return carryOutcomes[o].text
}

// RetainedOutcome says what became of a device's retained messages at a place that it has left. The numbers are stored.
type RetainedOutcome uint8

// The outcomes. Zero means that nobody has tried.
const (
	RetainedCopied    RetainedOutcome = 1
	RetainedConflict  RetainedOutcome = 2
	RetainedUnlisted  RetainedOutcome = 3
	RetainedFailed    RetainedOutcome = 4
	RetainedNoChannel RetainedOutcome = 5
	RetainedTooLarge  RetainedOutcome = 6
)

var retainedOutcomes = [1 << (8 - outcomeBits)]struct{ name, text string }{
	RetainedCopied:    {"copied", "all were copied"},
	RetainedConflict:  {"conflict", "some topics stayed behind or had another value; the gateway's log names them"},
	RetainedUnlisted:  {"unlisted", "some topics could not be listed; the gateway's log names them"},
	RetainedFailed:    {"failed", "a broker was down or slow, refused the channel, or did not store a value"},
	RetainedNoChannel: {"no_channel", "one of the clusters has no channel that can copy them"},
	RetainedTooLarge:  {"too_large", "the device has more retained data than a gateway copies"},
}

// String returns the outcome as the API and the metrics spell it.
func (o RetainedOutcome) String() string { return retainedOutcomes[int(o)%len(retainedOutcomes)].name }

// Explain returns the outcome as a sentence.
func (o RetainedOutcome) Explain() string { return retainedOutcomes[int(o)%len(retainedOutcomes)].text }
