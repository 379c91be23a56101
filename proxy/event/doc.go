// Package event runs connections on a few event loops instead of on goroutines: accepting, dialling, reading, writing,
// TLS, timers. An idle connection has no goroutine, no buffer and no timer.
//
// It owns the loops, the sockets as long as somebody holds their [Conn], what a slow peer has not taken yet, and the bound on
// TLS handshakes. It refuses to know what is carried, closes nothing by itself but in [Group.Close], has no deadlines but
// that of a handshake ([Timer] and [Conn.Close] make any other), and never swallows the panic of a handler. Of Turnout
// it imports only packages listen and tlsrecord.
//
// Data flows like this. [Group.Listen] and [Loop.Dial] make connections; each lives on one [Loop] and everything about it
// happens there, so none of it has locks. The kernel tells a loop once what has become ready (epoll, edge-triggered) and
// Conn remembers it; its [Handler] reads until ErrAgain, or calls [Conn.Resume] to let others have their turn, or stops,
// which makes the peer's kernel hold the rest back. [Conn.Write] takes everything: what the socket does not take is held
// and sent later, and [Writable] tells when nothing is held any more. A writer that waits for this holds no more than what
// it wrote last, and one small write that was in a batch. Layers ([Conn.StartTLS], [Conn.Wrap]) stand on the socket and on each other; Read and Write are those of
// the top one.
//
//	event.go      Group, Options, Handler
//	loop.go       a loop's round; its table of connections
//	timer.go      the timing wheel
//	conn.go       Conn: what is ready, reading
//	write.go      Conn: writing, holding, ending
//	listener.go   accepting, and which loop gets the connection; dial.go dials
//	handshake.go  TLS handshakes: the goroutine, the way back to the loop; slots.go bounds them, tls.go is the layer after one
//	tls_freeze.go TLS that can move to another process
//	poller.go     waiting; epoll_linux.go and sys_linux.go with the kernel's help, portable.go with goroutines
//	yield.go      sharing processors with other goroutines; processors.go adds spare ones
//	pair.go       two loops on one goroutine at partial load
//	bulk.go       longer reads for large transfers
//	batch.go      the reads and the writes of a round in one system call each; engine.go decides whether
//
// Only three things cross goroutines: [Loop.Post], a handshake's goroutine, which has the socket to itself until it gives it
// back, and the goroutines of portable connections.
//
// Who closes a connection: whoever was given it by accept or Dial. During a handshake Close leaves the descriptor to the
// handshake's goroutine, so that no other connection gets its number meanwhile.
package event
