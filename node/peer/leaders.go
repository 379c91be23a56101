package peer

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// leaders follows who leads the cluster, as far as this gateway knows. It keeps the alarm about a missing leader.
type leaders struct {
	*core
	removed *atomic.Bool // membership.removed

	mu   sync.Mutex
	last time.Time // when a leader was last known; at first the time of the start
	id   fsm.GatewayID
	term uint64
	gone bool // none is known now
}

// see records who leads in which term; an empty id says that no leader is known. It reports whether the leader or its term is new.
func (l *leaders) see(id fsm.GatewayID, term uint64) (changed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.gone = id == ""; l.gone {
		return false
	}
	changed = id != l.id || term != l.term
	l.last, l.id, l.term = time.Now(), id, term
	return changed
}

// absent returns for how long no leader has been known.
func (l *leaders) absent() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.gone {
		return 0
	}
	return time.Since(l.last)
}

// alarm returns the text of the alarm of a member that has known no leader for longer than an election takes. Otherwise it is empty.
func (l *leaders) alarm() string {
	if l.raft.Load() == nil || l.removed.Load() || l.absent() < l.timing.Hold {
		return ""
	}
	return "no leader is known: devices go on as the tables of this gateway say, and nothing can be written until a majority of the voters is back"
}

// run checks at each tick who leads, until Close.
func (l *leaders) run() {
	for l.ctx.Err() == nil {
		var id fsm.GatewayID
		var term uint64
		if c := l.raft.Load(); c != nil {
			term = c.CurrentTerm()
			if leader, ok := c.leader(); ok {
				id = leader.ID
			}
		}
		if l.see(id, term) {
			l.metrics.leaderChanges.Inc()
		}
		l.alarms.set(alarmLeader, l.alarm())
		sleep.Round(l.ctx, l.timing.Tick)
	}
}
