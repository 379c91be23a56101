package locate

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

func (w *world) write(c fsm.Command) { w.writeAll(func(g *gateway) { g.Write(c) }) }

func (w *world) setPolicy(kind string, cluster fsm.ClusterName) {
	w.write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: kind, Cluster: cluster}})
}

func (w *world) setOtherTopics(kind string, cluster fsm.ClusterName) {
	w.write(&fsm.PutSettings{OtherTopics: &fsm.OtherTopics{Kind: kind, Cluster: cluster}})
}

// nameFirstChoice returns where a CONNECT of a key would go now.
func (w *world) nameFirstChoice(key string) string {
	e := w.explain(route.ExplainRequest{Key: fsm.DeviceKey(key)})
	return fmt.Sprint(e.Cluster, "/", e.Candidates[0].Name)
}

func TestUnseenDeviceFindsItsMessages(t *testing.T) {
	for kind, cluster := range map[string]fsm.ClusterName{fsm.PolicyCluster: "west", fsm.PolicyWeighted: ""} {
		play(t, func(w *world) {
			w.setPolicy(kind, cluster)
			for i := range 20 {
				key := fmt.Sprint("new-", i)
				w.expect("devices/"+key+"/config", w.nameFirstChoice(key))
			}
			if n := w.gateways[0].Len(); n != 1 {
				w.Errorf("%d records", n)
			}
		})
	}
}

func TestLeastLoadedMayChooseAnyCluster(t *testing.T) {
	play(t, func(w *world) {
		w.write(&fsm.RaiseFeatures{Level: fsm.Level7})
		w.writeAll(func(g *gateway) {
			g.AddCluster("closed", 0, fsm.NodeChange{Name: "c1", Address: "h:9", State: fsm.NodeUp})
		})
		w.setPolicy(fsm.PolicyCluster, "west")
		inWest := w.nameFirstChoice("new")
		w.setPolicy(fsm.PolicyLeastLoaded, "")
		w.expect("devices/new/config", inWest+" east/e1")

		w.write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyAsk, URL: "https://registry.test", Fallback: fsm.PolicyWeighted}})
		w.expect("devices/new/config", fsm.ErrUnknownDevice)
	})
}

func TestRulesGiveAHome(t *testing.T) {
	play(t, func(w *world) {
		putRule := func(name fsm.RuleName, m fsm.RuleMatch, cluster fsm.ClusterName, node fsm.NodeName) {
			w.write(&fsm.PutRule{Rule: fsm.Rule{Name: name, Match: m, Action: fsm.RuleCluster, Cluster: cluster, Node: node}})
		}
		putRule("pumps", fsm.RuleMatch{Key: "pump-*"}, "west", "w3")
		w.expect("devices/pump-8/cmd", "west/w3")
		w.expect("devices/valve/cmd", fsm.ErrUnknownDevice)
		putRule("first", fsm.RuleMatch{Listener: "first"}, "east", "")
		w.expect("devices/valve/cmd", "east/e1") // no other way lets it connect
		putRule("second", fsm.RuleMatch{Listener: "second"}, "west", "w2")
		w.expect("devices/valve/cmd", fsm.ErrUnknownDevice) // it may be either tenant's
		w.lists = []fsm.ClusterName{"east"}
		w.expect("devices/valve/cmd", "east/e1")
		w.expect("devices/pump-8/cmd", fsm.ErrUnlistedCluster)
	})
}

func TestGroupTopicThatLooksLikeADevice(t *testing.T) {
	const group, everywhere = "devices/plugs/POWER", "east/e1 west/w1 west/w2 west/w3"
	play(t, func(w *world) {
		w.setOtherTopics(fsm.OtherTopicsCluster, "east")
		w.expect(group, "east/e1")
		w.setPolicy(fsm.PolicyCluster, "west")
		w.expect(group, "east/e1 "+w.nameFirstChoice("plugs"))
		w.setOtherTopics(fsm.OtherTopicsAll, "")
		time.Sleep(settleTime)
		w.expectFromMemory(group, everywhere)
		w.expect("devices/a/cmd", "west/w1")
		w.connect(1, "unrecorded", "unrecorded", "west/w2")
		w.expect("devices/unrecorded/cmd", "west/w2")

		w.gateways[2].cut.Store(true)
		time.Sleep(settleTime)
		w.expect(group, everywhere)
		w.expect("devices/a/cmd", fsm.ErrPlaceUncertain)
	})
}

// expectLatest takes the names of legs. It asks other gateways only if the router is not sure, and reports whether it did.
func (w *world) expectLatest(want string) (asked bool) {
	w.Helper()
	legs, _, sure := w.router.FindLatest(w.Context(), "a", false)
	if !sure {
		legs, _, _ = w.router.FindLatest(w.Context(), "a", true)
	}
	var names []string
	for _, leg := range legs {
		names = append(names, w.gateways[0].Topology().LegName(leg))
	}
	if !slices.Equal(names, strings.Fields(want)) {
		w.Errorf("the latest place is %v, want %s", names, want)
	}
	return !sure
}

func TestLatestPlace(t *testing.T) {
	play(t, func(w *world) {
		w.write(&fsm.RaiseFeatures{Level: fsm.Level7})
		if w.expectLatest("west/w1") {
			w.Error("gateways were asked about a device at home")
		}
		stray := w.connect(1, "a", "a", "west/w2")
		w.expectLatest("west/w2")
		if _, will, _ := w.router.FindLatest(w.Context(), "a", true); will != stray.Will {
			w.Errorf("the will is %d", will)
		}
		visit := fsm.SessionChange{Owner: fsm.SessionOwner{Key: "a"}, At: fsm.Place(stray.Place), Connect: true, Clean: true}
		w.write(&fsm.NoteSessions{Changes: []fsm.SessionChange{visit}})
		stray.NodeClosed(0)
		time.Sleep(settleTime)
		w.expectLatest("west/w2")
		home := w.connect(2, "a", "a", "west/w1") // before the note is gone
		w.expectLatest("west/w1")
		home.NodeClosed(0)
		w.writeAll(moveToEast)
		w.expectLatest("west/w2 east/e1")
		w.gateways[2].cut.Store(true)
		time.Sleep(settleTime)
		w.expectLatest("")
	})
}

func TestSharedValuesOfAMovedSleeperAreAtItsSession(t *testing.T) {
	play(t, func(w *world) {
		w.write(&fsm.RaiseFeatures{Level: fsm.Level7})
		w.carrySession(false)
		w.writeAll(moveToEast)
		w.expectLatest("west/w1 east/e1")
		w.write(&fsm.PutSharedTopic{Filter: "devices/+/note"})
		w.expectLatest("west/w1")
	})
}

func TestLatestPlaceOfADeviceWithoutANode(t *testing.T) {
	play(t, func(w *world) {
		w.writeAll(func(g *gateway) { g.Assign("new", "west") })
		legs, _, _ := w.router.FindLatest(w.Context(), "new", true)
		if want := w.gateways[0].Topology().Cluster("west").Legs(); !slices.Equal(legs, want) {
			w.Errorf("the latest place is %v, want %v", legs, want)
		}
	})
}
