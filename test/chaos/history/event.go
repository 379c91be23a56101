// Package history is what everybody who takes part in a chaos run writes down: broker nodes what reached them, devices what they tried and got,
// clients of the admin API what they were told, the nemesis what it broke. Each writer appends lines of JSON to a file of its own, stamped by the
// monotonic clock of the one machine that all of them run on, so that the events of all files have one order.
//
// A line is written before what it is about can be seen from outside: a broker notes a message before it acknowledges it. A writer that is killed
// loses at most its last line, half written, which Read leaves out.
//
// The package refuses to judge; the checker does.
package history

import (
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/test/linear"
)

// Kind says what happened.
type Kind string

// What a broker node writes.
const (
	BrokerStart   Kind = "broker-start"   // the node is up
	BrokerConnect Kind = "broker-connect" // a CONNECT, before CONNACK
	BrokerMessage Kind = "broker-message" // a message of a device, before PUBACK
	BrokerSent    Kind = "broker-sent"    // a message to a device, before it is written
	BrokerAcked   Kind = "broker-acked"   // PUBACK of a device
	BrokerEnd     Kind = "broker-end"     // the end of a session

	BrokerServing  Kind = "broker-serving"  // twice a second while the node runs
	BrokerRefusing Kind = "broker-refusing" // the same while it refuses all credentials
	BrokerCommand  Kind = "broker-command"  // a gateway published the command Name, before PUBACK
)

// What a device writes.
const (
	Attempt  Kind = "attempt"  // it begins to connect
	Accepted Kind = "accepted" // CONNACK with success
	Refused  Kind = "refused"  // CONNACK with another code
	Failed   Kind = "failed"   // no CONNACK
	Sent     Kind = "sent"     // a message, before it is written
	Acked    Kind = "acked"    // PUBACK
	Received Kind = "received" // a message of the broker, before PUBACK
	Lost     Kind = "lost"     // the session broke
	Left     Kind = "left"     // the device ended the session itself, or the run is over
)

// What clients of the admin API write.
const (
	Write     Kind = "write"     // of the operator who moves devices, at its answer
	Operation Kind = "operation" // of the clients whose history must be linearizable
	Final     Kind = "final"     // the record of a device at one gateway, after healing
	Table     Kind = "table"     // index and checksum of the tables of one gateway, after healing
)

// Placed is an answer of the registry.
const Placed Kind = "placed"

// Targets of faults beside gateways and brokers.
const (
	Receiver   = "receiver" // of the webhook
	AllDevices = "all-devices"
)

// What the nemesis writes.
const (
	RunBegin   Kind = "run-begin"
	RunEnd     Kind = "run-end"     // faults are over, and everything has to be well from here on
	RestEnd    Kind = "rest-end"    // the load is about to end, and every device has to be connected
	FaultBegin Kind = "fault-begin" // before the fault
	FaultEnd   Kind = "fault-end"   // after it was taken back
	Settled    Kind = "settled"     // every gateway is ready and has the newest tables
	Unsettled  Kind = "unsettled"   // that did not come about in time
	LeftOut    Kind = "left-out"    // a fault that this machine cannot have
	Topology   Kind = "topology"    // a cluster or a node is about to be added or removed; Node is empty for a cluster
	GatewayAt  Kind = "gateway-at"  // which address a gateway has
	Registry   Kind = "registry"    // the registry places unknown devices in this run
	Standby    Kind = "standby"     // the devices of Cluster go to its standby, Name, until the fault is over
)

// Outcome is what the operator learned of a write.
type Outcome string

// The outcomes of a Write. Refusals that say that nothing was written are not recorded.
const (
	Done    Outcome = "done"
	Unknown Outcome = "unknown"
)

// What else than an assignment decides about the cluster of a device, as the Name of a Write.
const (
	ByRule = "rule" // its routing rule; without a Cluster the rule was removed
	ByMove = "move"
)

// Effect is what a fault keeps its targets from. A fault may have several.
type Effect string

// The effects of faults.
const (
	Serving Effect = "serving" // gateways: devices cannot connect through them, or not reliably
	Reach   Effect = "reach"   // gateways: they may not reach broker nodes
	Peers   Effect = "peers"   // gateways: they may not reach each other, or cannot write
	Restart Effect = "restart" // gateways: their tables are read from disk again
	Ended   Effect = "ended"   // gateways: their process is gone, which whoever speaks to them learns at once
	Wiped   Effect = "wiped"   // gateways: their data is deleted
	Node    Effect = "node"    // broker nodes: gone, down, or draining

	HandOver Effect = "hand-over" // gateways: they change their process, and may not answer the others meanwhile
)

// Event is one line. Fields that do not belong to the kind are zero.
type Event struct {
	At     int64  `json:"at"` // nanoseconds of CLOCK_MONOTONIC
	Writer string `json:"by"`
	Kind   Kind   `json:"kind"`

	Device  string `json:"device,omitempty"`
	Attempt int    `json:"attempt,omitempty"` // of the device; stands in the user name of its CONNECT
	Session string `json:"session,omitempty"` // of a broker node, unique in the run
	Cluster string `json:"cluster,omitempty"`
	Node    string `json:"node,omitempty"`
	Gateway string `json:"gateway,omitempty"` // address that a CONNECT came from, or name of a gateway
	Seq     int    `json:"seq,omitempty"`     // of a message in its session and direction, from 1

	Call     int64    `json:"call,omitempty"` // of a Write: when it was sent
	Outcome  Outcome  `json:"outcome,omitempty"`
	Index    uint64   `json:"index,omitempty"`
	Version  uint64   `json:"version,omitempty"`
	Checksum string   `json:"checksum,omitempty"`
	Lagging  []string `json:"lagging,omitempty"` // of a Write: names of gateways that had not applied it; "*" for any

	Fault   int      `json:"fault,omitempty"` // number of the fault, from 1
	Name    string   `json:"name,omitempty"`  // of the fault
	Targets []string `json:"targets,omitempty"`
	Effects []Effect `json:"effects,omitempty"`
	Quorum  bool     `json:"quorum,omitempty"` // of FaultBegin: a majority of the voters is left that hear each other and can write

	GatewayID string      `json:"gateway_id,omitempty"`
	Rows      []Row       `json:"rows,omitempty"`
	Moves     *MoveCounts `json:"moves,omitempty"`

	Operation *linear.Operation `json:"operation,omitempty"`
	Text      string            `json:"text,omitempty"`
}

// Now returns the monotonic time of this machine, the same for every process on it.
func Now() int64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic(err) // cannot happen on Linux
	}
	return ts.Nano()
}

// Line shows the event for people, with its time since begin.
func (e Event) Line(begin int64) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%10.3fs %-14s %-8s", time.Duration(e.At-begin).Seconds(), e.Kind, e.Writer)
	add := func(name, value string) {
		if value != "" {
			fmt.Fprintf(&b, " %s=%s", name, value)
		}
	}
	number := func(name string, value int64) {
		if value != 0 {
			fmt.Fprintf(&b, " %s=%d", name, value)
		}
	}
	if e.Fault != 0 {
		fmt.Fprintf(&b, " #%d", e.Fault)
	}
	add("name", e.Name)
	add("targets", strings.Join(e.Targets, ","))
	add("device", e.Device)
	number("attempt", int64(e.Attempt))
	add("session", e.Session)
	add("cluster", e.Cluster)
	add("node", e.Node)
	add("gateway", e.Gateway)
	number("seq", int64(e.Seq))
	add("outcome", string(e.Outcome))
	number("index", int64(e.Index))
	number("version", int64(e.Version))
	add("checksum", e.Checksum)
	add("lagging", strings.Join(e.Lagging, ","))
	if e.Call != 0 {
		fmt.Fprintf(&b, " sent=%.3fs", time.Duration(e.Call-begin).Seconds())
	}
	if e.Operation != nil {
		fmt.Fprintf(&b, " %s", e.Operation)
	}
	add("text", e.Text)
	return b.String()
}
