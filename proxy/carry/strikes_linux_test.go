package carry

import (
	"testing"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// A device gives up on a busy gateway and connects elsewhere. The gateway then reads the broker's close first.
func TestTakeoverCountsAgainstNoFilter(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	for range maxStrikes {
		device, east := w.arrive("east", false)
		west := w.resume("west")
		west.send(w.connack(true, 0))
		east.next()
		w.onLoop(func() { east.close(); device.close() })
		west.expect(mqtt.ClientDisconnect(mqtt.V5))
		west.close()
	}
	w.beginMove()
}
