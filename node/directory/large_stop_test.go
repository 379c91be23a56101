package directory

import (
	"testing"
	"time"
)

// The gateway hands none of its departures over, and never starts again.
func TestOwnersReportALargeStop(t *testing.T) {
	runWorld(t, 3, func(w *world) {
		w.hosts[0].connectMany("d", maxHandedOver+1)
		w.pass(time.Second)
		w.hosts[0].stop()
		w.pass(time.Minute)
		if offline, lost := len(w.listOffline()), len(w.listChanges(GatewayLost)); offline != maxHandedOver+1 || lost > 0 {
			w.Errorf("%d devices are offline, and %d gateways lost", offline, lost)
		}
	})
}
