package assess

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
)

// A group topic such as "cmnd/plugs/POWER" can look like the topic of a device that has never connected. An application's
// message then also goes to the broker that such a device would get. A change of the policy, of a rule or of the nodes can
// therefore take it from subscribers that stay where they are, and the application gets no refusal.

// lookalike is a filter of a group that reads as the topic of a device without a record.
type lookalike struct {
	filter        string
	before, after []fsm.Leg // the homes of that device
}

// findLookalike returns false if a filter names no device, the subscriber itself, or another recorded one.
func (t *Tally) findLookalike(subscriber fsm.DeviceKey, filter string) (lookalike, bool) {
	before, after := t.readUnseenKey(t.before.topo, filter), t.readUnseenKey(t.after.topo, filter)
	if after == "" || containsWord(filter, string(subscriber)) || strings.Contains(filter, "{client_id}") {
		return lookalike{}, false
	}
	return lookalike{filter, t.before.findUnseenHomes(before), t.after.findUnseenHomes(after)}, true
}

// readUnseenKey returns the shortest key in a filter, unless it has none or one of its keys has a record.
func (t *Tally) readUnseenKey(topo *fsm.Topology, filter string) (shortest fsm.DeviceKey) {
	for _, template := range topo.DeviceTopics() {
		for key := range template.Keys(filter) {
			if _, recorded := t.assessor.o.Tables.Device(key); recorded {
				return ""
			}
			if !strings.ContainsAny(string(key), "+#") {
				shortest = cmp.Or(shortest, key)
			}
		}
	}
	return shortest
}

// findUnseenHomes returns the legs at which a device without a record may connect, if its key tells. key may be empty.
func (r *routing) findUnseenHomes(key fsm.DeviceKey) (legs []fsm.Leg) {
	d := &fsm.Device{Key: key}
	rule, certain := r.findDecidingRule(d)
	if key == "" || !certain {
		return nil
	}
	to := r.followRule(d, rule)
	for _, c := range r.topo.Clusters {
		if to.Cluster == c.ID {
			legs = append(legs, c.LegOf(to.Node))
		} else if to.obstacle == leftToPolicy && r.topo.Settings.Unknown.Kind == fsm.PolicyLeastLoaded && c.Spec.Weight > 0 {
			legs = append(legs, c.LegOf(r.findNode(c, d, "").Node))
		}
	}
	return legs
}

func hasLegOf(topo *fsm.Topology, legs []fsm.Leg, at fsm.Place) bool {
	c := topo.ClusterByID(at.Cluster)
	return c != nil && slices.Contains(legs, c.LegOf(at.Node))
}

// findLostLookalike returns a filter whose messages reach the devices of a path before the change, and not after it.
func (t *Tally) findLostLookalike(all []lookalike, p *path) string {
	before, after := t.before.topo, t.after.topo
	for _, l := range all {
		refused := len(l.after) == 0 && after.Settings.OtherTopics.Kind == fsm.OtherTopicsRefuse // so the application knows
		if (reaches(before, p.was.Cluster) || hasLegOf(before, l.before, p.was.Place)) && !refused &&
			p.to.Cluster != 0 && !reaches(after, p.to.Cluster) && !hasLegOf(after, l.after, p.to.Place) {
			return l.filter
		}
	}
	return ""
}

func (t *Tally) reportLookalikes(remedy string) {
	example := "" // one for all paths, so that they share a finding
	for _, n := range t.paths {
		if f := n.topics.lookalike; f != "" && (example == "" || f < example) {
			example = f
		}
	}
	text := fmt.Sprintf("will miss messages on topics such as %.64q, which look like those of a new device "+
		"and go to the broker that it would get", example)
	for _, n := range t.paths {
		t.report.add(ofDevices(groupTopics, text, remedy), n.topics.bypassed)
	}
}
