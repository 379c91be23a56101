package locate

import (
	"cmp"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
)

// DeviceKey returns the shortest reading of a topic that has a record, or else the shortest; "" if the topic matches no
// device topic. It asks no gateway. The listener keeps the order of the messages that have one key.
func (r *Router) DeviceKey(topic string) (shortest fsm.DeviceKey) {
	topo, t := r.Tables.Topology(), r.templates.Load()
	if t == nil || t.of != topo {
		t = &templates{topo, topo.DeviceTopics()}
	}
	slashes := fsm.IdentitySlashes(topo.Settings.Identity)
	for _, template := range t.list {
		for key := range template.Keys(topic) {
			if strings.Count(string(key), "/") < slashes {
				continue
			}
			if _, found := r.Tables.Device(key); found {
				return key
			}
			shortest = cmp.Or(shortest, key)
		}
	}
	return shortest
}
