package fsm

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"
)

// maxShareNoteBytes bounds ShareMember.Loss and SharedTopic.Stopped.
const maxShareNoteBytes = 512

// Kind implements Command.
func (*PutSharedTopic) Kind() Kind { return KindPutSharedTopic }

// Kind implements Command.
func (*RemoveSharedTopic) Kind() Kind { return KindRemoveSharedTopic }

// Kind implements Command.
func (*NoteSharedTopic) Kind() Kind { return KindNoteSharedTopic }

func (*PutSharedTopic) features() Features    { return Level7 }
func (*RemoveSharedTopic) features() Features { return Level7 }
func (*NoteSharedTopic) features() Features   { return Level7 }

// Validate implements Command.
func (c *PutSharedTopic) Validate() error {
	first, _, _ := strings.Cut(c.Filter, "/")
	switch {
	case !validText(c.Filter, MaxSharedFilterBytes):
		return invalid("filter", "must be 1 to %d bytes of printable UTF-8", MaxSharedFilterBytes)
	case !hasValidWildcards(c.Filter):
		return invalid("filter", "+ must be a whole level, and # the whole last level")
	case strings.Contains(c.Filter, "{key}"):
		return invalid("filter", "must be a plain topic filter; write + for the level with {key}")
	case first == "$share" || first == "$queue":
		return invalid("filter", "must not be a shared subscription; give the filter without $share/GROUP/ or $queue/")
	case strings.HasPrefix(first, "$SYS"):
		return invalid("filter", "must not begin with $SYS, where each broker describes itself")
	case strings.HasPrefix(c.Filter, "turnout/"):
		return invalid("filter", "must not be below turnout/, which the gateways use themselves")
	case len(c.Clusters) > MaxClusters,
		slices.ContainsFunc(c.Clusters, func(n ClusterName) bool { return n != AllClusters && !n.Valid() }):
		return invalid("clusters", "must be at most %d names of clusters, or %q", MaxClusters, AllClusters)
	}
	if err := checkCredential(c.Credential); err != nil {
		return invalid("credential", "%v", err)
	}
	return nil
}

// Validate implements Command.
func (c *RemoveSharedTopic) Validate() error {
	if !validText(c.Filter, MaxSharedFilterBytes) {
		return invalid("filter", "must be 1 to %d bytes of printable UTF-8", MaxSharedFilterBytes)
	}
	return nil
}

// Validate implements Command.
func (c *NoteSharedTopic) Validate() error {
	if len(c.Members) > MaxShareMembers {
		return invalid("members", "at most %d for one shared topic", MaxShareMembers)
	}
	if !validMQTTString(c.Stop, maxShareNoteBytes) {
		return invalid("stop", "must be at most %d bytes of UTF-8", maxShareNoteBytes)
	}
	legs := map[Leg]bool{}
	for _, m := range c.Members {
		if legs[m.Leg] {
			return invalid("members", "no broker may occur twice")
		}
		if !validMQTTString(m.Loss, maxShareNoteBytes) {
			return invalid("members", "a loss must be described in at most %d bytes of UTF-8", maxShareNoteBytes)
		}
		legs[m.Leg] = true
	}
	if len(c.Settled) > maxArrayElements || slices.ContainsFunc(c.Settled, func(topic string) bool { return !utf8.ValidString(topic) }) {
		return invalid("settled", "must be at most %d topics", maxArrayElements)
	}
	return c.Writes.validate()
}

// ListClusters returns the clusters in the form that the tables store.
func (c *PutSharedTopic) ListClusters() []ClusterName {
	if len(c.Clusters) == 0 || slices.Contains(c.Clusters, AllClusters) {
		return []ClusterName{AllClusters}
	}
	return slices.Compact(slices.Sorted(slices.Values(c.Clusters)))
}

// Matches reports whether a shared topic, which may be nil, has the settings of the command already.
func (c *PutSharedTopic) Matches(s *SharedTopic) bool {
	return s != nil && s.Filter == c.Filter && s.Credential == c.Credential && slices.Equal(s.Clusters, c.ListClusters())
}

// Conflicts reports whether both cannot be shared: some topic matches both filters, and neither has all clusters of the
// other. Then neither could carry that topic alone, and together they would copy it twice or leave brokers out.
func (s *SharedTopic) Conflicts(other *SharedTopic) bool {
	return FiltersOverlap(s.Filter, other.Filter) && !s.HasClusters(other.Clusters) && !other.HasClusters(s.Clusters)
}

// HasClusters reports whether the shared topic has each of the clusters. Only AllClusters includes AllClusters.
func (s *SharedTopic) HasClusters(names []ClusterName) bool {
	return !slices.ContainsFunc(names, func(n ClusterName) bool { return !n.In(s.Clusters) })
}

// checkSharedTopic reports why a shared topic does not fit the clusters and the other shared topics.
func (t *Topology) checkSharedTopic(s *SharedTopic) error {
	if slices.ContainsFunc(s.Clusters, func(n ClusterName) bool { return n != AllClusters && t.Cluster(n) == nil }) {
		return invalid("clusters", "no such cluster")
	}
	for _, other := range t.SharedTopics {
		if other.Filter != s.Filter && s.Conflicts(other) {
			return invalid("filter", "overlaps the shared topic %q of the clusters %s; "+
				"one of two overlapping filters must have all clusters of the other",
				shorten(other.Filter), shorten(joinTemplates(other.Clusters, ", ")))
		}
	}
	return nil
}

func (t *Tables) applyPutSharedTopic(index uint64, c *PutSharedTopic) Result {
	topo := t.topo.Load()
	old := topo.SharedTopic(c.Filter)
	if c.Matches(old) && old.Stopped == "" {
		return Result{}
	}
	s := &SharedTopic{Filter: c.Filter, Clusters: c.ListClusters(), Credential: c.Credential}
	if err := topo.checkSharedTopic(s); err != nil {
		return refusal(err)
	}
	if old == nil && len(topo.SharedTopics) >= MaxSharedTopics {
		return refusal(invalid("filter", "no more than %d shared topics", MaxSharedTopics))
	}
	next := topo.edit(index)
	if old != nil && old.Stopped == "" {
		s.ID, s.Members, s.Writes, s.ResumedClientID = old.ID, old.Members, old.Writes, old.ResumedClientID
	} else {
		next.lastShared++
		s.ID = next.lastShared
	}
	next.setSharedTopic(s)
	t.topo.Store(next)
	return Result{}
}

func (t *Tables) applyRemoveSharedTopic(index uint64, c *RemoveSharedTopic) Result {
	topo := t.topo.Load()
	if topo.SharedTopic(c.Filter) == nil {
		return refusal(NewError(CodeNotFound, "filter", "no such shared topic"))
	}
	next := topo.edit(index)
	next.removeSharedTopic(c.Filter)
	t.topo.Store(next)
	return Result{}
}

func (t *Tables) applyNoteSharedTopic(index uint64, c *NoteSharedTopic) Result {
	topo := t.topo.Load()
	i := slices.IndexFunc(topo.SharedTopics, func(s *SharedTopic) bool { return s.ID == c.ID })
	if i < 0 {
		return refusal(NewError(CodeNotFound, "id", "no such shared topic"))
	}
	old := topo.SharedTopics[i]
	s := *old
	s.Members, s.Stopped = slices.Clone(c.Members), cmp.Or(c.Stop, old.Stopped)
	for i := range s.Members {
		s.Members[i].KeepLosses(old)
	}
	if s.Writes = nil; s.Stopped == "" {
		s.Writes = old.Writes.update(c.Writes, c.Settled)
	}
	if err := s.Writes.checkSize(); err != nil {
		return refusal(err)
	}
	if s.Stopped != old.Stopped || !slices.Equal(s.Members, old.Members) || !slices.Equal(s.Writes, old.Writes) {
		next := topo.edit(index)
		next.setSharedTopic(&s)
		t.topo.Store(next)
	}
	return Result{}
}

// setSharedTopic puts or replaces a shared topic, by filter. Earlier topologies keep their list.
func (t *Topology) setSharedTopic(s *SharedTopic) {
	t.removeSharedTopic(s.Filter)
	t.SharedTopics = append(t.SharedTopics, s)
	slices.SortFunc(t.SharedTopics, func(a, b *SharedTopic) int { return cmp.Compare(a.ID, b.ID) })
}

func (t *Topology) removeSharedTopic(filter string) {
	t.SharedTopics = slices.DeleteFunc(slices.Clone(t.SharedTopics), func(s *SharedTopic) bool { return s.Filter == filter })
	if len(t.SharedTopics) == 0 {
		t.SharedTopics = nil // as a snapshot restores it
	}
}

func (c *PutSharedTopic) describe(before, after *Topology) Change {
	return describeSharedTopic("share topic", c.Filter, before, after)
}

func (c *RemoveSharedTopic) describe(before, after *Topology) Change {
	return describeSharedTopic("unshare topic", c.Filter, before, after)
}

func describeSharedTopic(operation, filter string, before, after *Topology) Change {
	if before == after {
		return Change{}
	}
	old, now := cmp.Or(before.SharedTopic(filter), &SharedTopic{}), cmp.Or(after.SharedTopic(filter), &SharedTopic{})
	out := Change{Operation: operation, Name: shorten(filter)}
	var d differ
	d.add("clusters", joinTemplates(old.Clusters, ","), joinTemplates(now.Clusters, ","))
	d.secret("credential", old.Credential, now.Credential)
	d.add("stopped", boolText(old.Stopped != ""), "")
	d.fill(&out)
	return out
}

// readSharedTopics reads the n records of a snapshot.
func (t *Topology) readSharedTopics(n int, next func(v any) error) error {
	if n < 0 || n > MaxSharedTopics {
		return NewError(CodeInvalid, "", "snapshot counts more shared topics than there can be")
	}
	var last uint64
	for range n {
		s := new(SharedTopic)
		if err := next(s); err != nil {
			return err
		}
		if s.ID <= last || s.ID > t.lastShared || t.SharedTopic(s.Filter) != nil || s.Writes.validate() != nil {
			return NewError(CodeInvalid, "", "snapshot holds shared topics that contradict each other")
		}
		last, t.SharedTopics = s.ID, append(t.SharedTopics, s)
	}
	return nil
}

func (t *Topology) restorableSharedTopics(inForce Features) error {
	for _, s := range t.SharedTopics {
		put := &PutSharedTopic{Filter: s.Filter, Clusters: s.Clusters, Credential: s.Credential}
		if err := proposable(inForce, "a shared topic", put, &NoteSharedTopic{Members: s.Members, Stop: s.Stopped}); err != nil {
			return err
		}
		if id := t.ShareClientID(s); len(id) != shareClientBytes || !strings.HasPrefix(id, shareClientPrefix) || !validText(id, len(id)) {
			return NewError(CodeInvalid, "", "a shared topic of the backup: its client ID is not that of a gateway")
		}
		if !put.Matches(s) || t.checkSharedTopic(s) != nil {
			return NewError(CodeInvalid, "", "a shared topic of the backup: its clusters are unknown, or do not fit an overlapping filter")
		}
	}
	return nil
}

// mergeSharedTopics takes filters, clusters and credentials from a backup. A restore does not take the
// brokers back in time. So a filter that is shared now keeps its id, its members and its stop. Any other starts without
// members, and under a new id if the running gateways have used its own.
//
// The installation that made the backup may still run, and MQTT cannot show that without taking its sessions away. So
// only the operator can say that they are free to resume. Otherwise a new filter arrives stopped, because two
// installations would copy each message twice, and can take each other for a bridge.
func (t *Topology) mergeSharedTopics(backup, running *Topology, resume bool) {
	t.SharedTopics, t.lastShared = nil, max(t.lastShared, running.lastShared)
	isForeign := backup.Settings.ClusterID != running.Settings.ClusterID
	for _, old := range backup.SharedTopics {
		s := &SharedTopic{Filter: old.Filter, Clusters: old.Clusters, Credential: old.Credential, ID: old.ID, Stopped: old.Stopped}
		now, clientID := running.SharedTopic(s.Filter), backup.ShareClientID(old)
		if isForeign && old.Stopped == "" && (now == nil || running.ShareClientID(now) != clientID) {
			if s.BackupClientID = clientID; resume {
				s.ResumedClientID = clientID
			} else {
				s.Stopped = StoppedByRestore
			}
		}
		if now != nil && s.ResumedClientID == "" {
			s.ID, s.Members, s.Writes, s.Stopped, s.ResumedClientID = now.ID, now.Members, now.Writes, now.Stopped, now.ResumedClientID
		} else if s.ID <= running.lastShared {
			t.lastShared++
			s.ID = t.lastShared
		}
		t.setSharedTopic(s)
	}
}

// StoppedByRestore is [SharedTopic.Stopped] for a topic from the backup of another installation.
const StoppedByRestore = "it comes from the backup of another installation, which may still share it; " +
	"if that one is gone, restore with --resume-shared-topics, or share the topic again without its queued messages"
