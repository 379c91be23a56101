package assess

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

func share(filter string, clusters ...fsm.ClusterName) *fsm.PutSharedTopic {
	return &fsm.PutSharedTopic{Filter: filter, Clusters: clusters}
}

// give returns the change of a case: it writes all commands but the last one.
func give(commands ...fsm.Command) func(*world) fsm.Command {
	return func(w *world) fsm.Command {
		for _, c := range commands[:len(commands)-1] {
			w.Write(c)
		}
		return commands[len(commands)-1]
	}
}

func TestFindingsAboutSharedTopics(t *testing.T) {
	groups, unshare := share("groups/#"), &fsm.RemoveSharedTopic{Filter: "groups/#"}
	tenant := putRule(fsm.RuleMatch{ServerName: "acme.example"}, fsm.RuleCluster, "east")
	runChanges(t, []changeCase{
		{"share", give(groups), "", ""},
		{"unshare", give(groups, unshare), "", "sharing_ends 2 east,west"},
		{"narrow", give(groups, share("groups/#", "west")), "", "sharing_ends 1 east"},
		{"widen", give(share("groups/#", "west"), groups), "", ""},
		{"unshare what another filter covers", give(groups, share("#"), unshare), "", ""},
		{"unshare at one broker", give(share("groups/#", "east"), unshare), "", ""},
		{"unshare a stopped topic", give(groups, &fsm.NoteSharedTopic{ID: 1, Stop: "loop"}, unshare), "", ""},
		{"share in a rehearsal", give(groups, &fsm.NoteSharedTopic{ID: 1, Stop: fsm.StoppedByRestore}, groups), "", "sharing_doubled 2 east,west"},
		{"share an inbox", give(share("devices/+/inbox")), "", ""},
		{"share all topics of devices", give(share("devices/#")), "", "sharing_devices 2 east,west"},
		{"share everything", give(share("#")), "", "sharing_devices 2 east,west; sharing_everything 2 east,west"},
		{"share only wildcards", give(share("+/+/#")), "", "sharing_devices 2 east,west; sharing_everything 2 east,west"},
		{"another change while everything is shared", give(share("#"), groups), "", ""},
		{"join tenants", give(tenant, groups), "", "tenants_joined 2 east,west"},
		{"share within a tenant", give(tenant, share("groups/#", "east")), "", ""},
		{"tenants that are joined already", give(tenant, groups, share("groups/a")), "", ""},
		{"a rule for keys", give(putRule(fsm.RuleMatch{Key: "x*"}, fsm.RuleCluster, "east"), groups), "", ""},
		{"a new tenant", give(groups, tenant), "", "destination_unknown 4 a,b,c,d; tenants_joined 2 east,west"},
	})
}

func TestMovesWithSharedTopics(t *testing.T) {
	move := func(filter string, earlier ...fsm.Command) func(*world) fsm.Command {
		return func(w *world) fsm.Command {
			w.write(w.putCluster("north", withNodes("n1")))
			w.visit("a", "west", "w1", "devices/a/#", filter)
			return give(append(earlier, assign("a", "east"))...)(w)
		}
	}
	const moved, missed = "1 west>east", "group_topics 1 a"
	runChanges(t, []changeCase{
		{"not shared", move("groups/+"), moved, missed},
		{"shared", move("groups/+", share("groups/#")), moved, ""},
		{"shared in part", move("groups/#", share("groups/+")), moved, missed},
		{"stopped", move("groups/+", share("groups/#"), &fsm.NoteSharedTopic{ID: 1, Stop: "loop"}), moved, missed},
		{"shared without the source", move("groups/+", share("groups/#", "east", "north")), moved, missed},
		{"shared without the target", move("groups/+", share("groups/#", "west", "north")), moved, missed + "; sharing_left 1 a"},
		{"only a publisher leaves", move("devices/a/cmd", share("groups/#", "west")), moved, "sharing_left 1 a"},
		{"the topic of another device", move("devices/b/up", share("devices/#")), moved, missed},
		{"other topics go to a member", move("groups/+", share("groups/#"), otherTopics(fsm.OtherTopicsCluster, "west")), moved, ""},
	})
}

func TestRestoreEndsASharing(t *testing.T) {
	w := newWorld(t)
	restore := w.save()
	w.Write(share("groups/#"))
	checkAssessment(t, restore(), "", "sharing_ends 2 east,west")
}
