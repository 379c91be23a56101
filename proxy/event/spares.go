package event

import (
	"net/netip"
	"time"
)

// To make a socket and to destroy it is about a tenth of what a device costs that connects and leaves. So the socket of a connection that its peer
// has closed is kept for the next dial. It stays in the epoll set, under the slot and generation of its first connection.

const (
	maxSpares     = 512         // of a loop
	sparesTime    = time.Second // sockets that nobody needed for this long are closed
	maxSpareKinds = 255         // local addresses
)

// spare is a socket without a connection.
type spare struct {
	fd        int32
	slot, gen uint32
	flags     flags // what the kernel knows of it: fWantOut, fOptioned
}

// spares are the sockets that a loop keeps. A kind stands for a local address. That of a connection is in its flags.
type spares struct {
	locals []netip.AddrPort // by kind-1: the local address, with the unspecified one for each family if none was asked for
	kept   [][]spare        // by kind-1
	unused []int            // by kind-1: the smallest length of kept since the last look
	n      int
	timer  Timer
}

const kindShift = 24 // of the kind in flags; 0: the socket is not for keeping

// kind returns the number of the sockets that are bound to local and fit remote, 0 if there are too many kinds.
func (s *spares) kind(remote, local netip.AddrPort) flags {
	if !local.IsValid() {
		if local = netip.AddrPortFrom(netip.IPv4Unspecified(), 0); remote.Addr().Is6() {
			local = netip.AddrPortFrom(netip.IPv6Unspecified(), 0)
		}
	} else if local.Port() != 0 {
		return 0
	}
	for i, known := range s.locals {
		if known == local {
			return flags(i + 1)
		}
	}
	if len(s.locals) == maxSpareKinds {
		return 0
	}
	s.locals, s.kept, s.unused = append(s.locals, local), append(s.kept, nil), append(s.unused, 0)
	return flags(len(s.locals))
}

// Retire closes a connection that was dialled, and may keep its socket for the next dial. It is for a peer that has closed and needs nothing more:
// its kernel may get a reset in place of the end of our stream.
func (c *Conn) Retire() {
	c.sendQueued()
	l, s, kind := c.loop, &c.loop.spares, c.flags>>kindShift
	idle := c.x == nil && c.has(fEOF) && c.has(fKnown) && !c.has(fBroken|fFin|fConnecting|fFailed|fClosed)
	// What the peer has not acknowledged would be lost with the connection; close(2) still sends it.
	if kind == 0 || !idle || s.n == maxSpares || sysOutq(c.fd) != 0 || !sysDisconnect(c.fd) {
		c.Close()
		return
	}
	known := c.flags & fOptioned
	if c.has(fWantOut | fHasOut) {
		known |= fWantOut
	}
	c.flags |= fClosed
	c.handler = nil
	l.conns.set(c.slot, nil)
	l.load.Add(-1)
	s.kept[kind-1] = append(s.kept[kind-1], spare{c.fd, c.slot, c.gen, known})
	s.n++
	if !s.timer.Armed() {
		if s.timer.Fire == nil {
			s.timer.Fire = l.shrinkSpares
		}
		l.Arm(&s.timer, l.now.Add(sparesTime))
	}
}

// redial begins to connect with a spare socket. ok is false if there is none, or it cannot be used.
func (l *Loop) redial(kind flags, remote netip.AddrPort) (c *Conn, ok bool) {
	s := &l.spares
	if kind == 0 || len(s.kept[kind-1]) == 0 {
		return nil, false
	}
	kept := &s.kept[kind-1]
	last := len(*kept) - 1
	p := (*kept)[last]
	*kept = (*kept)[:last]
	s.n--
	s.unused[kind-1] = min(s.unused[kind-1], last)
	connected, err := sysConnect(p.fd, remote)
	if err != nil {
		l.discard(p)
		return nil, false
	}
	f := fConnecting
	if connected {
		f = fCanWrite | fDueWrite
	}
	c = &Conn{loop: l, fd: p.fd, slot: p.slot, gen: p.gen, flags: f | fReused | kind<<kindShift | p.flags&fOptioned}
	if p.flags&fWantOut != 0 {
		c.flags |= fHasOut
	}
	l.conns.set(c.slot, c)
	l.load.Add(1)
	l.fresh = append(l.fresh, c)
	return c, true
}

func (l *Loop) discard(p spare) {
	sysClose(p.fd)
	l.conns.freeSlot(p.slot)
}

// shrinkSpares closes the sockets that were not needed since the last look.
func (l *Loop) shrinkSpares() {
	s := &l.spares
	for i, kept := range s.kept {
		n := s.unused[i]
		for _, p := range kept[:n] {
			l.discard(p)
		}
		s.kept[i] = append(kept[:0], kept[n:]...)
		s.n -= n
		s.unused[i] = len(s.kept[i])
	}
	if s.n > 0 {
		l.Arm(&s.timer, l.now.Add(sparesTime))
	}
}

// dropSpares closes all of them: there are no descriptors left, or the loop ends.
func (l *Loop) dropSpares() {
	for i := range l.spares.unused {
		l.spares.unused[i] = len(l.spares.kept[i])
	}
	l.shrinkSpares()
}
