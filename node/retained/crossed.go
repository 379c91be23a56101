package retained

import (
	"hash/crc32"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// hasCrossed reports whether a shared topic has taken the target's value to the source, while the device was there. The
// source then has the last word. Its record cannot show that if the value has since returned to what it was.
func (r *run) hasCrossed(topic string, target choice, source *holding) bool {
	if !r.arriving || r.unmerged || r.hid != "" || len(r.Sources) > 1 || target.Stay >= r.record.Stay {
		return false
	}
	topo, began := r.tables.Topology(), source.record.Stay
	if source.stored.Payload == "" { // nothing says when the device came there
		return false
	}
	return slices.ContainsFunc(topo.SharedTopics, func(shared *fsm.SharedTopic) bool {
		hasLostNothing := func(at fsm.Place) bool {
			cluster := topo.ClusterByID(at.Cluster)
			if cluster == nil {
				return false
			}
			member, _ := shared.Member(cluster.LegOf(at.Node))
			return member.Filled && stay(member.LossMillis*1000) < began
		}
		return shared.Stopped == "" && packet.Matches(shared.Filter, topic) && hasLostNothing(r.To) && hasLostNothing(source.place)
	})
}

// hasMissed reports whether payload is the latest value of a shared topic, and a broker has yet to get it.
func (r *run) hasMissed(at fsm.Place, topic, payload string) bool {
	topo := r.tables.Topology()
	cluster := topo.ClusterByID(at.Cluster)
	return cluster != nil && slices.ContainsFunc(topo.SharedTopics, func(shared *fsm.SharedTopic) bool {
		w := shared.Writes.Find(topic)
		return w != nil && shared.Stopped == "" && w.Deletes == (payload == "") && w.Sum == crc32.ChecksumIEEE([]byte(payload)) &&
			slices.ContainsFunc(w.Misses, func(m fsm.SharedMiss) bool { return m.Unheard && m.Leg == cluster.LegOf(at.Node) })
	})
}

// crossesFrom reports whether a shared topic brings the values of a group from a source to the target. A copy must leave
// those alone: the source may have yet to get a deletion.
func (r *run) crossesFrom(from fsm.Place, filter string) bool {
	topo := r.tables.Topology()
	cluster := topo.ClusterByID(from.Cluster)
	return cluster != nil && !r.spansDevices(filter) && slices.ContainsFunc(topo.SharedTopics, func(shared *fsm.SharedTopic) bool {
		source, joined := shared.Member(cluster.LegOf(from.Node))
		return joined && !source.OnlyReceives && shared.Stopped == "" && fsm.FilterCovers(shared.Filter, filter) &&
			topo.Joins(shared, source.Leg) && topo.Joins(shared, fsm.Leg{Cluster: r.To.Cluster})
	})
}
