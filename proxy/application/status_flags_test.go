package application

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

// fixedRouter sends every message to some clusters.
type fixedRouter struct {
	*world
	to []fsm.ClusterName
}

func (r fixedRouter) Route(context.Context, string, bool, []fsm.ClusterName) ([]fsm.Leg, func(), error) {
	return r.Topology().LegsOf(r.to), nil, nil
}

func (w *world) connectRouted(to ...fsm.ClusterName) *peer {
	w.gateways[0].opts.Router = fixedRouter{w, to}
	return w.connect(0, 0)
}

func (w *world) expectFlags(want string) {
	w.t.Helper()
	pass(0)
	var got []string
	for _, f := range w.gateways[0].ListFailures() {
		wantEqual(w.t, "flagged with a remedy", f.Flagged && f.Remedy != "", true)
		got = append(got, fmt.Sprint(f.Count, " ", f.Reason))
	}
	slices.Sort(got)
	wantEqual(w.t, "flags", strings.Join(got, ", "), want)
}

func TestGroupTopicStaysFlaggedAndANewDeviceDoesNot(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connectRouted("east")
		w.connectDevice("by-rule", "east", false)
		for _, key := range []string{"plugs", "plugs", "new", "e", "by-rule"} {
			app.publish(0, "devices/"+key+"/power", "on")
		}
		w.expectFlags("1 unrecorded_key, 2 unrecorded_key")
		w.Assign("new", "east")
		w.expectFlags("2 unrecorded_key")
		wantText(t, w.gateways[0].ListFailures()[0].Detail, `"plugs", so it went only to east`)
	})
}

func TestManyNewKeysAreCountedTogether(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app, srv := w.connectRouted("east"), w.gateways[0]
		for i := range 1000 {
			app.sendRetained(fmt.Sprint("devices/", i, "/", strings.Repeat("x", maxEarlyBytes/1000)), "v")
		}
		pass(0)
		var sum uint64
		for _, f := range srv.ListFailures() {
			sum += f.Count
		}
		wantEqual(t, "flagged messages", sum, 1000)
		wantEqual(t, "early values are bounded", len(srv.ListEarlyValues()) < 500, true)
	})
}

func TestEarlyValueIsFlaggedWhenItsDeviceGetsAHome(t *testing.T) {
	for _, c := range []struct {
		to         []fsm.ClusterName
		last, want string
	}{
		{[]fsm.ClusterName{"east"}, "v", ""},
		{[]fsm.ClusterName{"west"}, "v", "1 retained_missed"},
		{[]fsm.ClusterName{"east", "west"}, "v", "1 retained_copies"},
		{[]fsm.ClusterName{"west"}, "", ""},
	} {
		runWorld(t, func(t *testing.T, w *world) {
			app := w.connectRouted(c.to...)
			app.sendRetained("devices/new/config", "first")
			app.sendRetained("devices/new/config", c.last)
			pass(0)
			wantEqual(t, "early values", len(w.gateways[0].ListEarlyValues()), len(c.last))
			w.Assign("new", "east")
			w.expectFlags(c.want)
			wantEqual(t, "early values", len(w.gateways[0].ListEarlyValues()), 0)
		})
	}
}

func TestRetainedChangeAtAStandbyIsFlagged(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		edit := func(name fsm.ClusterName, change func(*fsm.ClusterSpec)) {
			spec := w.Topology().Cluster(name).Spec
			change(&spec)
			w.Write(&fsm.PutCluster{Name: name, Spec: spec})
		}
		edit("east", func(s *fsm.ClusterSpec) { s.Standby = "west" })
		w.Bind("e", "east", "east")
		w.Bind("w", "west", "west")
		app := w.connectRouted("west")
		app.publish(0, stateOfE, "live")
		app.sendRetained("devices/w/state", "at home")
		app.sendRetained(stateOfE, "") // it reaches the home too
		w.expectFlags("")

		w.east.behave(behaviour{down: true})
		app.sendRetained(stateOfE, "v")
		app.sendRetained(stateOfE, "")
		w.expectFlags("2 retained_at_fallback")

		for _, name := range []fsm.ClusterName{"east", "west"} {
			edit(name, func(s *fsm.ClusterSpec) { s.CarrySessions, s.Channel.Kind = true, fsm.ChannelMQTT })
		}
		app.sendRetained(stateOfE, "carried")
		w.expectFlags("2 retained_at_fallback")
	})
}
