package assess

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/turnout-mqtt/turnout/fsm"
)

// A message whose topic is no device topic does not follow a device. It goes where the setting for other topics says,
// or stays at the broker where a program published it. From there, only a shared topic takes it further.

// filterKey stands for all devices with the same filters, apart from their own names.
type filterKey struct {
	set    uint64
	stated fsm.ClusterID // whose stated filters complete the set; 0 for a complete one
	from   fsm.ClusterID
	to     fsm.Place
}

// foreignFilters has one filter of a device that is no device topic, for each way to lose it; "" if there is none.
type foreignFilters struct {
	after string // under the later settings
	newly string // only under the later settings
	group string // under the later settings, and without the device's key

	lookalikes []lookalike
}

// topicCount has the devices of a path that other topics would no longer reach.
type topicCount struct {
	missing, unknown group
	filter           string // of the first one that is missing
	bypassed         group  // see findLostLookalike
	lookalike        string // of the first of those
}

// reaches reports whether an application's message on another topic is published in a cluster.
func reaches(topo *fsm.Topology, cluster fsm.ClusterID) bool {
	other := topo.Settings.OtherTopics
	return other.Kind == fsm.OtherTopicsAll || other.Kind == fsm.OtherTopicsCluster && other.Cluster == nameCluster(topo, cluster)
}

// cutsOffSession reports whether other topics stop going to a session that has yet to follow its device to a cluster
// where they go.
func (t *Tally) cutsOffSession(p *path) bool {
	before, after := t.before.topo, t.after.topo
	return after.Settings.OtherTopics.Kind == fsm.OtherTopicsCluster && reaches(after, p.to.Cluster) &&
		after.ClusterByID(p.session.Cluster) != nil &&
		reaches(before, p.session.Cluster) && !reaches(after, p.session.Cluster)
}

// findUnreached returns the cluster in which the devices of a path would miss other topics.
func (t *Tally) findUnreached(p *path) fsm.ClusterID {
	if t.cutsOffSession(p) {
		return p.session.Cluster
	}
	return p.to.Cluster
}

// seesTopics reports whether the filters of the devices on a path matter.
func (t *Tally) seesTopics(p *path) bool {
	before, after := t.before.topo, t.after.topo
	switch {
	case t.cutsOffSession(p):
		return true
	case p.was.Cluster == 0 || p.to.Cluster == 0 || reaches(after, p.to.Cluster):
		return false
	case after.Settings.OtherTopics.Kind == fsm.OtherTopicsRefuse: // it tells an application, but no other publisher
		return p.was.Cluster != p.to.Cluster && !t.after.isSameBroker(p.to.Place, t.before, p.was.Place)
	}
	return reaches(before, p.was.Cluster) || before.Settings.OtherTopics.Kind == fsm.OtherTopicsRefuse && p.was.Cluster != p.to.Cluster ||
		!slices.Equal(before.DeviceTopics(), after.DeviceTopics())
}

func (t *Tally) countTopics(h *fsm.Holding, p *path, count *pathCount) {
	if !count.seesTopics && t.after.topo.Settings.OtherTopics.Kind == fsm.OtherTopicsAll {
		return
	}
	n, key := &count.topics, filterKey{set: h.FilterSet(), from: p.was.Cluster, to: p.to.Place}
	if t.cutsOffSession(p) {
		key.to = p.session
	}
	if !h.Session.Complete {
		key.stated = p.session.Cluster
	}
	foreign, cached := t.filters[key]
	if !cached {
		foreign = t.findForeign(h.Key, key.from, key.to, t.assessor.o.Tables.ListFilters(h, key.stated))
		t.filters[key] = foreign
	}
	filter, reached := foreign.newly, reaches(t.before.topo, p.was.Cluster) || t.cutsOffSession(p)
	switch refuse := fsm.OtherTopicsRefuse; {
	case t.after.topo.Settings.OtherTopics.Kind == refuse:
		filter, reached = foreign.group, false
	case reached:
		filter = foreign.after
	case t.before.topo.Settings.OtherTopics.Kind == refuse && p.was.Cluster != p.to.Cluster:
		filter = cmp.Or(foreign.group, filter)
	}
	if filter != "" && count.seesTopics {
		n.filter = cmp.Or(n.filter, filter)
		n.missing.add(string(h.Key))
	} else if lost := t.findLostLookalike(foreign.lookalikes, p); lost != "" {
		n.lookalike = cmp.Or(n.lookalike, lost)
		n.bypassed.add(string(h.Key))
	} else if count.seesTopics && reached && !t.before.topo.HasAllFilters(h) {
		n.unknown.add(string(h.Key))
	}
}

func (t *Tally) findForeign(key fsm.DeviceKey, from fsm.ClusterID, to fsm.Place, filters []string) (out foreignFilters) {
	for _, filter := range filters {
		if shared, ok := strings.CutPrefix(filter, "$share/"); ok {
			_, filter, _ = strings.Cut(shared, "/")
		}
		if strings.HasPrefix(filter, "$") || isDeviceTopic(t.after.topo, key, filter) { // brokers answer $ topics themselves
			continue
		}
		if t.staysShared(filter, from, to.Cluster) {
			continue
		}
		if l, ok := t.findLookalike(key, filter); ok {
			out.lookalikes = append(out.lookalikes, l)
			if after := t.after.topo; after.Settings.OtherTopics.Kind != fsm.OtherTopicsRefuse && hasLegOf(after, l.after, to) {
				continue
			}
		}
		out.after = cmp.Or(out.after, filter)
		if isDeviceTopic(t.before.topo, key, filter) {
			out.newly = cmp.Or(out.newly, filter)
		}
		if !containsWord(filter, string(key)) && !strings.Contains(filter, "{client_id}") {
			out.group = cmp.Or(out.group, filter)
		}
	}
	return out
}

// containsWord reports whether a text has a word with no letter or digit next to it: the key 1 is not in "groups/v1".
func containsWord(text, word string) bool {
	joins := func(r rune, _ int) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }
	for i := range len(text) {
		if rest, found := strings.CutPrefix(text[i:], word); found &&
			!joins(utf8.DecodeLastRuneInString(text[:i])) && !joins(utf8.DecodeRuneInString(rest)) {
			return true
		}
	}
	return false
}

func isDeviceTopic(topo *fsm.Topology, key fsm.DeviceKey, filter string) bool {
	return slices.ContainsFunc(topo.DeviceTopics(), func(template fsm.TopicTemplate) bool {
		return slices.Contains(slices.Collect(template.Keys(filter)), key)
	})
}

func (t *Tally) reportTopics() {
	const remedy = `"turnout settings set --other-topics all" sends such messages of applications to every cluster`
	t.reportLookalikes(remedy)
	other := t.after.topo.Settings.OtherTopics
	filters := map[fsm.ClusterID]string{} // one example for each cluster, so that the paths share a finding
	for p, n := range t.paths {
		in := t.findUnreached(&p)
		if f, known := filters[in]; n.topics.filter != "" && (!known || n.topics.filter < f) {
			filters[in] = n.topics.filter
		}
	}
	for p, n := range t.paths {
		cause := fmt.Sprintf("--other-topics sends them only to cluster %s", other.Cluster)
		if other.Kind == fsm.OtherTopicsRefuse {
			cause = fmt.Sprintf("those published in cluster %s stay there", t.nameBefore(p.was.Cluster))
		}
		in := t.findUnreached(&p)
		to := t.nameAfter(in)
		t.report.add(ofDevices(groupTopics, fmt.Sprintf("in cluster %s will miss messages on topics such as %.64q, because %s",
			to, filters[in], cause), remedy), n.topics.missing)
		t.report.add(ofDevices(groupTopicsUnknown, fmt.Sprintf("in cluster %s may subscribe to group topics and will miss "+
			"those messages, because %s", to, cause), remedy), n.topics.unknown)
	}
}
