package application

import (
	"bytes"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// A Mosquitto bridge sets the highest bit of the protocol level in its CONNECT. Legs cannot pass that bit on, because they
// speak MQTT 5, which has subscription options for the same purpose.

// bridgeLane is the lane for the state of a bridge. No device has this key.
const bridgeLane fsm.DeviceKey = "\x00"

// addBridgeOptions spares a bridge the echo of its own messages, and lets it see the retain flag.
func (s *session) addBridgeOptions(f *fsm.ApplicationFilter) {
	if _, shared := packet.CutShare(f.Filter); s.connect.Bridge {
		f.NoLocal, f.RetainAsPublished = !shared, true // [MQTT-3.8.3-4]
	}
}

// isBridgeState reports whether a topic is the one on which a bridge says that it is connected. That message goes where
// its will says the opposite.
func (s *session) isBridgeState(topic []byte) bool {
	return s.connect.Bridge && s.connect.HasWill && bytes.Equal(topic, s.connect.Will.Topic)
}

// warnOfBridgeState notes that a broker has refused the state of a bridge. That raises no alarm, because most access rules
// forbid $SYS, and no message of a device depends on it. The caller holds s.mu.
func (s *session) warnOfBridgeState(refusal string) {
	for _, l := range s.legs {
		if l.carriesWill() {
			l.warning = refusal + "; allow that topic, or set notifications_local_only in the bridge"
		}
	}
}
