package carry

import (
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// repeats compares the filters that a device subscribes to during a transfer with the restored ones.
//
// A session that began before the notes may have filters that no gateway has seen, even if its device subscribes at each
// CONNECT. So the device gets Session Present 0. If it then asks for exactly the restored filters, nothing was missing.
type repeats struct {
	filters map[string]bool
	differs bool
}

// compareChange admits every change.
func (t *transfer) compareChange(c *fsm.SessionChange) bool {
	r := &t.restore.repeats
	r.differs = r.differs || c.Incomplete
	for _, sub := range c.Subscribe {
		if !slices.Contains(t.restore.granted, sub) {
			r.differs = true
			break
		}
		if r.filters == nil {
			r.filters = map[string]bool{}
		}
		r.filters[sub.Filter] = true
	}
	return true
}

// hasConfirmedFilters reports whether the device has shown that the restored filters are all. MQTT 3.1 cannot ask it to.
func (t *transfer) hasConfirmedFilters() bool {
	r := &t.restore
	return t.connect.Version != mqtt.V31 && !r.repeats.differs &&
		len(r.granted) > 0 && len(r.repeats.filters) == len(r.granted)
}
