package duty

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

func TestFullTableOfSetsRaisesAnAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := tables.New(t, fsm.Policy{Kind: fsm.PolicyWeighted})
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		w.AddCluster("west", 1, tables.Up("w1", "h:1"))
		west := w.Topology().Cluster("west")
		at := fsm.Place{Cluster: west.ID, Node: west.Nodes[0].ID}
		carry := func(on bool) {
			spec := west.Spec
			spec.CarrySessions = on
			w.Write(&fsm.PutCluster{Name: "west", Spec: spec})
		}
		alarms := make(chan string, 1)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go (&Sets{Tables: w.Tables, SetAlarm: func(text string) {
			select {
			case <-alarms:
			default:
			}
			alarms <- text
		}}).Lead(ctx)
		expect := func(on bool) {
			t.Helper()
			time.Sleep(setsPause)
			synctest.Wait()
			if text := <-alarms; (text != "") != on {
				t.Fatalf("the alarm says %q", text)
			}
		}

		carry(true)
		expect(false)
		var keys []fsm.DeviceKey
		for i := 0; !w.SubscriptionSetsFull(); i++ {
			key := fsm.DeviceKey(fmt.Sprint("k", i))
			keys = append(keys, key)
			w.Write(&fsm.Bind{Bindings: []fsm.Binding{{Key: key, Cluster: at.Cluster, Node: at.Node}}})
			w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{{
				Owner: fsm.SessionOwner{Key: key}, At: at, Connect: true,
				Subscribe: []fsm.Subscription{{Filter: fmt.Sprint(strings.Repeat("x", 32000), i)}},
			}}})
		}
		expect(true)
		carry(false)
		expect(false)
		carry(true)
		w.Write(&fsm.RemoveDevices{Keys: keys[:2]})
		expect(false)
	})
}
