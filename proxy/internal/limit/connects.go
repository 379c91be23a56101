package limit

import (
	"cmp"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// maxHold is how long a CONNECT may wait for its token. Few clients give up on a CONNACK sooner.
const maxHold = 3 * time.Second

// Permit is the answer to a CONNECT under the configured limits.
type Permit struct {
	Refused bool
	Wait    time.Duration // before the CONNECT may go on

	accepted, rejected uint64 // buckets by outcome; 0: none
	cost, ceiling      time.Duration
}

func findWindow(limits fsm.DeviceLimits) time.Duration {
	return time.Duration(cmp.Or(limits.BurstSeconds, fsm.DefaultBurstSeconds)) * time.Second
}

// hashBucket includes the limits, so that a debt from stricter ones does not outlast them.
func (l *Limits) hashBucket(c *Client, kind Kind, limits fsm.DeviceLimits) uint64 {
	t := l.buckets
	return hashWith(t, hashWith(t, hashWith(t, t.hashDevice(c), c.Cluster), kind), limits)
}

// AdmitConnect judges a CONNECT by active limits. It spends nothing: SettleConnect does, once the broker has answered.
func (l *Limits) AdmitConnect(now time.Time, login *Login, limits fsm.DeviceLimits, keepAlive uint16) Permit {
	longest := maxHold
	if keepAlive > 0 { // Paho waits no longer than its keep alive for a CONNACK
		longest = min(maxHold, time.Duration(keepAlive)*time.Second/3)
	}
	p, window := Permit{}, findWindow(limits)
	id := l.hashBucket(&login.Client, KindConnects, limits)
	if limits.ConnectsPerMinute > 0 {
		_, whole := l.buckets.hashLogin(login)
		p.cost, p.rejected = time.Minute/time.Duration(limits.ConnectsPerMinute), hashWith(l.buckets, id, whole)
		if p.ceiling = max(window, p.cost); login.isNamed() {
			p.accepted = id
		}
		accepted, _ := l.buckets.findDebt(now, id)
		rejected, _ := l.buckets.findDebt(now, p.rejected)
		p.Wait = max(0, max(accepted, rejected)+p.cost-p.ceiling)
	}
	if limits.Mode == fsm.LimitReport {
		if p.Wait > 0 {
			l.offenders.noteExcess(now, login.Client, KindConnects, ActionReported, 1)
			return Permit{}
		}
		return p
	}
	p.ceiling += maxOverdraft // for CONNECTs that were under way at the same time
	if p.Wait > 0 {
		// Only one CONNECT of a login waits, because each takes a place of the gateway.
		action := ActionSlowed
		if p.Wait > longest || !l.buckets.takeToken(now, hashWith(l.buckets, p.rejected, "waiting"), p.Wait, p.Wait) {
			p.Refused, action = true, ActionRefused
		}
		l.offenders.noteExcess(now, login.Client, KindConnects, action, 1)
	}
	// A reconnect flushes the backlog of the previous session. The wait keeps that from being a way around the limits.
	for _, kind := range trafficKinds {
		debt, _ := l.buckets.findDebt(now, l.hashBucket(&login.Client, kind, limits))
		p.Wait = max(p.Wait, min(debt-window, longest))
	}
	return p
}

// SettleConnect counts a CONNECT that a broker has accepted or rejected. Attempts during an outage cost nothing.
func (l *Limits) SettleConnect(now time.Time, p *Permit, o Outcome) {
	switch {
	case p.accepted != 0 && (o == Accepted || o == AcceptedBeside):
		l.buckets.addDebt(now, p.accepted, p.cost, p.ceiling)
	case p.rejected != 0 && o == Rejected:
		l.buckets.addDebt(now, p.rejected, p.cost, p.ceiling)
	}
}
