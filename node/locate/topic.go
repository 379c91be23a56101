package locate

import (
	"cmp"
	"iter"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
)

// templates caches the device topics of one topology.
type templates struct {
	of   *fsm.Topology
	list []fsm.TopicTemplate
}

// readKeys yields the device keys that a topic may name, the shortest first.
func (r *Router) readKeys(topic string) iter.Seq[fsm.DeviceKey] {
	return func(yield func(fsm.DeviceKey) bool) {
		topo, t := r.Tables.Topology(), r.templates.Load()
		if t == nil || t.of != topo {
			t = &templates{topo, topo.DeviceTopics()}
			r.templates.Store(t)
		}
		slashes := fsm.IdentitySlashes(topo.Settings.Identity)
		for _, template := range t.list {
			for key := range template.Keys(topic) {
				if strings.Count(string(key), "/") >= slashes && !yield(key) {
					return
				}
			}
		}
	}
}

// DeviceKey returns the shortest reading of a topic that has a record, or else the shortest; "" if the topic matches no
// device topic. It asks no gateway. The listener keeps the order of the messages that have one key.
func (r *Router) DeviceKey(topic string) (shortest fsm.DeviceKey) {
	for key := range r.readKeys(topic) {
		if _, found := r.Tables.Device(key); found {
			return key
		}
		shortest = cmp.Or(shortest, key)
	}
	return shortest
}
