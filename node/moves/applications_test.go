package moves

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

var billing = fsm.ApplicationID{Listener: "apps", ClientID: "billing"}

// putApplication writes an absent application that lists a cluster, and is subscribed at another one or the same.
func (w *world) putApplication(lists, subscribed fsm.ClusterName) {
	a := fsm.Application{
		ID: billing, Clusters: []fsm.ClusterName{lists}, Filters: []fsm.ApplicationFilter{{Filter: "#"}},
		Left: time.Now().UnixMilli(), ExpirySeconds: 60,
	}
	a.FollowLegs(w.Topology().Cluster(subscribed).Legs(), 64)
	for i := range a.Legs {
		a.Legs[i].Subscribed = true
	}
	w.Write(&fsm.PutApplication{Application: a})
}

func TestMoveWaitsForApplications(t *testing.T) {
	for name, release := range map[string]func(*world){
		"subscribed": func(w *world) { w.putApplication("*", "east") },
		"not listed": func(w *world) { w.putApplication("west", "west") },
		"removed":    func(w *world) { w.Write(&fsm.RemoveApplication{ID: billing}) },
		"expired":    func(*world) { time.Sleep(time.Minute) },
		"forced":     func(w *world) { w.Write(&fsm.ChangeMove{Move: 1, Action: fsm.MoveResume, Force: true}) },
	} {
		play(t, 20, func(w *world) {
			w.putApplication("*", "west")
			if p, err := w.moves.PlanMove(w.t.Context(), westToEast(100)); !strings.Contains(fmt.Sprint(p), "would wait") {
				t.Errorf("dry run: %+v, %v", p, err)
			}
			id := w.start(westToEast(100))
			time.Sleep(10 * time.Second)
			m := moveJSON(w.Move(id))
			if _, east := w.count(); east != 0 || m.State != "waiting" || !strings.Contains(m.Reason, `"billing"`) {
				t.Errorf("%d devices have moved: %+v", east, m)
			}
			release(w)
			time.Sleep(20 * time.Second)
			if _, east := w.count(); east != 20 {
				t.Errorf("%s: %+v", name, w.Move(id))
			}
		})
	}
}

func TestRevertWaitsForApplications(t *testing.T) {
	play(t, 20, func(w *world) {
		id := w.start(westToEast(100))
		w.until(id, in(fsm.MoveDone))
		w.putApplication("*", "east")
		w.Write(&fsm.ChangeMove{Move: id, Action: fsm.MoveRevert})
		time.Sleep(10 * time.Second)
		if west, _ := w.count(); west != 0 || moveJSON(w.Move(id)).State != "waiting" {
			t.Errorf("%+v", w.Move(id))
		}
		w.putApplication("*", "west")
		w.until(id, in(fsm.MoveReverted))
	})
}

func TestDryRunWarnsOfTheOrderForAnAbsentApplication(t *testing.T) {
	play(t, 20, func(w *world) {
		w.putApplication("*", "east")
		for _, want := range []bool{true, false} {
			p, err := w.moves.PlanMove(w.t.Context(), westToEast(100))
			if strings.Contains(fmt.Sprint(p.Warnings), `absence of 1 application ("billing")`) != want {
				t.Errorf("dry run: %+v, %v", p, err)
			}
			connected := w.Topology().Applications[0].Clone()
			connected.Left = 0
			w.Write(&fsm.PutApplication{Application: *connected})
		}
	})
}
