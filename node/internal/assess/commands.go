package assess

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// treatment says how a kind of command is assessed.
type treatment uint8

const (
	byRehearsal treatment = iota + 1 // AssessCommands applies it to a copy of the topology
	byRecord                         // AssessCommands previews the device records
	byMove                           // package moves selects the devices, and adds them to a Tally
)

// treatments and exemptions together have every kind of command. A test checks that.
var treatments = map[fsm.Kind]treatment{
	fsm.KindPutCluster:        byRehearsal,
	fsm.KindRemoveCluster:     byRehearsal,
	fsm.KindUpdateNodes:       byRehearsal,
	fsm.KindSetNode:           byRehearsal,
	fsm.KindPutSettings:       byRehearsal,
	fsm.KindPutRule:           byRehearsal,
	fsm.KindRemoveRule:        byRehearsal,
	fsm.KindReplaceRules:      byRehearsal,
	fsm.KindRemoveApplication: byRehearsal,
	fsm.KindPutSharedTopic:    byRehearsal,
	fsm.KindRemoveSharedTopic: byRehearsal,
	fsm.KindPutDevices:        byRecord,
	fsm.KindRemoveDevices:     byRecord,
	fsm.KindStartMove:         byMove,
	fsm.KindChangeMove:        byMove,
}

// exemptions say why a kind of command has no assessment.
var exemptions = map[fsm.Kind]string{
	fsm.KindInit:            "it fills empty tables",
	fsm.KindBind:            "it records where a device has already connected",
	fsm.KindSeen:            "it confirms a binding",
	fsm.KindNoteSessions:    "it records what a device has already done",
	fsm.KindPutApplication:  "it records what an application has already done",
	fsm.KindNoteSharedTopic: "it records what the brokers of a shared topic have already done",
	fsm.KindNoteDiscovery:   "it stores a text for people",
	fsm.KindNoteInvite:      "it concerns gateways, which hold no messages",
	fsm.KindPutGateway:      "it concerns gateways, which hold no messages",
	fsm.KindRemoveGateway:   "it concerns gateways, which hold no messages",
	fsm.KindRaiseFeatures:   "it allows later commands, and routes no device differently",
	fsm.KindAdvanceDay:      "it only counts time",
	fsm.KindExpire:          "the leader gives it for devices that stayed away as long as the settings allow",
	fsm.KindNoteKeyless:     "it records what a broker has already accepted",
	fsm.KindEndBlocks:       "the leader gives it at the time that the operator chose",
	fsm.KindSwitchStandby:   "the leader gives it in an outage; the setting of the standby was assessed",
	fsm.KindChangeRebalance: "devices return to the same broker node; its dry run counts the reconnects",
	fsm.KindMoveDevices:     "it is a batch of a move, which was assessed as a whole",
	fsm.KindMarkMoveDevices: "it is bookkeeping of a move",
	fsm.KindRecorded:        "it adds the author to a command that was assessed before",
}

// AssessCommands assesses commands that are given together: all about the topology, or all about device records. The
// error is an *fsm.Error, usually the refusal that the tables would give.
func (a *Assessor) AssessCommands(ctx context.Context, commands []fsm.Command, dryRun bool) (*client.Assessment, error) {
	for _, c := range commands {
		if how := treatments[c.Kind()]; how == 0 || how == byMove || how != treatments[commands[0].Kind()] {
			return nil, fsm.NewError(fsm.CodeUnsupported, "", "this change has no assessment: %s", exemptions[c.Kind()])
		}
	}
	if len(commands) > 0 && treatments[commands[0].Kind()] == byRecord {
		return a.assessRecords(ctx, commands, dryRun)
	}
	stage := a.o.Tables.Rehearse()
	before := stage.Topology()
	for _, c := range commands {
		if err := rehearse(stage, c); err != nil {
			return nil, err
		}
	}
	t := a.begin(a.findRouting(before), newRouting(stage.Topology()))
	t.DryRun = dryRun
	for _, c := range commands {
		if removal, ok := c.(*fsm.RemoveApplication); ok {
			t.reportRemovedApplication(ctx, removal.ID)
		}
		if removal, ok := c.(*fsm.RemoveCluster); ok {
			if old := before.Cluster(removal.Name); old != nil && a.o.Tables.CountHeld(old.ID) > 0 {
				t.held[old.ID] = true
			}
		}
	}
	if t.concernsRecords() {
		if err := t.addAll(ctx, nil); err != nil {
			return nil, err
		}
	}
	t.reportTopology(ctx, a.o.Tables.DevicesIn)
	t.tryShares(ctx, stage, commands)
	return t.Finish(ctx), nil
}

func (a *Assessor) assessRecords(ctx context.Context, commands []fsm.Command, dryRun bool) (*client.Assessment, error) {
	t, draft := a.Begin(), a.o.Tables.NewDraft()
	t.DryRun, t.single = dryRun, true
	check := func(key fsm.DeviceKey, want *uint64) error {
		if old, _ := a.o.Tables.Device(key); want != nil && *want != old.Version {
			return fsm.NewError(fsm.CodeConflict, "version", "is not the stored version")
		}
		return nil
	}
	for _, command := range commands {
		if err := command.Validate(); err != nil {
			return nil, err
		}
		switch c := command.(type) {
		case *fsm.PutDevices:
			for i := range c.Changes {
				after, _, err := draft.Try(&c.Changes[i], true)
				if err := errors.Join(check(after.Key, c.Changes[i].IfVersion), err); err != nil {
					return nil, err
				}
				t.AddChanged(after.Key, &after)
			}
		case *fsm.RemoveDevices:
			for _, key := range c.Keys {
				if _, found := a.o.Tables.Device(key); !found {
					return nil, fsm.NewError(fsm.CodeNotFound, "key", "no such device")
				}
				if err := check(key, c.IfVersion); err != nil {
					return nil, err
				}
				t.AddChanged(key, nil)
			}
		}
	}
	return t.Finish(ctx), nil
}

// AssessList begins the assessment of a list of device records. Call add for each record, with nil for one that is
// deleted, and then finish once.
func (a *Assessor) AssessList(dryRun bool) (
	add func(fsm.DeviceKey, *fsm.Device), finish func(context.Context) *client.Assessment,
) {
	t := a.Begin()
	t.DryRun = dryRun
	return t.AddChanged, t.Finish
}

// rehearse applies a command, and what discovery would make of it.
func rehearse(stage *fsm.Rehearsal, command fsm.Command) error {
	err := stage.Try(command)
	switch c := command.(type) {
	case *fsm.RemoveCluster:
		if e, ok := errors.AsType[*fsm.Error](err); ok && e.Field == "force" { // a finding says more than this refusal
			return stage.Try(&fsm.RemoveCluster{Name: c.Name, IfVersion: c.IfVersion, Force: true})
		}
	case *fsm.PutCluster:
		if err == nil {
			_ = stage.Try(planNodes(stage.Topology().Cluster(c.Name))) // it is refused if there is nothing to do
		}
	}
	return err
}

// planNodes returns what discovery takes from the address table of a cluster.
func planNodes(c *fsm.Cluster) *fsm.UpdateNodes {
	update, static := &fsm.UpdateNodes{Cluster: c.Name}, c.Spec.Driver == fsm.DriverStatic
	for _, name := range slices.Sorted(maps.Keys(c.Spec.Addresses)) {
		n, known := c.NodeByName(name)
		if !known {
			n.State = fsm.NodeUp
		}
		if known || static {
			update.Upsert = append(update.Upsert, fsm.NodeChange{Name: name, Address: c.Spec.Addresses[name], State: n.State})
		}
	}
	for _, n := range c.Nodes {
		if _, listed := c.Spec.Addresses[n.Name]; static && !listed {
			update.Remove = append(update.Remove, n.Name)
		}
	}
	return update
}

// AssessRestore assesses the replacement of the tables by restored ones. The error is an *fsm.Error.
func (a *Assessor) AssessRestore(ctx context.Context, restored *fsm.Tables, dryRun bool) (*client.Assessment, error) {
	t := a.begin(a.findRouting(a.o.Tables.Topology()), newRouting(restored.Topology()))
	t.DryRun = dryRun
	if err := t.addAll(ctx, restored); err != nil {
		return nil, err
	}
	t.reportTopology(ctx, restored.DevicesIn)
	t.reportBackupSessions()
	t.report.add(ofDevices(blocksLost, "will lose a block that the backup lacks, and may connect again",
		`repeat the later blocks afterwards, which "turnout change list" shows`), t.unblocked)
	if len(t.before.topo.Clusters) == 0 {
		t.report.add(ofDevices(destinationUnknown, "will lose their sessions if they changed brokers after the backup, "+
			"which these gateways cannot know", "restore the newest backup"), group{count: restored.Len()})
	}
	return t.Finish(ctx), nil
}

// addAll counts every recorded device. restored has the records after the change, nil if they stay as they are.
func (t *Tally) addAll(ctx context.Context, restored *fsm.Tables) error {
	changedRules := listChangedRules(t.before.topo, t.after.topo)
	changed, readdressed := newForecaster(t.after.topo, changedRules), t.listReaddressed()
	for _, c := range t.listNewStandbys() {
		t.standbys[c.ID] = &pathCount{}
	}
	var later fsm.Holding
	var moves []*fsm.Move
	if restored == nil { // a restore cancels them
		moves = t.listOpenMoves()
	}
	err := t.assessor.Scan(ctx, fsm.DeviceFilter{}, func(h *fsm.Holding) {
		after, untracked := &h.Device, false
		if restored != nil {
			after, untracked = nil, true
			restored.VisitHoldings(h.Key, func(other *fsm.Holding) bool {
				if other.Slot == h.Slot {
					later = *other
					after, untracked = &later.Device, later.Session.At != h.Session.At ||
						h.IsPersistent() && !later.IsPersistent()
				}
				return after == nil
			})
			if losesBlock(&h.Device, after) {
				t.unblocked.add(string(h.Key))
			}
		}
		certain := t.addDevice(h, after, untracked)
		if t.standbys[h.Cluster] != nil {
			t.addStandbyUser(h)
		}
		for _, m := range moves {
			if next := t.findNextCluster(m, h); next != 0 {
				t.addPending(h, next)
			}
		}
		if len(readdressed) > 0 {
			at := locateSession(t.before.topo, h)
			if at.Cluster == 0 && h.Moved.By == 0 { // an imported device may have a session where it is sent
				at = t.before.findDestination(&h.Device).Place
			}
			if g := readdressed[at.Node]; g != nil {
				g.add(string(h.Key))
			}
		}
		if changed != nil && after != nil && !certain {
			if rule, sure := changed.Rule(after); rule != nil || !sure {
				t.countUncertain(after, changedRules)
			}
		}
	})
	for id, devices := range readdressed {
		at := fsm.Place{Cluster: t.before.topo.ClusterOfNode(id).ID, Node: id}
		t.report.add(ofDevices(brokerReplaced, fmt.Sprintf("will lose their sessions if the new address of %s is another broker, "+
			"and will then miss messages until they reconnect",
			describePlace(t.before.topo, at)), "for another broker, add a node and drain this one"), *devices)
	}
	return err
}

// countUncertain counts a device whose record cannot tell where it will go, and that a changed rule may lead elsewhere.
func (t *Tally) countUncertain(d *fsm.Device, changed []fsm.Rule) {
	home := t.nameAfter(d.Cluster)
	if slices.ContainsFunc(changed, func(r fsm.Rule) bool {
		return r.Cluster != home || r.Node != "" || t.after.topo.Rules.Find(r.Name) < 0
	}) {
		t.uncertain.add(string(d.Key))
	}
}
