package carry

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// The old broker has queued 0, and has missed 2 while the topic changed gateways.
func TestGroupMessagesWithQoS0ComeOnceAndInOrder(t *testing.T) {
	for filter, fromOld := range map[string]string{"rooms/#": "0", "others/#": "0134"} {
		w := newWorld(t, mqtt.V5, 1)
		w.tables.Write(&fsm.PutSharedTopic{Filter: filter})
		makeMessage := func(digit rune) []byte {
			return mqtt.AppendPublish(nil, mqtt.V5, mqtt.Publish{Topic: []byte("rooms/all"), Payload: []byte{byte(digit)}})
		}
		device, east, west := w.beginMove()
		for _, digit := range "123" {
			east.send(makeMessage(digit))
		}
		await.True(t, "the new broker's messages", func() bool {
			return w.inspect(func(t *transfer) bool { return t.layer.received == 3 })
		})
		for _, digit := range "0134" {
			west.send(makeMessage(digit))
		}
		w.finishDrain(west)
		east.send(makeMessage('4'))
		for _, digit := range fromOld + "1234" {
			device.expect(makeMessage(digit))
		}
		device.expectNothing()
	}
}
