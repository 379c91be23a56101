package carry

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// acceptSweep plays a Mosquitto that sends some messages between its CONNACK and its PINGRESP.
func (w *world) acceptSweep(messages ...[]byte) *peer {
	w.Helper()
	_ = w.ports["west"].SetDeadline(time.Now().Add(patience))
	conn, err := w.ports["west"].Accept()
	w.check(err)
	p := &peer{w: w, name: "west", conn: conn, packets: make(chan []byte, 8)}
	w.Cleanup(p.close)
	_ = conn.SetReadDeadline(time.Now().Add(patience))
	first := make([]byte, 1024)
	n, err := conn.Read(first) // like VerneMQ, it overlooks what comes together with the CONNECT
	w.check(err)
	c, err := mqtt.ParseConnect(first[:min(n, 2+int(first[1]))], true)
	if err != nil || c.Version != mqtt.V5 || c.CleanStart || c.HasWill || c.SessionExpiry != math.MaxUint32 ||
		!bytes.Contains(c.Properties, largestWindow) || string(c.Password) != "secret" {
		w.Fatalf("the sweep begins with %v, %v", c, err)
	}
	p.send([]byte{0x20, 3, 1, 0, 0}, bytes.Join(messages, nil))
	go p.readPackets()
	return p
}

// stall plays a Mosquitto whose queue stays hidden, however it is nudged.
func (p *peer) stall() {
	p.w.Helper()
	p.grant(2)
	p.grant(2)
	p.next() // its access rules drop the marker
	for range nudges {
		p.grant(2)
	}
}

func TestSweepKeepsMessagesBehindALongStall(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	w.shorten(&w.carrier.timing.retry)
	device, _, west := w.beginMove()
	west.stall()
	w.answerDialect("west", true)
	hidden := mqtt.Publish{Topic: []byte(commands), Payload: []byte("hidden"), QoS: 1, ID: 2000}
	w.acceptSweep(mqtt.AppendPublish(nil, mqtt.V5, hidden)).expect(mqtt.ClientDisconnect(mqtt.V5))

	west = w.resume("west")
	west.send(w.connack(true, 0), w.message(1, 2000, "hidden"))
	device.expect(w.message(1, 2000, "hidden"))
	device.send(acked(mqtt.PUBACK, 2000))
	west.expect(acked(mqtt.PUBACK, 2000))
	west.stall()
	w.expectDeletion(west)
	w.expectOutcome("west", fsm.CarryDone)
}

func TestSweepDeletesAnEmptySession(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	_, _, west := w.beginMove()
	west.stall()
	w.answerDialect("west", true)
	w.acceptSweep(resend(mqtt.AppendPublish(nil, mqtt.V5, groupMessage(1)))).expect(sessionEnd)
	w.expectOutcome("west", fsm.CarryDone)
}
