package application

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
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
	}{{usualQueue / 2, 0, false}, {usualQueue + emqxWindow, 0, true}, {usualQueue + emqxWindow, 100, true}, {3 * usualQueue, 0, true}} {
		runShare(t, "devices/+/inbox", func(t *testing.T, w *world, sh *Share, _ *broker) {
			w.drainQueue(tc.length, tc.unseen)
			m := findMember(sh, "east")
			wantEqual(t, fmt.Sprintf("a loss is reported for %+v", tc), m.Loss != "", tc.reported)
			wantEqual(t, "warning", m.Warning, "")
		})
	}
}

// refusedKey, as world.eastCounts, makes the API fail.
var refusedKey = new([2]uint64)

func (w *world) countDrops(_ context.Context, c *fsm.Cluster, _ string) (dropped, sent uint64, _ error) {
	if counts := w.eastCounts.Load(); counts != nil && c.Name == "east" {
		if counts == refusedKey {
			return 0, 0, errors.New("unauthorized")
		}
		return counts[0], counts[1], nil
	}
	return 0, 0, errors.ErrUnsupported
}

func TestBrokersCountReplacesTheGuess(t *testing.T) {
	const full = usualQueue + emqxWindow
	for name, tc := range map[string]struct {
		length int
		counts *[2]uint64
		loss   string
	}{
		"a small limit":           {200, &[2]uint64{7, 200}, "dropped 7 messages"},
		"the usual limit":         {full, &[2]uint64{468, full}, "dropped 468 messages"},
		"a large limit":           {full, &[2]uint64{0, full}, ""},
		"the count is never new":  {full, &[2]uint64{0, 0}, "may have dropped"},
		"the API stops answering": {full, refusedKey, "may have dropped"},
	} {
		t.Run(name, func(t *testing.T) {
			runShare(t, "devices/+/inbox", func(t *testing.T, w *world, sh *Share, _ *broker) {
				w.eastCounts.Store(&[2]uint64{})
				pass(time.Minute / 2)
				w.drainQueue(tc.length, 0)
				pass(15 * time.Second)
				wantEqual(t, "loss before the count is new", findMember(sh, "east").Loss, "")
				w.eastCounts.Store(tc.counts)
				pass(countLag)
				m := findMember(sh, "east")
				wantText(t, m.Loss, tc.loss)
				wantEqual(t, "nothing is reported", m.Loss+m.Warning == "", tc.loss == "")
			})
		})
	}
}

func TestEachDropCountsOnce(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, w *world, sh *Share, _ *broker) {
		wantDropped := func(sh *Share, count, want uint64) {
			t.Helper()
			w.eastCounts.Store(&[2]uint64{count})
			pass(12 * time.Second)
			wantEqual(t, "dropped", findMember(sh, "east").Dropped, want)
		}
		wantDropped(sh, 5, 5)
		wantDropped(sh, 8, 8)
		sh.Close()
		next := w.gateways[1].OpenShare(w.Topology().SharedTopic("groups/#"), sh.opts)
		defer next.Close()
		wantDropped(next, 10, 10)

		w.east.mu.Lock()
		clear(w.east.sessions)
		w.east.mu.Unlock()
		w.eastCounts.Store(nil)
		w.east.behave(behaviour{down: true})
		w.east.behave(behaviour{})
		pass(5 * time.Second)
		wantDropped(next, 12, 22)
	})
}

func TestFailingAPIIsReportedAndAskedAgain(t *testing.T) {
	runShare(t, "devices/+/inbox", func(t *testing.T, w *world, sh *Share, _ *broker) {
		w.eastCounts.Store(refusedKey)
		pass(time.Minute)
		wantEqual(t, "problem without a queue", findMember(sh, "east").Problem, "")
		w.drainQueue(100+emqxWindow, 0)
		pass(5 * time.Minute)
		wantText(t, findMember(sh, "east").Problem, "unauthorized")
		w.eastCounts.Store(&[2]uint64{468, 100 + emqxWindow})
		pass(6 * time.Second)
		m := findMember(sh, "east")
		wantEqual(t, "after the repair", fmt.Sprint(m.Dropped, m.Problem), "468")
	})
}

func TestQueueAtTheStartWaitsForTheCount(t *testing.T) {
	runShare(t, "devices/+/inbox", func(t *testing.T, w *world, sh *Share, _ *broker) {
		sh.Close()
		w.eastCounts.Store(&[2]uint64{0, usualQueue})
		next := w.gateways[1].OpenShare(w.Topology().SharedTopic("devices/+/inbox"), sh.opts)
		defer next.Close()
		pass(time.Millisecond)
		w.drainQueue(usualQueue, 0)
		pass(time.Minute)
		wantEqual(t, "loss", findMember(next, "east").Loss, "")
	})
}
