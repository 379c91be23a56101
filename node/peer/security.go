package peer

import (
	"time"

	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// securityWatch keeps the alarms about clocks, certificates and gossip.
type securityWatch struct {
	*core
	clocks *clocks
	files  *keyFiles
}

// run runs until Close. It reads files again that were replaced, compares clocks, and updates the alarms.
func (s *securityWatch) run() {
	var next time.Time
	for s.ctx.Err() == nil {
		if !time.Now().Before(next) {
			next = time.Now().Add(s.timing.Watch)
			s.files.reloadChanged()
			s.clocks.compare(s.ctx)
		}
		s.alarms.set(alarmExpiry, s.files.certificates.Warning())
		s.alarms.set(alarmClock, s.clocks.alarm(s.timing.Skew, 3*s.timing.Watch))
		s.alarms.set(alarmKey, s.files.keyAlarm())
		s.alarms.set(alarmConflict, s.gossip.Conflict(s.timing.Conflict))
		sleep.Round(s.ctx, s.timing.Tick)
	}
}
