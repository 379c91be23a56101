//go:build integration

package console

import (
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestTrace follows a device that is connected through another gateway, first without payloads.
func TestTrace(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	s.assign("pump-7", "west")
	d := s.connect("pump-7", 1)
	message := harness.Message{Topic: "up/" + evil + "/\u202egnp.exe", Payload: []byte("level\x1b[2J\x00\n" + evil), QoS: 1}
	for _, w := range windows {
		b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
		b.open("/devices/pump-7")
		b.clicks("Start trace")
		b.sees("already connected")
		s.must(d.Publish(s.ctx, message))
		b.sees("in PUBLISH", `\u202egnp.exe`, "out PUBACK")
		b.seesNot("payload=")
		b.clicks("Stop trace")
		b.sees("Stopped: ")

		b.clicks("Trace with payloads")
		b.sees("Tracing: ", "already connected")
		s.must(d.Publish(s.ctx, message))
		s.must(d.Publish(s.ctx, harness.Message{Topic: "up/raw", Payload: []byte{0xff, 1}}))
		b.sees(`payload="level\u001b[2J\u0000\n`, "payload_hex=ff01")
		b.looksAt(w, "trace")
	}
}
