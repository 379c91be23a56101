package event

import (
	"errors"
	"net/netip"
	"syscall"

	"github.com/turnout-mqtt/turnout/proxy/internal/seam"
)

// Dial begins to connect. A local address that is not zero is bound first; with its port 0 the kernel chooses one that is
// unique only together with the remote address, so that each local address carries as many connections to each remote one
// as there are ports. h is told of Writable once connected, or of Readable with Err when the dial has failed. The dial has no
// deadline of its own: a Timer and Close make one. An error says what was impossible at once, EMFILE or ENETUNREACH for
// example. On the loop only.
func (l *Loop) Dial(remote, local netip.AddrPort, h Handler) (*Conn, error) {
	remote = netip.AddrPortFrom(remote.Addr().Unmap(), remote.Port())
	local = netip.AddrPortFrom(local.Addr().Unmap(), local.Port())
	if l.poll.ep == nil {
		p := newPort(l, nil)
		c := l.adopt(socket{fd: -1, port: p}, fConnecting)
		c.handler = h
		p.dial(remote, local)
		return c, nil
	}
	if seam.Sockets != nil {
		return l.dialSimulated(remote, h), nil
	}
	kind := l.spares.kind(remote, local)
	c, ok := l.redial(kind, remote)
	if !ok {
		fd, connected, err := sysDial(remote, local)
		if errors.Is(err, syscall.EMFILE) && l.spares.n > 0 {
			l.dropSpares()
			fd, connected, err = sysDial(remote, local)
		}
		if err != nil {
			return nil, err
		}
		f := fConnecting | kind<<kindShift
		if connected {
			f = fCanWrite | fDueWrite | kind<<kindShift
		}
		c = l.adopt(socket{fd: fd}, f)
	}
	c.handler = h
	c.queue()
	if !c.has(fOptioned) {
		l.youth.add(l, c, 0)
	}
	return c, nil
}
