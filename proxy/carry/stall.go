package carry

import "github.com/turnout-mqtt/turnout/proxy/mqtt"

const (
	mosquittoQueue  = 1000 // its defaults
	mosquittoWindow = 20
	nudges          = mosquittoQueue / mosquittoWindow
	idFirstNudge    = idMarkerFilter - nudges
)

// stall guards a proof against a fault of Mosquitto 2.0.11. If a whole window of queued messages has expired, it drops
// them and sends nothing of the rest, so the queue looks empty and a marker overtakes it. Each SUBSCRIBE nudges it on by
// one window.
type stall struct {
	possible bool
	rounds   int    // since the marker was sent
	nudged   bool   // the current round began with nudges
	lastID   uint16 // of the last message
}

// noteMarker needs no nudges if the marker has the next packet identifier. Mosquitto numbers messages as it queues them.
func (s *stall) noteMarker(id uint16) { s.possible = s.possible && (s.lastID == 0 || id != s.lastID+1) }

func (s *stall) endRound(quiet bool) {
	s.possible, s.nudged = s.possible && !(s.nudged && quiet), false
}

// nudgeBroker begins a round with enough nudges for a full queue. The first round only waits for the marker.
func (p *proof) nudgeBroker() {
	if p.stall.rounds++; p.stall.rounds == 1 {
		return
	}
	p.stall.nudged = true
	for i := range uint16(nudges) {
		p.source.link.send(mqtt.AppendSubscribe(nil, p.source.t.connect.Version, idFirstNudge+i, p.topic, 2))
	}
}
