package directory

import (
	"testing"
	"time"
)

// Each story causes ten times as many events as the buffer holds, for a receiver that takes everything.
func TestBulkEventsWaitForRoom(t *testing.T) {
	const devices = 200
	for name, story := range map[string]func(w *world){
		"another gateway restarts": func(w *world) {
			w.hosts[0].connectMany("d", devices) // causes no events yet
			w.hosts[2].stop()
			w.hosts[2].start()
		},
		"the gateway is lost with its devices": func(w *world) { w.hosts[0].crash() },
		"the gateway stops":                    func(w *world) { w.hosts[0].stop() },
		"the devices of a lost gateway return": func(w *world) {
			w.hosts[0].crash()
			w.hosts[1].connectMany("d", devices)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWorld(t, 3, func(w *world) {
				w.locked(func() { w.buffer = devices / 10 })
				w.hosts[0].connectMany("d", devices)
				w.checkPicture(false)
				story(w)
				w.pass(time.Minute)
				w.checkPicture(false)
				if len(w.events) < 2*devices {
					w.Errorf("only %d events", len(w.events))
				}
				for _, h := range w.hosts {
					if n := h.Backlog().Overflows; n > 0 {
						w.Errorf("%s dropped %d events", h.id, n)
					}
				}
			})
		})
	}
}
