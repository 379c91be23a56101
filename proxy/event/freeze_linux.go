package event

import "golang.org/x/sys/unix"

// remove takes a socket out of the set. close(2) does not do that while another process has the socket.
func (e *epoll) remove(c *Conn) {
	_ = e.control(unix.EPOLL_CTL_DEL, c.fd, 0, 0, 0) // the socket is open and registered
}

// Resume accepts again after Pause, under the same conditions. It restores the socket options, which the other process
// may have changed. It does nothing after Close.
func (ln *Listener) Resume() error {
	if ln.closed.Load() {
		return nil
	}
	ln.Pause()
	return ln.startAccepting()
}
