package fsm

import (
	"fmt"
	"io"
	"slices"
	"strconv"
)

// Rebase makes of an older snapshot, or one of another cluster of gateways, one that running gateways can go on from: what they are stays theirs,
// what is routed comes from the snapshot.
//   - The settings keep the running cluster's id; the roster is the running one. A gateway that has joined since stays, one that has left
//     does not come back.
//   - The feature level in force stays, which never goes down; a snapshot of a higher level is refused.
//   - Ids of clusters and nodes that were given since stay given, so that none ever means two things; those of another cluster of gateways
//     are given anew (renumber.go).
//   - Device records and draining nodes lose their orders to close sessions. Whoever was to be closed for a change of long ago is not closed for it again.
//   - The moves of devices are those of the backup, and can be reverted. Other moves count as undone (move_restore.go).
//   - Running records of applications stay, and the backup adds the others.
//   - Shared topics are those of the backup. One that is shared now keeps its id and its members. Those of another
//     installation are stopped, unless ResumeSharedTopics is set.
//   - Carried sessions stay where the running tables have them (carry_restore.go).
//   - Settings and broker clusters that nobody could have proposed are refused (restorable.go).
//   - The history of changes is the running one, which knows more than that of the backup. Only if it is empty, that of the backup is taken. The restore
//     is the last entry.
//   - The tables get an index above everything that was ever applied, so that "at least as new as" stays true for those who remember one.
//
// Everything else, the secret and the identity template that the device keys were made with among it, is the snapshot's.
type Rebase struct {
	Onto         *Topology
	Index        uint64 // of the tables that come out
	OtherCluster bool   // take a snapshot of another cluster of gateways
	Changes      History
	Author       *Author // who restores it, for the history; nil writes no entry
	Sessions     *Tables // the running tables; nil takes the sessions of the snapshot
	// ResumeSharedTopics takes over the other installation's sessions at the brokers. Its gateways must be gone.
	ResumeSharedTopics bool
	// CheckIdentity judges identity templates, whose form is not known here; nil judges none.
	CheckIdentity func(string) error
	// Inspect may be nil. It can read the tables that come out until it returns, and its error ends the copy.
	Inspect func(*Tables) error
}

// Copy reads a whole snapshot, verifies it, and writes the one that follows from it. The error is an *Error if the snapshot cannot be taken. It holds the
// tables of the snapshot in memory meanwhile, beside those that run.
func (o Rebase) Copy(r io.Reader, w io.Writer) (SnapshotInfo, error) {
	p, err := readSnapshot(r, o.Onto.Features.Allowed())
	if err != nil {
		return SnapshotInfo{}, err
	}
	theirs, ours := p.topo.Settings.ClusterID, o.Onto.Settings.ClusterID
	switch {
	case p.index >= o.Index || o.Onto.Index >= o.Index:
		return SnapshotInfo{}, NewError(CodeConflict, "", "the tables are at index %d or later, not below %d", max(p.index, o.Onto.Index), o.Index)
	case theirs != ours && !o.OtherCluster:
		return SnapshotInfo{}, NewError(CodeConflict, "", "the backup is of another installation; it is taken all the same only if that is asked for (force_other_cluster)")
	}
	if err := p.topo.restorable(o.Onto.Features.Allowed(), o.CheckIdentity); err != nil {
		return SnapshotInfo{}, err
	}
	if theirs != ours {
		if err := p.renumber(o.Onto, o.Index); err != nil {
			return SnapshotInfo{}, err
		}
	}
	p.restoreMoves(o.Changes.moves, theirs != ours, o.Index, o.Author)
	p.changes = o.history(p)
	if p.topo.Features < Level7 && o.Onto.Features >= Level7 {
		p.devices.upgradeSessions(p.topo)
	}
	p.topo = o.topology(p.topo)
	p.index = o.Index
	if o.Sessions != nil && theirs == ours && (p.topo.CarriesSessions() || p.topo.Features >= Level7) {
		p.mergeSessions(o.Sessions.rows.Load())
	}
	p.devices.dropOrders()
	p.healSplitRecords()
	if o.Inspect != nil {
		restored := New()
		restored.install(p)
		if err := o.Inspect(restored); err != nil {
			return SnapshotInfo{}, err
		}
	}
	if err := p.write(w); err != nil {
		return SnapshotInfo{}, fmt.Errorf("write snapshot: %w", err)
	}
	return p.info(), nil
}

// Stale reports whether the running cluster has changed in what stays of it, so that the copy would take that back.
func (o Rebase) Stale(now *Topology) bool {
	was := o.Onto
	return now.Settings.ClusterID != was.Settings.ClusterID || now.Features != was.Features || now.lastCluster != was.lastCluster || now.lastNode != was.lastNode ||
		now.lastShared != was.lastShared || !slices.Equal(now.Gateways, was.Gateways)
}

func (o Rebase) topology(from *Topology) *Topology {
	t := from.edit(o.Index)
	t.Settings.ClusterID = o.Onto.Settings.ClusterID
	t.Settings.Version = o.Index
	t.Settings.Closing.Stopped = t.Settings.Closing.Stopped || o.Onto.Settings.Closing.Stopped // only an operator ends it
	t.Features = o.Onto.Features
	t.Gateways = slices.Clone(o.Onto.Gateways)
	t.lastCluster = max(t.lastCluster, o.Onto.lastCluster)
	t.lastNode = max(t.lastNode, o.Onto.lastNode)
	t.dropDrainOrders()
	t.Rebalance = Rebalance{} // a restore ends every order to close sessions
	t.mergeApplications(o.Onto.Applications)
	t.mergeSharedTopics(from, o.Onto, o.ResumeSharedTopics)
	return t
}

const restoreOperation = "restore backup"

// IsRestore reports whether a change is the restore of a backup, which may have changed any record.
func (c *Change) IsRestore() bool { return c.Operation == restoreOperation }

// RestoredAfter reports whether the history has the restore of a backup behind an index.
func (t *Tables) RestoredAfter(index uint64) bool {
	return t.Topology().Settings.Version > index && // a restore raises it, so most calls decode nothing
		slices.ContainsFunc(t.Changes(index, MaxChanges), func(c Change) bool { return c.Operation == restoreOperation })
}

func (o Rebase) history(p *pinned) changeLog {
	log := o.Changes.log
	if len(log.entries) == 0 {
		log = p.changes
	}
	if o.Author == nil {
		return log
	}
	c := Change{Seq: o.Index, Author: *o.Author, Operation: restoreOperation}
	var d differ
	d.add("index", strconv.FormatUint(o.Onto.Index, 10), strconv.FormatUint(p.index, 10))
	d.fill(&c)
	log.entries = slices.Clip(log.entries) // the running tables go on with theirs
	return log.with(c)
}

// dropOrders takes the orders to close sessions out of all rows.
func (t *deviceTable) dropOrders() {
	t.rewrite(func(r row) row {
		r.setClose(CloseOrder{})
		r.sessions = r.sessions.rewrite(func(s *StoredSession) { s.revert = 0 })
		return r
	})
}

// ClusterCount is how many device records name a cluster.
type ClusterCount struct {
	Cluster ClusterName
	Nodes   int
	Devices int
}

func (p *pinned) info() SnapshotInfo {
	info := SnapshotInfo{
		ClusterID: p.topo.Settings.ClusterID, Devices: p.devices.len(), Clusters: len(p.topo.Clusters), Features: p.topo.Features,
		Checksum: Checksum{Index: p.index, Sum: p.sum()},
	}
	for _, c := range p.topo.Clusters {
		info.ByCluster = append(info.ByCluster, ClusterCount{Cluster: c.Name, Nodes: len(c.Nodes), Devices: p.devices.counts.of(c.ID)})
	}
	return info
}
