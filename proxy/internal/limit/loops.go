package limit

import (
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	// shortageTime is how long a shared rate counts as scarce after it has refused a device.
	shortageTime = time.Minute
	// Meanwhile a client gets loopBurst connects, and then one in each loopInterval.
	loopBurst    = 5
	loopInterval = 10 * time.Second
	loopWindow   = loopBurst * loopInterval
	// failureCost replaces loopInterval for an attempt that failed through no fault of the client.
	failureCost = time.Second
)

// Loops keeps reconnect loops from using up a shared rate. It does nothing while the shared rates refuse nobody.
//
// Each login has its own bucket, so a loop with a wrong password takes nothing from the owner of the key. A loop could
// escape by changing its password or its client ID. So the first attempt of a login also needs a token of its two
// families: the same device with other credentials, and the same credentials with other names. If it finds none, it is
// refused once. A real device then repeats its login and gets through, whereas such a loop sends yet another one.
type Loops struct {
	buckets    *buckets
	offenders  *Offenders
	shortUntil atomic.Int64 // end of the latest shortage, since the epoch of the buckets
}

// Scope is the clients that share a rate. At most one field is set; the zero value is the whole gateway.
type Scope struct {
	Source  netip.AddrPort
	Cluster fsm.ClusterID
}

// Outcome is what became of a CONNECT.
type Outcome uint8

// The outcomes.
const (
	Accepted Outcome = iota
	// AcceptedBeside is Accepted while another client ID is connected under the same device key.
	AcceptedBeside
	Rejected  // by the broker, a block, a rule or the policy
	Abandoned // the client did not wait for the answer
	Failed    // no broker could serve it
	Unspent   // a shared rate refused it, so it spent nothing of that rate
)

// Ticket is an admitted attempt. The zero value is an attempt that was not counted.
type Ticket struct {
	login, device, credentials uint64
	first, charged             bool
}

// NewLoops returns Loops that report to offenders.
func NewLoops(offenders *Offenders) *Loops {
	return &Loops{buckets: newBuckets(), offenders: offenders}
}

// NoteShortage records that the rate of a scope has refused a device.
func (l *Loops) NoteShortage(now time.Time, s Scope) {
	l.buckets.setDebt(now, l.hashScope(s), shortageTime)
	l.shortUntil.Store(int64(now.Sub(l.buckets.epoch) + shortageTime))
}

// IsShort reports whether the clients of a scope need Admit.
func (l *Loops) IsShort(now time.Time, s Scope) bool {
	if until := l.shortUntil.Load(); until == 0 || int64(now.Sub(l.buckets.epoch)) >= until {
		return false
	}
	left, _ := l.buckets.findDebt(now, l.hashScope(s))
	return left > 0
}

func (l *Loops) hashScope(s Scope) uint64 {
	return hashWith(l.buckets, l.buckets.hashSource(s.Source), s.Cluster)
}

// Admit reports whether a client may ask the shared rates. If so, pass the ticket to Settle.
func (l *Loops) Admit(now time.Time, login *Login) (Ticket, bool) {
	t := Ticket{device: l.buckets.hashDevice(&login.Client), charged: login.isNamed()}
	t.credentials, t.login = l.buckets.hashLogin(login)
	_, known := l.buckets.findDebt(now, t.login)
	t.first = !known
	switch {
	case t.first && (l.isEmpty(now, t.device) || l.isEmpty(now, t.credentials)):
		l.buckets.setDebt(now, t.login, loopWindow-loopInterval)
	case t.charged && l.buckets.takeToken(now, t.login, loopInterval, loopWindow):
		return t, true
	case !t.charged && !l.isEmpty(now, t.login): // clients without a name look alike, so only rejections count
		return t, true
	}
	l.offenders.noteExcess(now, login.Client, KindLoop, ActionRefused, 1)
	return Ticket{}, false
}

func (l *Loops) isEmpty(now time.Time, id uint64) bool {
	debt, _ := l.buckets.findDebt(now, id)
	return debt+loopInterval > loopWindow
}

// Settle corrects the cost of an attempt by its outcome.
func (l *Loops) Settle(now time.Time, t Ticket, o Outcome) {
	switch {
	case t.charged && o == Unspent:
		l.buckets.refundCost(now, t.login, loopInterval)
	case t.charged && o == Failed:
		l.buckets.refundCost(now, t.login, loopInterval-failureCost)
	case !t.charged && o == Rejected:
		l.buckets.addDebt(now, t.login, loopInterval, loopWindow)
	}
	if t.first && (o == Rejected || t.charged && (o == Accepted || o == Abandoned)) {
		l.buckets.addDebt(now, t.device, loopInterval, loopWindow)
	}
	if t.first && o == Rejected {
		l.buckets.addDebt(now, t.credentials, loopInterval, loopWindow)
	}
}
