package application

import (
	"fmt"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// drainQueue lets east send a queue for a device at west through the window of EMQX. The gateway handles the first
// unseen messages as fast as they come, so it cannot tell that they were queued.
func (w *world) drainQueue(length, unseen int) {
	east, west := w.east.link(), w.west.link()
	var queue []packet.Publish
	for i := range length {
		queue = append(queue, packet.Publish{ID: uint16(i + 1), QoS: 1, Topic: []byte("devices/w/inbox"), Payload: fmt.Append(nil, i)})
	}
	cross := func(messages []packet.Publish) {
		for _, m := range messages {
			west.acknowledge(west.expectMessage(string(m.Payload)).ID)
		}
		for _, m := range messages {
			east.expectAck(mqtt.PUBACK, m.ID, 0)
		}
	}
	for i := range unseen {
		east.send(&queue[i])
		cross(queue[i : i+1])
	}
	w.east.sendQueue(queue[unseen:], emqxWindow)
	pass(10 * time.Millisecond)
	cross(queue[unseen:])
	pass(time.Second)
}

func TestFullQueueOfAConnectedMemberIsReported(t *testing.T) {
	for _, tc := range []struct {
		length, unseen int
		reported       bool
	}{{usualQueue / 2, 0, false}, {usualQueue + emqxWindow, 0, true}, {usualQueue + emqxWindow, 100, true}} {
		runShare(t, "devices/+/inbox", func(t *testing.T, w *world, sh *Share, _ *broker) {
			w.drainQueue(tc.length, tc.unseen)
			m := findMember(sh, "east")
			wantEqual(t, fmt.Sprintf("a loss is reported for %+v", tc), m.Loss != "", tc.reported)
			wantEqual(t, "warning", m.Warning, "")
		})
	}
}
