package channel

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

type openSession struct{ mqttSession }

func (openSession) lost() <-chan struct{} { return nil }

func TestReplyThatTwoNodesDeliverAnswersOneCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := tables.New(t, fsm.Policy{Kind: fsm.PolicyWeighted})
		w.AddCluster("west", 1, tables.Up("a", "h:1"), tables.Up("b", "h:2"))
		waiting := make([]*PendingReply, 4)
		for i := range waiting {
			waiting[i] = &PendingReply{cancel: func() {}}
		}
		e := &echoes{tables: w.Tables}
		deliver := func(s *replySession, answered int) {
			t.Helper()
			s.receiveMessage(driver.Message{Topic: "t", Payload: []byte("ok")})
			if waiting[answered-1].payload == nil || waiting[answered].payload != nil {
				t.Fatalf("want %d answered commands", answered)
			}
		}
		var a, b replySession
		for _, s := range []*replySession{&a, &b} {
			s.mqttSession, s.cluster, s.echoes = openSession{}, w.Topology().Cluster("west").ID, e
			s.topics = map[string]*replyTopic{"t": {waiting: waiting}}
		}
		deliver(&a, 1)
		deliver(&b, 1)
		deliver(&b, 1) // the second reply
		deliver(&a, 2)
		time.Sleep(2 * echoTime)
		deliver(&b, 3)
	})
}
