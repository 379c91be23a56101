package proxy

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

func TestReturningBrokerHoldsDevicesOncePerOutage(t *testing.T) {
	b, leg, now := &returningBrokers{}, fsm.Leg{Cluster: 1}, time.Now()
	for i, step := range []struct {
		first, second int64 // when each of two shared topics lost the broker
		after         time.Duration
		holds         bool
	}{
		{0, 0, 0, false}, {1, 2, time.Hour, true}, {1, 0, maxSubscriberWait / 2, true}, {1, 0, maxSubscriberWait / 2, false},
		{1, 3, 0, true}, {0, 0, 0, false},
	} {
		b.followTopology(&fsm.Topology{SharedTopics: []*fsm.SharedTopic{
			{Members: []fsm.ShareMember{{Leg: leg, AwayMicros: step.first}}},
			{Members: []fsm.ShareMember{{Leg: leg, AwayMicros: step.second}}},
		}})
		if now = now.Add(step.after); b.holdsAccepted(now, leg) != step.holds || b.holdsAccepted(now, fsm.Leg{Cluster: 2}) {
			t.Errorf("step %d: want %v for the lost broker, and false for another", i, step.holds)
		}
	}
}

func TestDevicePublishesOnlyOnceTheSharedTopicIsBack(t *testing.T) {
	t.Parallel()
	cfg := testConfig()
	cfg.ConnectTimeout = time.Minute
	w, b := oneCluster(t, cfg)
	leg, message := w.Topology().Cluster("west").Legs()[0], "\x30\x04\x00\x01tx"
	w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
	w.Write(&fsm.PutSharedTopic{Filter: "#"})
	w.Write(&fsm.NoteSharedTopic{ID: 1, Members: []fsm.ShareMember{{Leg: leg, AwayMicros: 1}}})
	eventually(t, "the outage", func() bool { return w.gw.returning.holdsAccepted(time.Now().Add(time.Hour), leg) })
	c := w.dial()
	if _, err := c.Write(append(packet3("a"), message...)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the CONNECT", func() bool { return len(b.seen()) > 0 })
	if time.Sleep(4 * newBrokerPoll); len(b.seen()[0].got()) > 0 {
		t.Fatal("the broker has the message")
	}
	w.Write(&fsm.NoteSharedTopic{ID: 1, Members: []fsm.ShareMember{{Leg: leg}}})
	expect(t, c, accept3)
	eventually(t, "the message", func() bool { return string(b.seen()[0].got()) == message })
}
