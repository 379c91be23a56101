package locate

import (
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
)

// DeviceKey returns the shortest device key that a topic may name, empty if it names none. It asks nobody. Messages
// with different keys can be routed at the same time without changing the order that any device sees.
func (r *Router) DeviceKey(topic string) fsm.DeviceKey {
	topo := r.Tables.Topology()
	for _, template := range topo.DeviceTopics() {
		for key := range template.Keys(topic) {
			if strings.Count(string(key), "/") >= strings.Count(topo.Settings.Identity, "/") {
				return key
			}
		}
	}
	return ""
}
