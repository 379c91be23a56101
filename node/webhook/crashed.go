package webhook

import (
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy"
)

const (
	// farewellCounts is how long before its end a gateway may have said that it stops.
	farewellCounts = time.Minute
	// settled is how long after offline_after a crash concerns nobody any more, even if the gateway that reports it fails too.
	settled = 30 * time.Second
	// maxReported is how many devices of a crashed gateway are reported at once.
	maxReported = 20_000
	// reasonCrash is why these devices are offline.
	reasonCrash = "gateway_lost"
)

// sight is what this gateway saw of another one while it ran itself.
type sight struct {
	died     time.Time // zero: it runs
	farewell time.Time // when it said that it stops
	done     bool      // somebody has reported its end, or nobody needs to
}

// judge finds out which gateways have crashed, and which one to watch. The next running gateway reports a crash.
func (w *Webhook) judge(list []Neighbour, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	self := w.gateway()
	seen := map[string]sight{}
	for i, g := range list {
		s, known := w.watched.sights[g.ID]
		switch {
		case g.ID == self || !g.Alive && !known: // it ended before this gateway began
			continue
		case g.Alive && !s.died.IsZero(): // it is back
			s = sight{}
		case g.Alive:
		case s.died.IsZero():
			s.died, s.done = now, now.Sub(s.farewell) < farewellCounts
		}
		if !g.Alive && !s.done && next(list, i) == self {
			w.crashed(place{g.ID, g.Name}, now)
			s.done = true
		}
		s.done = s.done || !s.died.IsZero() && now.Sub(s.died) > w.config.OfflineAfter+settled
		seen[g.ID] = s
	}
	w.watched.sights = seen
	w.choose(list, self)
}

// next returns the first running gateway after the one at i.
func next(list []Neighbour, i int) string {
	for k := range list {
		if g := list[(i+1+k)%len(list)]; g.Alive {
			return g.ID
		}
	}
	return ""
}

// choose begins to watch the running gateway before this one. The caller holds w.mu.
func (w *Webhook) choose(list []Neighbour, self string) {
	i := slices.IndexFunc(list, func(g Neighbour) bool { return g.ID == self })
	for k := 1; i >= 0 && k < len(list); k++ {
		g := list[(i-k+len(list))%len(list)]
		if !g.Alive {
			continue
		}
		if w.watched.ward == nil || w.watched.ward.id != g.ID {
			w.watched.ward = w.resume(newWard(place{g.ID, g.Name}))
		}
		return
	}
	w.watched.ward = nil // no other one runs
}

// resume goes on after the last news of a gateway that seemed to have crashed. The caller holds w.mu.
func (w *Webhook) resume(at *ward) *ward {
	for _, c := range w.watched.crashed {
		if c.id == at.id {
			at.position, at.resumed = c.position, true
		}
	}
	return at
}

// survived takes in that a gateway was only cut off, and its sessions go on. The caller holds w.mu.
func (w *Webhook) survived(at *ward, now time.Time) {
	at.resumed = false
	w.watched.crashed = slices.DeleteFunc(w.watched.crashed, func(c *ward) bool { return c.id == at.id })
	w.log.Warn("a gateway that seemed to be gone was only cut off", "gateway", at.id, "name", at.name)
	w.put(aboutGateway(gatewayBack, at.place, now, nil))
}

// crashed reports that a gateway is gone, and waits for its devices. The caller holds w.mu.
func (w *Webhook) crashed(at place, now time.Time) {
	gone := w.watched.ward
	if gone == nil || gone.id != at.id || !gone.complete {
		w.log.Warn("a gateway is gone, and its devices are not known here", "gateway", at.id, "name", at.name)
		w.put(aboutGateway(gatewayLost, at, now, nil))
		return
	}
	w.log.Warn("a gateway is gone; waiting for its devices", "gateway", at.id, "name", at.name, "devices", len(gone.sessions))
	devices := len(gone.sessions)
	w.put(aboutGateway(gatewayLost, at, now, &devices))
	gone.crashedAt = now
	w.watched.crashed = append(w.watched.crashed, gone)
	w.watched.ward = nil
}

// restarted takes in that the watched gateway began anew, and returns its new state. Without a farewell, that was a crash. The caller holds w.mu.
func (w *Webhook) restarted(at *ward, now time.Time) *ward {
	if !at.resumed && now.Sub(w.watched.sights[at.id].farewell) > farewellCounts {
		w.crashed(at.place, now)
	}
	w.watched.ward = newWard(at.place)
	return w.watched.ward
}

// Farewell takes in that another gateway stops in order and has handed over its devices.
func (w *Webhook) Farewell(gateway string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s, known := w.watched.sights[gateway]; known {
		s.farewell = time.Now()
		w.watched.sights[gateway] = s
	}
}

// reportCrashed queues the devices of crashed gateways that have not come back, as many as there is room for. The caller holds w.mu.
func (w *Webhook) reportCrashed(now time.Time) {
	room := min(maxReported, w.config.Buffer/2-len(w.queue)-w.sending)
	for _, c := range w.watched.crashed {
		if now.Sub(c.crashedAt) < w.config.OfflineAfter {
			continue
		}
		for id, r := range c.sessions {
			if room <= 0 {
				return
			}
			delete(c.sessions, id)
			key, client := r.device()
			device, known := proxy.HashDevice(key, client)
			if w.presence.hasMoved(id, r.begun) || known && w.presence.sessions.HasSession(device) {
				continue
			}
			w.put(c.newOfflineEvent(r))
			room--
		}
	}
	w.watched.crashed = slices.DeleteFunc(w.watched.crashed, func(c *ward) bool { return len(c.sessions) == 0 && now.Sub(c.crashedAt) > w.config.OfflineAfter })
}

// newOfflineEvent describes the end of a session in the crash of its gateway.
func (w *ward) newOfflineEvent(r remote) event {
	key, client := r.device()
	at := w.places[r.place]
	return event{
		kind: offline, at: w.crashedAt.UnixMilli(), key: key, client: client, cluster: at.cluster, node: at.node,
		reason: reasonCrash, gateway: w.id, gatewayName: w.name,
	}
}
