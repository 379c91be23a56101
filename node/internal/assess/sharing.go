package assess

import (
	"fmt"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
)

// findCarrier returns the running shared topic that takes all messages of a filter to the most clusters, or nil. Those
// that cover one filter overlap, so one of them has the clusters of all others.
func findCarrier(topo *fsm.Topology, filter string) (widest *fsm.SharedTopic) {
	for _, s := range topo.SharedTopics {
		if s.Stopped == "" && fsm.FilterCovers(s.Filter, filter) && (widest == nil || s.HasClusters(widest.Clusters)) {
			widest = s
		}
	}
	return widest
}

// listJoined returns the clusters of a shared topic, which may be nil.
func listJoined(topo *fsm.Topology, s *fsm.SharedTopic) (names []fsm.ClusterName) {
	for _, c := range topo.Clusters {
		if s != nil && c.Name.In(s.Clusters) {
			names = append(names, c.Name)
		}
	}
	return names
}

func groupClusters(names []fsm.ClusterName) (g group) {
	for _, name := range names {
		g.add(string(name))
	}
	return g
}

// staysShared reports whether a shared topic brings the messages of a filter to a cluster after the change: those from
// the subscriber's earlier cluster, and those from the cluster where applications publish other topics.
func (t *Tally) staysShared(filter string, from, to fsm.ClusterID) bool {
	after := t.after.topo
	s := findCarrier(after, filter)
	if s == nil || mayNameDevice(after, filter) {
		return false
	}
	other := after.Settings.OtherTopics
	return s.HasClusters([]fsm.ClusterName{t.nameBefore(from), t.nameAfter(to)}) &&
		(other.Kind != fsm.OtherTopicsCluster || other.Cluster.In(s.Clusters))
}

// mayNameDevice reports whether a filter can match a device topic, which is shared only with that device's broker.
func mayNameDevice(topo *fsm.Topology, filter string) bool {
	return slices.ContainsFunc(topo.DeviceTopics(), func(template fsm.TopicTemplate) bool {
		levels := strings.Split(string(template), "/")
		for i := range levels {
			if strings.Contains(levels[i], "{key}") {
				levels[i] = "+"
			}
		}
		return fsm.FiltersOverlap(strings.Join(levels, "/"), filter) || len(slices.Collect(template.Keys(filter))) > 0
	})
}

// reportSharing adds the findings about shared topics that follow from the two topologies.
func (t *Tally) reportSharing() {
	for _, s := range t.before.topo.SharedTopics {
		if s.Stopped == "" && len(t.before.topo.LegsOf(s.Clusters)) > 1 {
			t.reportUnshared(s)
		}
	}
	for _, s := range t.after.topo.SharedTopics {
		if s.Stopped == "" {
			t.reportJoined(s)
			t.reportDoubled(s)
		}
	}
}

// reportDoubled warns before a rehearsal shares a topic beside the installation that made its backup.
func (t *Tally) reportDoubled(s *fsm.SharedTopic) {
	if old := t.before.topo.SharedTopic(s.Filter); old != nil && old.Stopped == fsm.StoppedByRestore && s.ResumedClientID == "" {
		t.report.add(wording{
			kind: sharingDoubled, noun: "cluster", before: fmt.Sprintf("messages on %.64q will cross twice in", s.Filter),
			after: "if the installation that made the backup still runs", remedy: "leave the topic stopped in a rehearsal",
		}, groupClusters(listJoined(t.after.topo, s)))
	}
}

// reportBackupSessions says what a restore does with the sessions of another installation's shared topics.
func (t *Tally) reportBackupSessions() {
	for _, s := range t.after.topo.SharedTopics {
		if s.BackupClientID == "" {
			continue
		}
		w := wording{
			kind: sharingQueue, blocks: true, noun: "cluster",
			before: fmt.Sprintf("messages on %.64q that are queued for client ID %s in", s.Filter, s.BackupClientID),
			remedy: "add --resume-shared-topics if the gateways that made the backup are gone for good, or --force if they still run",
		}
		switch {
		case s.ResumedClientID == s.BackupClientID:
			w.kind, w.blocks, w.after = sharingResumed, false, "will cross, unless the brokers have dropped them or a day has passed"
			w.remedy = "make sure that the gateways that made the backup never run again, or both will compete for these sessions; " +
				"if a broker was down, publish again the retained values and deletions that it missed"
		case s.Stopped != "":
			w.after = "will not be fetched, and the topic will be stopped here"
		default:
			w.after = "will not be fetched, and new ones cross twice while both installations share the topic"
		}
		t.report.add(w, groupClusters(listJoined(t.after.topo, s)))
	}
}

func (t *Tally) reportUnshared(old *fsm.SharedTopic) {
	kept := listJoined(t.after.topo, findCarrier(t.after.topo, old.Filter))
	cut := slices.DeleteFunc(listJoined(t.before.topo, old), func(name fsm.ClusterName) bool {
		return slices.Contains(kept, name) || t.after.topo.Cluster(name) == nil
	})
	t.report.add(wording{
		kind: sharingEnds, before: fmt.Sprintf("messages on %.64q will no longer cross to or from the brokers of", old.Filter),
		noun: "cluster", remedy: `keep the topic shared while devices on different brokers use it`,
	}, groupClusters(cut))
}

// reportJoined warns of what a shared topic begins to do. A new cluster or a new rule can cause that too.
func (t *Tally) reportJoined(s *fsm.SharedTopic) {
	before, after := t.before.topo, t.after.topo
	joined, earlier := listJoined(after, s), listJoined(before, findCarrier(before, s.Filter))
	grows := slices.ContainsFunc(joined, func(name fsm.ClusterName) bool { return !slices.Contains(earlier, name) })
	if grows && strings.Trim(s.Filter, "+#/") == "" {
		t.report.add(wording{
			kind: sharingEverything, before: fmt.Sprintf("%.64q makes every broker of", s.Filter), noun: "cluster",
			after:  "carry all traffic that it matches, so more brokers add no capacity",
			remedy: "share only the topics that devices on different brokers need",
		}, groupClusters(joined))
	}
	// A filter such as devices/+/inbox says that messages are for one device. One such as devices/# suggests more.
	if before.SharedTopic(s.Filter) == nil && strings.HasSuffix(s.Filter, "#") && mayNameDevice(after, s.Filter) {
		t.report.add(wording{
			kind: sharingDevices, before: fmt.Sprintf("%.64q includes device topics, so in", s.Filter), noun: "cluster",
			after:  "messages for a known device cross only to its broker, and other devices may miss them",
			remedy: `if devices hear each other's topics, leave those out of "turnout settings set --device-topics"`,
		}, groupClusters(joined))
	}
	known := listTenantRules(before, earlier)
	for _, r := range listTenantRules(after, joined) {
		if grows || !slices.ContainsFunc(known, func(k fsm.Rule) bool { return k.Cluster == r.Cluster && k.Node == r.Node }) {
			t.report.add(wording{
				kind: tenantsJoined, before: fmt.Sprintf("messages on %.64q will cross between the brokers of", s.Filter),
				noun: "cluster", after: fmt.Sprintf("although routing rules such as %q keep their devices apart as tenants", r.Name),
				remedy: `name the clusters of one tenant with "turnout topic share FILTER --clusters"`,
			}, groupClusters(joined))
			return
		}
	}
}

// listTenantRules returns the rules that keep some devices at a part of the brokers of these clusters. Rules that ask
// only for the device key tell no tenants apart.
func listTenantRules(topo *fsm.Topology, clusters []fsm.ClusterName) []fsm.Rule {
	return slices.DeleteFunc(slices.Clone(topo.Rules.List()), func(r fsm.Rule) bool {
		if !slices.Contains(clusters, r.Cluster) || r.Match.AsksOnlyForKey(topo.Settings.Identity) {
			return true
		}
		return len(clusters) == 1 && (r.Node == "" || len(topo.LegsOf(clusters)) < 2)
	})
}

// reportLeftSharing counts the devices that leave the clusters of a shared topic. The tables do not know on which topics
// a device publishes, so each of them counts.
func (t *Tally) reportLeftSharing() {
	for _, s := range t.before.topo.SharedTopics {
		carrier := findCarrier(t.after.topo, s.Filter)
		if s.Stopped != "" || carrier == nil {
			continue
		}
		for p, n := range t.paths {
			if from, to := t.nameBefore(p.was.Cluster), t.nameAfter(p.to.Cluster); n.relocates && from != to &&
				from.In(s.Clusters) && !to.In(carrier.Clusters) {
				t.report.add(ofDevices(sharingLeft, fmt.Sprintf("in cluster %s will no longer exchange messages on %.64q "+
					"with the clusters that share it", to, s.Filter),
					`if they use that topic, add the cluster with "turnout topic share FILTER --clusters" first`), n.devices)
			}
		}
	}
}
