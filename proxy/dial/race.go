package dial

import (
	"cmp"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/event"
)

// maxOpenDials bounds the sockets of one Race.
const maxOpenDials = 4

// RaceOwner opens the sockets of a Race and takes its result. It is called on the event loop.
type RaceOwner interface {
	DialAddress(to netip.AddrPort, h event.Handler) (*event.Conn, error)
	// RaceEnded hands over the connection, whose handler the owner must replace, or says why there is none.
	RaceEnded(conn *event.Conn, to netip.AddrPort, err error)
}

// Race is [Dialer.First] on an event loop: it resolves the name of a node and connects to whichever address answers
// first. It writes nothing, so only one address ever sees the CONNECT. Only its loop may call the methods.
type Race struct {
	names    *Resolver
	loop     *event.Loop
	owner    RaceOwner // nil once the race has ended
	address  string
	began    time.Time // of the first dial
	deadline time.Time
	timer    event.Timer      // the end of a head start
	order    []netip.AddrPort // nil until a second address is needed
	dials    []raceDial
	first    [1]raceDial // backs dials in the usual case
}

type raceDial struct {
	to   netip.AddrPort
	conn *event.Conn // nil once it is closed or handed over
	err  error       // nil: no answer
}

// StartRace begins to connect to "name:port". It returns before it calls the owner, who calls Cancel at the deadline.
func (r *Resolver) StartRace(loop *event.Loop, address string, deadline time.Time, owner RaceOwner) *Race {
	race := &Race{names: r, loop: loop, owner: owner, address: address, deadline: deadline}
	race.dials, race.timer.Fire = race.first[:0], race.dialNext
	r.Resolve(address, func(to netip.AddrPort, err error) {
		loop.Post(func() {
			switch {
			case race.owner == nil:
			case err != nil:
				race.reportResult(nil, to, err)
			default:
				race.began = loop.Now()
				race.startDial(to, 1)
			}
		})
	})
	return race
}

func (r *Race) startDial(to netip.AddrPort, untried int) {
	conn, err := r.owner.DialAddress(to, r)
	r.dials = append(r.dials, raceDial{to, conn, err})
	if err != nil {
		r.dialNext()
		return
	}
	now := r.loop.Now()
	r.loop.Arm(&r.timer, now.Add(headStart(r.deadline.Sub(now), untried)))
}

// dialNext dials one more address, or ends the race if all have failed.
func (r *Race) dialNext() {
	if r.order == nil {
		r.order = r.names.dialOrder(r.address, r.dials[0].to)
	}
	var open []*raceDial
	for i := range r.dials {
		if r.dials[i].conn != nil {
			open = append(open, &r.dials[i])
		}
	}
	switch untried := r.order[len(r.dials):]; {
	case len(untried) > 0:
		if len(open) == maxOpenDials {
			open[1].closeSocket() // the oldest stays, in case all addresses are merely slow
		}
		r.startDial(untried[0], len(untried)-1)
	case len(open) == 0:
		r.reportResult(nil, netip.AddrPort{}, r.Err())
	}
}

// Ready implements event.Handler.
func (r *Race) Ready(conn *event.Conn, _ event.Events) {
	i := slices.IndexFunc(r.dials, func(d raceDial) bool { return d.conn == conn })
	switch {
	case i < 0:
	case conn.Connected():
		// Only a success says that the earlier addresses are worse. While the whole node is down, the order stays.
		for _, lost := range r.dials[:i] {
			r.names.Demote(r.address, lost.to)
		}
		r.dials[i].conn = nil
		r.reportResult(conn, r.dials[i].to, nil)
	case conn.Err() != nil:
		r.dials[i].err = conn.Err()
		r.dials[i].closeSocket()
		r.dialNext()
	}
}

func (r *Race) reportResult(conn *event.Conn, to netip.AddrPort, err error) {
	owner := r.owner
	r.Cancel()
	owner.RaceEnded(conn, to, err)
}

// Cancel closes all sockets. The owner is not called any more.
func (r *Race) Cancel() {
	r.owner = nil
	r.loop.Disarm(&r.timer)
	for i := range r.dials {
		r.dials[i].closeSocket()
	}
}

func (d *raceDial) closeSocket() {
	if d.conn != nil {
		d.conn.Close()
		d.conn = nil
	}
}

// SilentFor reports whether the node has been dialed for d and no open dial has an answer. The lookup does not count.
func (r *Race) SilentFor(d time.Duration) bool {
	answered := func(d raceDial) bool { return d.conn != nil && (d.conn.Connected() || d.conn.Err() != nil) }
	return len(r.dials) > 0 && r.loop.Now().Sub(r.began) >= d && !slices.ContainsFunc(r.dials, answered)
}

// Err says what became of each address so far. One without an answer counts as timed out.
func (r *Race) Err() error {
	if len(r.dials) == 0 {
		return os.ErrDeadlineExceeded
	}
	errs := make(cause.AddressErrors, len(r.dials))
	for i, d := range r.dials {
		errs[i] = cause.AddressError{Address: d.to, Err: cmp.Or(d.err, os.ErrDeadlineExceeded)}
	}
	return errs
}
