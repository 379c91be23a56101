package mqtt

import (
	"iter"

	"github.com/turnout-mqtt/turnout/proxy/internal/wire"
)

// Property identifiers of MQTT 5.0 (§2.2.2.2) that this package names.
const (
	propPayloadFormat     = 0x01
	propResponseTopic     = 0x08
	propSessionExpiry     = 0x11
	propAssignedClientID  = 0x12
	propServerKeepAlive   = 0x13
	propAuthMethod        = 0x15
	propAuthData          = 0x16
	propRequestProblem    = 0x17
	propWillDelay         = 0x18
	propRequestResponse   = 0x19
	propServerReference   = 0x1C
	propReasonString      = 0x1F
	propReceiveMaximum    = 0x21
	propTopicAliasMaximum = 0x22
	propUser              = 0x26
	propMaximumPacketSize = 0x27
)

// Which properties a CONNECT and a will may carry (5.0 §3.1.2.11, §3.1.3.2): one
// bit for each identifier, all of which are below 64.
const (
	connectProperties uint64 = 1<<propSessionExpiry | 1<<propAuthMethod | 1<<propAuthData | 1<<propRequestProblem |
		1<<propRequestResponse | 1<<propReceiveMaximum | 1<<propTopicAliasMaximum | 1<<propUser | 1<<propMaximumPacketSize
	willProperties uint64 = 1<<propPayloadFormat | 1<<0x02 | 1<<0x03 | 1<<propResponseTopic | 1<<0x09 |
		1<<propWillDelay | 1<<propUser
)

// Properties is the property list of a 5.0 packet as it stood there, without
// its length.
type Properties []byte

// User yields the user properties, name and value, in their order. It stops at
// the first entry that cannot be read.
func (p Properties) User() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		for c := (wire.Cursor{Rest: p}); len(c.Rest) > 0; {
			if entry := c.TakeProperty(); c.Failed || entry.ID == propUser && !yield(entry.Text, entry.Value) {
				return
			}
		}
	}
}
