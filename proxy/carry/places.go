package carry

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// dialectKept is how long an answer counts, because an operator can replace the broker at an address.
const dialectKept = 10 * time.Minute

// places holds what a gateway has learned about brokers. Any goroutine may call the methods.
type places struct {
	mu       sync.Mutex
	outages  map[fsm.Place]outage
	failing  atomic.Bool // outages is not empty
	dialects map[fsm.Place]dialect
	truthful sync.Map // has the fsm.Place of each broker whose Session Present can be believed
	windows  sync.Map // fsm.Place → int; see noteWindow
}

type outage struct{ since, tried time.Time }

type dialect struct {
	speaksV5 bool
	until    time.Time
}

// noteFailure returns since when a place has been failing.
func (p *places) noteFailure(at fsm.Place, now time.Time) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.outages == nil {
		p.outages = map[fsm.Place]outage{}
	}
	if _, known := p.outages[at]; !known {
		p.outages[at] = outage{now, now}
		p.failing.Store(true)
	}
	return p.outages[at].since
}

// noteAnswer ends the outage of a place that has answered a CONNECT.
func (p *places) noteAnswer(at fsm.Place) {
	if !p.failing.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.outages, at)
	p.failing.Store(len(p.outages) > 0)
}

// admitRetry lets one transfer in each pause try a place that is failing, however many wait for it.
func (p *places) admitRetry(at fsm.Place, now time.Time, pause time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	o, failing := p.outages[at]
	if failing && now.Sub(o.tried) < pause {
		return false
	}
	if failing {
		p.outages[at] = outage{o.since, now}
	}
	return true
}

func (p *places) noteDialect(at fsm.Place, now time.Time, speaksV5 bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dialects == nil {
		p.dialects = map[fsm.Place]dialect{}
	}
	p.dialects[at] = dialect{speaksV5, now.Add(dialectKept)}
}

func (p *places) findDialect(at fsm.Place, now time.Time) (speaksV5, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := p.dialects[at]
	return d.speaksV5, now.Before(d.until)
}

// believeConnack reports whether Session Present 0 means that there is no session. It does at a broker that speaks
// MQTT 5 or has ever reported a session. ActiveMQ does neither.
func (p *places) believeConnack(at fsm.Place, connack *mqtt.Connack) bool {
	_, known := p.truthful.Load(at)
	if !known && (connack.SessionPresent || connack.Version == mqtt.V5) {
		p.truthful.Store(at, nil)
		return true
	}
	return known
}
