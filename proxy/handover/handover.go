// Package handover gives the live sessions of a gateway to its successor, another process on the same host. Devices
// and brokers notice only a pause.
//
// The package turns sessions into bytes and descriptors and back. The caller carries both between the processes:
//
//	old process                       successor
//	                  <-- terms ---   [EncodeTerms]
//	[NewSender]       --- offer -->   [NewReceiver]
//	[Sender.Freeze]   --- batch -->   [Receiver.Prepare]
//	                  <-- ready ---
//	[Batch.Release]   ---- go ---->   [Prepared.Start]
//
// The last three steps repeat. Before "go", [Batch.Resume] and [Prepared.Discard] undo a batch without a trace. At no
// time may both processes use a socket: that would corrupt its stream and repeat TLS nonces.
//
// A batch can hold TLS keys and parts of messages. Never log or store one. proxy/DESIGN.md has the reasons.
package handover

import (
	"errors"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/carry"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/evict"
	"github.com/turnout-mqtt/turnout/proxy/internal/limit"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/proxy/websocket"
)

// Gateway is the data plane on either side of a hand-over. Only Log, Rules and Limits may be nil.
type Gateway struct {
	Listeners []Listener // in the order of the configuration
	Tables    *fsm.Tables
	Sessions  *session.Table
	Admission *budget.Admission
	Evictions *evict.Scheduler
	Carrier   *carry.Carrier
	Log       *connlog.Log
	Rules     *relay.Rules
	Limits    *limit.Limits
	Events    func() *event.Group // nil unless the gateway is open

	// For sending.
	Pending func() int      // connections that may still become sessions
	Hurry   func()          // shortens the wait for their CONNECTs
	Backlog func() []Record // records that are not written yet

	// For receiving.
	WebSocket func(listener uint8) *websocket.Options
	Tally     func(fsm.ClusterID) *relay.Tally
	Began     func(*session.Session) // ends the older of two sessions of a device; runs on the loop
	Enqueue   func(Record)
	Finished  func() // no more sessions will arrive
}

var (
	errClosed   = errors.New("the gateway is not open")
	errPortable = errors.New("connections can only be handed over on Linux")
)

func (g *Gateway) findLoops() ([]*event.Loop, error) {
	switch events := g.Events(); {
	case events == nil:
		return nil, errClosed
	case !events.CanFreeze():
		return nil, errPortable
	default:
		return events.Loops(), nil
	}
}

// runOn runs f on a loop and waits for it. It returns false if the loop has ended.
func runOn(loop *event.Loop, f func()) bool {
	done := make(chan struct{})
	if !loop.Post(func() { defer close(done); f() }) {
		return false
	}
	<-done
	return true
}
