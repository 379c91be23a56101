package event

import "time"

// AskPeer has the kernel ask the peer's kernel for a sign of life with a keepalive probe, which no application notices. A peer that was heard of within
// the last second is asked when that second is over, because the kernel counts in seconds. It is for a connection that is about to be closed: from
// here on an idle peer is asked every second.
func (c *Conn) AskPeer() {
	if !c.has(fClosed) {
		c.flags |= fAsked
		c.socket().ask()
	}
}

// PeerEnded tells whether the peer has ended its stream or broken the connection, also if that has not been read or delivered yet. Other than on Linux it
// is what Gone tells.
func (c *Conn) PeerEnded() bool {
	if c.has(fClosed | fFailed) {
		return true
	}
	ended, broken := c.Gone()
	return ended || broken || c.socket().peerEnded()
}

// LastHeard tells how long ago the peer's kernel sent something, be it only an acknowledgement. ok is false if the kernel does not tell, as other
// than on Linux.
func (c *Conn) LastHeard() (ago time.Duration, ok bool) {
	if c.has(fClosed | fFailed) {
		return 0, false
	}
	return c.socket().lastHeard()
}

// LastData tells how long ago the peer's last data arrived, whether or not it has been read. It returns 0 if the kernel does not tell, as other than
// on Linux.
func (c *Conn) LastData() time.Duration {
	if c.has(fClosed) {
		return 0
	}
	return c.socket().lastData()
}
