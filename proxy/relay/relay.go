package relay

import (
	"time"

	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// The two directions, as indexes; also the two ends: the device is the source of the first one, its node of the other.
const (
	FromDevice = 0
	ToDevice   = 1
)

// Pair is a device and its broker node.
type Pair struct {
	// Device and Upstream are connections of one loop. The session owns both from Adopt on.
	Device, Upstream *event.Conn
	// Framer has followed what the device sent between its CONNECT and what Start is given; the zero value: nothing.
	Framer mqtt.Framer
	// Tally is where packets and bytes are counted; nil: nowhere.
	Tally *Tally
	// Rules in place of DefaultRules; nil: those.
	Rules *Rules
	// Owner is told of the end.
	Owner Owner
}

// Owner of a session.
type Owner interface {
	// SessionEnded is called once, on the session's loop, when both connections are closed. It is never called from within
	// Start, and not at all when event.Group.Close ended the session.
	SessionEnded(s *Session, st Stats)
	// NodeLate is called at most once before that, on the session's loop, when the device has left with a DISCONNECT and the node has not closed soon
	// after it. The session goes on only for the node.
	NodeLate(s *Session)
}

// NodeWatcher is an Owner that wants to know when the node has closed while the device's connection lingers.
type NodeWatcher interface {
	// NodeClosed is called on the session's loop before SessionEnded, possibly more than once.
	NodeClosed(Cause)
}

// Stats is the account of a session that has ended.
type Stats struct {
	FromDevice, ToDevice uint64 // bytes of each direction
	Cause                Cause
	Err                  error // what reading gave, for a Cause that is a reset; nil if the break was noticed otherwise
	Boundary             bool  // all packets of the Ending were placed on packet boundaries, and taken
}

// Rules are how long things may take.
type Rules struct {
	Linger      time.Duration // for one direction after the other has ended
	BrokenWait  time.Duration // for the other side to answer an end that is no half-close, or to acknowledge something of what came before a reset; Linger bounds all of that
	NodeWait    time.Duration // for the node to close after a DISCONNECT, before the gateway does
	Boundary    time.Duration // for a packet boundary
	ClosingWait time.Duration // for a side to close after the packet of an Ending
	AnswerWait  time.Duration // for a sign of life from the device before an Ending that suppresses its will; 0: none is needed
}

// DefaultRules are the rules of sessions that have none.
func DefaultRules() Rules {
	return Rules{Linger: 30 * time.Second, BrokenWait: 5 * time.Second, NodeWait: 3 * time.Second, Boundary: time.Second, ClosingWait: time.Second, AnswerWait: 3 * time.Second}
}

var defaultRules = DefaultRules()

// Ending is how a session is ended on purpose. A packet goes to its side at the next packet boundary, in place of what would
// have come behind it: a DISCONNECT to the broker node suppresses the will. A side without one is just closed, and so is the
// node of a device that gives no sign of life: its will is true.
type Ending struct {
	Cause                Cause
	ToDevice, ToUpstream []byte
}

// Cause is why a session ended.
type Cause uint8

// The causes.
const (
	CauseDeviceEnd     Cause = iota + 1 // the device ended its stream
	CauseUpstreamEnd                    // the broker node ended its stream
	CauseDeviceReset                    // the device's connection broke
	CauseUpstreamReset                  // the broker node's connection broke
	CauseShutdown                       // the gateway is closing
	CauseMoved                          // the device belongs elsewhere now, or is blocked
	CauseClosed                         // an operator closed this session
	CauseDrained                        // the gateway is being drained
	CauseDuplicate                      // the device has a newer session at another node
	causes
)

var causeNames = [causes]string{"unknown", "device_end", "upstream_end", "device_reset", "upstream_reset", "shutdown", "moved", "closed", "drained", "duplicate"}

// String gives a metric label such as "device_end".
func (c Cause) String() string {
	if c >= causes {
		c = 0
	}
	return causeNames[c]
}

// Causes lists every cause, so that a counter can be created for each at start.
func Causes() []Cause {
	all := make([]Cause, 0, causes-1)
	for c := CauseDeviceEnd; c < causes; c++ {
		all = append(all, c)
	}
	return all
}

// endCause and resetCause name the end of a direction's source.
func endCause(direction int) Cause   { return CauseDeviceEnd + Cause(direction) }
func resetCause(direction int) Cause { return CauseDeviceReset + Cause(direction) }

// Counts of both directions, by FromDevice and ToDevice.
type Counts [2]mqtt.Counts
