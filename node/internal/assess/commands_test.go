package assess

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// A new kind of command needs an assessment, or a reason for having none.
func TestEveryKindOfCommandIsAssessedOrExempt(t *testing.T) {
	known := 0
	for number := range math.MaxUint16 {
		k := fsm.Kind(number)
		_, treated := treatments[k]
		exempt := exemptions[k] != ""
		if k.Known() {
			known++
		}
		if treated && exempt || (treated || exempt) != k.Known() {
			t.Errorf("kind %d: known %v, assessed %v, exempt %v", k, k.Known(), treated, exempt)
		}
	}
	if known == 0 {
		t.Error("no kind is known")
	}
}

func otherTopics(kind string, cluster fsm.ClusterName) *fsm.PutSettings {
	return &fsm.PutSettings{OtherTopics: &fsm.OtherTopics{Kind: kind, Cluster: cluster}}
}

func putRule(match fsm.RuleMatch, action string, cluster fsm.ClusterName) *fsm.PutRule {
	return &fsm.PutRule{Rule: fsm.Rule{Name: "r", Match: match, Action: action, Cluster: cluster}}
}

type changeCase struct {
	name   string
	change func(*world) fsm.Command // also prepares the world
	moved  string
	want   string
}

func runChanges(t *testing.T, cases []changeCase) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			checkAssessment(t, w.assess(c.change(w)), c.moved, c.want)
		})
	}
}

func checkAssessment(t *testing.T, found *client.Assessment, moved, want string) {
	t.Helper()
	got := ""
	for _, r := range found.Relocations {
		got += fmt.Sprintf("%d %s>%s", r.Devices, r.From, r.To)
	}
	if findings := summarize(t, found.Findings); got != moved || findings != want {
		t.Errorf("moved %q, want %q; findings %q, want %q", got, moved, findings, want)
	}
}

func TestHarmlessChangesHaveNoFindings(t *testing.T) {
	runChanges(t, []changeCase{
		{"assign", func(w *world) fsm.Command { w.connectApplication("*"); return assign("a", "east") }, "1 west>east", ""},
		{"assign a new device", func(*world) fsm.Command { return assign("new", "east") }, "", ""},
		{"assign to the same cluster", func(w *world) fsm.Command { w.leaveApplication("west"); return assign("a", "west") }, "", ""},
		{"return before the device woke", func(w *world) fsm.Command {
			w.write(w.putCluster("west", withNodes("w1")))
			w.write(w.putCluster("west", withoutCarrying))
			w.visit("e", "west", "w1", "devices/e/cmd")
			w.Assign("e", "east")
			return assign("e", "west")
		}, "1 east>west", ""},
		{"drain", func(w *world) fsm.Command { w.connectApplication("*"); return drain("w1") }, "3 west>west", ""},
		{"end a drain", func(w *world) fsm.Command {
			w.Write(drain("w1"))
			return &fsm.SetNode{Cluster: "west", Node: "w1"}
		}, "", ""},
		{"add a node", func(w *world) fsm.Command {
			w.connectApplication("*")
			return w.putCluster("west", withNodes("w1", "w2", "w3"))
		}, "", ""},
		{"add a cluster that gets no devices", func(w *world) fsm.Command {
			w.leaveApplication("*")
			return w.putCluster("north", withNodes("n1"))
		}, "", ""},
		{"remove an emptied cluster", func(w *world) fsm.Command {
			w.carryAllEast()
			w.connectApplication("*")
			return &fsm.RemoveCluster{Name: "west"}
		}, "", ""},
		{"remove a node that shares its sessions", func(w *world) fsm.Command {
			w.write(w.putCluster("west", func(s *fsm.ClusterSpec) { s.Sharing = fsm.SharingCluster }))
			w.leaveApplication("*")
			return w.putCluster("west", withNodes("w2"))
		}, "", ""},
		{"a rule for other devices", func(*world) fsm.Command {
			return putRule(fsm.RuleMatch{ClientID: "pump-*", Listener: "tls"}, fsm.RuleCluster, "east")
		}, "", ""},
		{"group topics that reach every cluster", func(w *world) fsm.Command {
			w.Write(otherTopics(fsm.OtherTopicsAll, ""))
			w.visit("a", "west", "w1", "groups/firmware")
			return assign("a", "east")
		}, "1 west>east", ""},
		{"block", func(*world) fsm.Command {
			return &fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: "a", Blocked: new(true)}}}
		}, "", ""},
		{"remove a connected application", func(w *world) fsm.Command {
			w.connectApplication("*")
			return &fsm.RemoveApplication{ID: billing}
		}, "", ""},
	})
}

func TestFindingsAboutSessions(t *testing.T) {
	removeWest, toEast := &fsm.RemoveCluster{Name: "west"}, assign("a", "east")
	runChanges(t, []changeCase{
		{"no carrying", func(w *world) fsm.Command {
			w.write(w.putCluster("west", withoutCarrying))
			return drain("w1")
		}, "3 west>west", "sessions_left 3 a,b,c"},
		{"no channel", func(w *world) fsm.Command {
			w.write(w.putCluster("east", func(s *fsm.ClusterSpec) { s.Channel.Kind = fsm.ChannelNone }))
			return toEast
		}, "1 west>east", "retained_left 1 a"},
		{"a channel that fails, and one that does not answer", func(w *world) fsm.Command {
			w.channel = func(c *fsm.Cluster) ([]string, error) {
				if c.Name == "west" {
					return []string{"check --channel-credential"}, nil
				}
				return nil, errors.New("timeout")
			}
			return toEast
		}, "1 west>east", "channel_fails 1 west; channel_untested 1 east"},
		{"unknown subscriptions", func(w *world) fsm.Command {
			w.note("a", fsm.SessionChange{At: w.place("west", "w1"), Incomplete: true})
			return drain("w1")
		}, "3 west>west", "subscriptions_unknown 1 a"},
		{"a device that never connected", func(w *world) fsm.Command {
			w.Assign("new", "west")
			return assign("new", "east")
		}, "1 west>east", "sessions_unplaced 1 new"},
		{"remove a cluster where sessions are due", func(w *world) fsm.Command {
			w.vacateWest()
			w.carry("a", "east", "e1", fsm.CarryDone)
			w.carry("b", "east", "e1", fsm.CarryUnreachable)
			return removeWest
		}, "", "sessions_abandoned! 3 b,c,d"},
		{"stop carrying while sessions are due", func(w *world) fsm.Command {
			w.Assign("a", "east")
			return w.putCluster("west", withoutCarrying)
		}, "", "sessions_abandoned! 1 a"},
		{"remove a node with sleeping, connected and clean devices", func(w *world) fsm.Command {
			w.wake("west", "w1", "b")
			w.visit("c", "west", "w1")
			return w.putCluster("west", withNodes("w2"))
		}, "3 west>west", "sessions_abandoned! 1 a; devices_stranded 1; sessions_left 2 b,c"},
		{"remove a node without carrying", func(w *world) fsm.Command {
			w.write(w.putCluster("west", withoutCarrying))
			return w.putCluster("west", withNodes("w1"))
		}, "1 west>west", "sessions_left 1 d"},
		{"rename the only node", func(w *world) fsm.Command {
			w.carryAllEast()
			w.leaveApplication("*")
			return w.putCluster("east", withNodes("E1"))
		}, "", "sessions_untracked 4 a,b,c,d"},
		{"delete a record of a device that keeps its broker", func(w *world) fsm.Command {
			w.carryAllEast()
			return &fsm.RemoveDevices{Keys: []fsm.DeviceKey{"a"}}
		}, "", "sessions_untracked 1 a"},
		{"remove a drained node without carrying", func(w *world) fsm.Command {
			w.write(w.putCluster("west", withoutCarrying))
			w.Write(drain("w2"))
			w.Assign("imported", "west")
			return w.putCluster("west", withNodes("w1"))
		}, "", "sessions_left 1 d; sessions_unplaced 1 imported"},
		{"remove a drained node of a clean device", func(w *world) fsm.Command {
			w.visit("d", "west", "w2")
			w.Write(drain("w2"))
			return w.putCluster("west", withNodes("w1"))
		}, "", "sessions_left 1 d"},
		{"remove the cluster of a clean device, which the tables refuse", func(w *world) fsm.Command {
			w.visit("x", "west", "w2")
			w.carryAllEast()
			w.Assign("x", "east")
			return removeWest
		}, "", "sessions_abandoned! 1 x"},
		{"drop a channel while sessions are due", func(w *world) fsm.Command {
			w.Assign("a", "east")
			return w.putCluster("east", func(s *fsm.ClusterSpec) { s.Channel.Kind = fsm.ChannelNone })
		}, "", "retained_left 1 a"},
		{"narrow the device topics while sessions are due", func(w *world) fsm.Command {
			w.Assign("a", "east")
			return &fsm.PutSettings{DeviceTopics: &fsm.DeviceTopicsChange{Templates: []fsm.TopicTemplate{"devices/{key}/cmd"}}}
		}, "", "retained_left 1 a"},
		{"make separate nodes not sticky", func(w *world) fsm.Command {
			w.vacateWest()
			w.Assign("a", "west")
			w.pin("a", "w1", false)
			return w.putCluster("west", func(s *fsm.ClusterSpec) { s.NotSticky, s.Sharing = true, fsm.SharingNone })
		}, "", "broker_replaced 1"},
		{"stop carrying during a move", func(w *world) fsm.Command {
			w.startMove()
			return w.putCluster("west", withoutCarrying)
		}, "", "sessions_left 4 a,b,c,d"},
		{"another address", func(w *world) fsm.Command {
			return w.putCluster("west", func(s *fsm.ClusterSpec) { s.Addresses["w2"] = "typo:1883" })
		}, "", "broker_replaced 1 d"},
		{"delete a record whose session is due", func(w *world) fsm.Command {
			w.vacateWest()
			return &fsm.RemoveDevices{Keys: []fsm.DeviceKey{"a"}}
		}, "", "sessions_left 1 a"},
		{"a standby without carrying", func(w *world) fsm.Command {
			return w.putCluster("west", func(s *fsm.ClusterSpec) { s.Standby, s.CarrySessions = "east", false })
		}, "", "sessions_left 4"},
		{"a standby without a quorum", func(w *world) fsm.Command {
			return w.putCluster("west", func(s *fsm.ClusterSpec) { s.Standby, s.StandbyWithoutQuorum = "east", true })
		}, "", "standby_split 1 west"},
		{"another identity", func(*world) fsm.Command {
			return &fsm.PutSettings{Identity: new("{username}"), Force: true}
		}, "", "destination_unknown 4"},
	})
}

func TestFindingsAboutRoutes(t *testing.T) {
	runChanges(t, []changeCase{
		{"a rule that moves", func(w *world) fsm.Command {
			w.write(w.putCluster("west", withoutCarrying))
			w.Assign("b", "west") // rules do not concern it
			return putRule(fsm.RuleMatch{Key: "/^[ab]$/"}, fsm.RuleCluster, "east")
		}, "1 west>east", "sessions_left 1 a"},
		{"a rule that refuses", func(*world) fsm.Command {
			return putRule(fsm.RuleMatch{Key: "a"}, fsm.RuleRefuse, "")
		}, "", "devices_refused 1 a"},
		{"a rule on the listener", func(*world) fsm.Command {
			return putRule(fsm.RuleMatch{Key: "a", Listener: "tls"}, fsm.RuleCluster, "east")
		}, "", "destination_unknown 1 a"},
		{"a policy for a cluster that is not sticky", func(w *world) fsm.Command {
			w.write(w.putCluster("west", func(s *fsm.ClusterSpec) { s.NotSticky = true }))
			return policyOf("east")
		}, "", "sessions_unrecorded 1 west"},
		{"remove the node of pins", func(w *world) fsm.Command {
			w.carryAllEast()
			w.Assign("p", "west")
			w.Assign("q", "west")
			w.write(w.putCluster("west", withoutCarrying))
			w.pin("p", "w2", true)
			w.pin("q", "w2", false)
			return w.putCluster("west", withNodes("w1"))
		}, "1 west>west", "pin_locks_out! 1 p; sessions_left 1 q; pins_lost 1 q"},
		{"drain the node of a pin", func(w *world) fsm.Command { w.pin("a", "w1", false); return drain("w1") }, "2 west>west", "pins_hold 1 a"},
		{"assign a pinned device", func(w *world) fsm.Command { w.pin("a", "w1", true); return assign("a", "east") }, "1 west>east", "pins_lost 1 a"},
	})
}

func TestFindingsAboutTopics(t *testing.T) {
	toWest := otherTopics(fsm.OtherTopicsCluster, "west")
	runChanges(t, []changeCase{
		{"leave the cluster of other topics", func(w *world) fsm.Command {
			w.Write(toWest)
			w.visit("a", "west", "w1", "devices/a/#", "groups/firmware")
			w.visit("b", "west", "w1", "devices/b/#", "$SYS/broker/uptime")
			w.visit("c", "west", "w1") // clean, so nobody noted its filters
			return putRule(fsm.RuleMatch{Key: "*"}, fsm.RuleCluster, "east")
		}, "4 west>east", "group_topics 1 a; group_topics_unknown 1 c"},
		{"stated filters", func(w *world) fsm.Command {
			w.Write(toWest)
			w.write(w.putCluster("west", func(s *fsm.ClusterSpec) { s.DeviceSubscriptions = []fsm.SubscriptionTemplate{"all/#"} }))
			w.Bind("old", "west", "w1")
			return assign("old", "east")
		}, "1 west>east", "group_topics 1 old"},
		{"programs that publish at the broker", func(w *world) fsm.Command {
			w.visit("a", "west", "w1", "groups/firmware")
			w.visit("b", "west", "w1", "cmd/b")
			return putRule(fsm.RuleMatch{Key: "*"}, fsm.RuleCluster, "east")
		}, "4 west>east", "group_topics 1 a"},
		{"narrow the setting", func(w *world) fsm.Command {
			w.Write(otherTopics(fsm.OtherTopicsAll, ""))
			w.visit("a", "west", "w1", "groups/firmware")
			return otherTopics(fsm.OtherTopicsCluster, "east")
		}, "", "group_topics 1 a"},
		{"narrow it before a session has followed", func(w *world) fsm.Command {
			w.Write(otherTopics(fsm.OtherTopicsAll, ""))
			w.visit("a", "west", "w1", "groups/firmware")
			w.vacateWest()
			return otherTopics(fsm.OtherTopicsCluster, "east")
		}, "", "group_topics 1 a"},
		{"narrow the setting during a move", func(w *world) fsm.Command {
			w.Write(otherTopics(fsm.OtherTopicsAll, ""))
			w.visit("a", "west", "w1", "groups/firmware")
			w.startMove()
			return toWest
		}, "", "group_topics 1 a"},
		{"a group that looks like a device, no longer sent everywhere", func(w *world) fsm.Command {
			w.Write(otherTopics(fsm.OtherTopicsAll, ""))
			w.visit("x", "east", "e1", "devices/plugs/#")
			w.visit("y", "east", "e1", "groups/firmware", "devices/a/cmd") // the application is refused, or means a
			return otherTopics(fsm.OtherTopicsRefuse, "")
		}, "", "group_topics 1 x"},
		{"the policy takes such a group elsewhere", func(w *world) fsm.Command {
			w.Write(policyOf("east"))
			w.visit("x", "east", "e1", "devices/plugs/#")
			return policyOf("west")
		}, "", "group_topics 1 x"},
		{"but other topics still go there", func(w *world) fsm.Command {
			w.Write(policyOf("east"))
			w.Write(otherTopics(fsm.OtherTopicsCluster, "east"))
			w.visit("x", "east", "e1", "devices/plugs/#")
			return policyOf("west")
		}, "", ""},
		{"a device moves to where the policy sends such a group", func(w *world) fsm.Command {
			w.Write(policyOf("east"))
			w.Write(toWest)
			w.visit("a", "west", "w1", "devices/plugs/#")
			return assign("a", "east")
		}, "1 west>east", ""},
		{"other device topics", func(w *world) fsm.Command {
			w.Write(otherTopics(fsm.OtherTopicsCluster, "east"))
			return &fsm.PutSettings{DeviceTopics: &fsm.DeviceTopicsChange{Templates: []fsm.TopicTemplate{"things/{key}/#"}}}
		}, "", "group_topics 4 a,b,c,d"},
	})
}

func TestFindingsAboutApplications(t *testing.T) {
	removeWest := &fsm.RemoveCluster{Name: "west"}
	runChanges(t, []changeCase{
		{"remove the cluster of an absent one", func(w *world) fsm.Command {
			w.carryAllEast()
			w.leaveApplication("*")
			return removeWest
		}, "", "application_queue! 1 billing; application_queue! 1 billing"},
		{"remove the cluster of an expired one", func(w *world) fsm.Command {
			w.carryAllEast()
			w.leaveApplication("*")
			w.editApplication(func(a *fsm.Application) { a.Left, a.ExpirySeconds = 1, 1 })
			return removeWest
		}, "", ""},
		{"remove the cluster of one that is behind", func(w *world) fsm.Command {
			w.carryAllEast()
			w.connectApplication("*").Behind = []string{"west/w2"}
			return removeWest
		}, "", "application_queue! 1 billing"},
		{"remove a drained node whose broker has stopped", func(w *world) fsm.Command {
			w.carryAllEast()
			w.Write(drain("w2"))
			live := w.connectApplication("*")
			live.Behind, live.Missing = []string{"west/w2"}, []string{"west/w2"}
			return w.putCluster("west", withNodes("w1"))
		}, "", "application_queue 1 billing"},
		{"remove a cluster while a gateway is silent", func(w *world) fsm.Command {
			w.carryAllEast()
			w.silent = []string{"id-001"}
			return removeWest
		}, "", "gateways_silent 1 gw-1; gateways_silent 1 gw-1"},
		{"add a node while it is away", func(w *world) fsm.Command {
			w.leaveApplication("*")
			return w.putCluster("west", withNodes("w1", "w2", "w3"))
		}, "", "application_away 1 billing"},
		{"drain to a node that it lacks", func(w *world) fsm.Command {
			w.leaveApplication("*")
			w.Write(drain("w2"))
			w.write(w.putCluster("west", withNodes("w1", "w2", "w3")))
			return drain("w1")
		}, "3 west>west", "application_away 1 billing"},
		{"a policy for a cluster that it lacks", func(w *world) fsm.Command {
			w.leaveApplication("*")
			w.write(w.putCluster("north", withNodes("n1")))
			return policyOf("north")
		}, "", "application_away 1 billing"},
		{"two queues", func(w *world) fsm.Command { w.leaveApplication("*"); return assign("a", "east") }, "1 west>east", "application_order 1 billing"},
		{"out of its clusters", func(w *world) fsm.Command { w.connectApplication("west"); return assign("a", "east") }, "1 west>east", "application_reach 1 a"},
		{"out of the clusters of a clean one", func(w *world) fsm.Command {
			w.live = []client.Application{{ClientID: "view", Clusters: []string{"west"}, Connection: &client.ApplicationConnection{}}}
			return assign("a", "east")
		}, "1 west>east", "application_reach 1 a"},
		{"to a broker that refuses a clean one", func(w *world) fsm.Command {
			w.live = []client.Application{{
				ClientID: "view", Clusters: []string{"*"}, FilterCount: 1, Missing: []string{"east/e1"},
				Connection: &client.ApplicationConnection{},
			}}
			return assign("a", "east")
		}, "1 west>east", "application_reach 1 a"},
		{"a policy for a cluster that it does not list", func(w *world) fsm.Command {
			w.connectApplication("west")
			return policyOf("east")
		}, "", "application_reach 1 billing"},
		{"a standby that it does not list", func(w *world) fsm.Command {
			w.connectApplication("west")
			return w.putCluster("west", func(s *fsm.ClusterSpec) { s.Standby = "east" })
		}, "", "application_reach 4"},
		{"remove a connected one", func(w *world) fsm.Command {
			w.connectApplication("*")
			return &fsm.RemoveApplication{ID: billing}
		}, "", ""},
		{"remove a working member of a group", func(w *world) fsm.Command {
			w.connectApplication("*")
			w.editApplication(func(a *fsm.Application) { a.Filters[0].Filter = "$share/g/devices/+/up" })
			return &fsm.RemoveApplication{ID: billing}
		}, "", "application_queue 1 billing"},
		{"remove an absent one", func(w *world) fsm.Command {
			w.leaveApplication("*")
			return &fsm.RemoveApplication{ID: billing}
		}, "", "application_queue 1 billing"},
	})
}

func TestRefusalsOfTheTablesPass(t *testing.T) {
	w := newWorld(t)
	stale := assign("a", "east")
	stale.Changes[0].IfVersion = new(uint64(1))
	for want, command := range map[fsm.Code]fsm.Command{
		fsm.CodeInUse: &fsm.RemoveCluster{Name: "west"}, fsm.CodeInvalid: assign("a", "nowhere"), fsm.CodeConflict: stale,
		fsm.CodeNotFound: &fsm.RemoveDevices{Keys: []fsm.DeviceKey{"nobody"}}, fsm.CodeUnsupported: &fsm.AdvanceDay{},
	} {
		if _, err := w.assessor.AssessCommands(t.Context(), []fsm.Command{command}, true); fsm.CodeOf(err) != want {
			t.Errorf("%T: %v, want %s", command, err, want)
		}
	}
}

// A pass that was cut short has not seen all devices, so it must not look like one without findings.
func TestAnInterruptedPassIsAnError(t *testing.T) {
	w := newWorld(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if found, err := w.assessor.AssessCommands(ctx, []fsm.Command{drain("w1")}, true); err == nil {
		t.Errorf("%+v", found)
	}
	if check, err := w.assessor.CheckStop(ctx, w.Topology().Cluster("east").ID, 0); err == nil || check.Safe {
		t.Errorf("%+v", check)
	}
}

type sink struct {
	raft.SnapshotSink
	bytes.Buffer
}

func (s *sink) Write(p []byte) (int, error) { return s.Buffer.Write(p) }
func (*sink) Close() error                  { return nil }

// save returns a function that assesses the restore of the present tables.
func (w *world) save() func() *client.Assessment {
	var backup sink
	snapshot, err := w.Snapshot()
	if err != nil {
		w.t.Fatal(err)
	}
	defer snapshot.Release()
	if err := snapshot.Persist(&backup); err != nil {
		w.t.Fatal(err)
	}
	return func() (found *client.Assessment) {
		inspect := func(restored *fsm.Tables) (err error) {
			found, err = w.assessor.AssessRestore(w.t.Context(), restored, true)
			return err
		}
		rebase := fsm.Rebase{Onto: w.Topology(), Index: w.Index() + 1, Sessions: w.Tables.Tables, Inspect: inspect}
		if _, err := rebase.Copy(bytes.NewReader(backup.Bytes()), new(bytes.Buffer)); err != nil {
			w.t.Fatal(err)
		}
		return found
	}
}

func TestFindingsOfARestore(t *testing.T) {
	w := newWorld(t)
	w.connectApplication("*")
	restore := w.save()
	checkAssessment(t, restore(), "", "")

	w.Assign("d", "east")
	w.carry("d", "east", "e1", fsm.CarryDone)
	checkAssessment(t, restore(), "1 east>west", "")

	w.Assign("new", "east")
	w.visit("new", "east", "e1", "devices/new/cmd")
	checkAssessment(t, restore(), "2 east>west", "sessions_left 1 new")

	w = newWorld(t)
	restore = w.save()
	w.write(w.putCluster("north", withNodes("n1")))
	for _, key := range []fsm.DeviceKey{"a", "b"} {
		w.Assign(key, "north")
		w.carry(key, "north", "n1", fsm.CarryDone)
	}
	w.wake("north", "n1", "a")
	checkAssessment(t, restore(), "2 north>west", "sessions_abandoned! 1 b; devices_stranded 1; sessions_left 1 a")
}

// The device may be connected in east already, with its carry under way.
func TestASessionOnItsWayToAClusterThatCarriesNone(t *testing.T) {
	w := newWorld(t)
	w.write(w.putCluster("east", withoutCarrying))
	w.Assign("a", "east")
	checkAssessment(t, w.assess(assign("a", "west")), "1 east>west", "sessions_left 1 a")
}

func TestRemovingABrokerWithUncopiedRetainedMessages(t *testing.T) {
	w := newWorld(t)
	w.carryAllEast()
	w.note("a", fsm.SessionChange{Left: w.place("west", "w1"), Retained: fsm.RetainedCopied})
	w.note("b", fsm.SessionChange{Left: w.place("west", "w1"), Retained: fsm.RetainedFailed})
	checkAssessment(t, w.assess(w.putCluster("west", withNodes("w1"))), "", "")
	checkAssessment(t, w.assess(&fsm.RemoveCluster{Name: "west"}), "", "retained_left 1 b")
}
