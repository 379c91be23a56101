// Package aio makes several socket calls with two system calls, through Linux's io_submit(2). It serves where the host
// refuses io_uring, as container runtimes do by default.
//
// Despite its name, the interface is synchronous for sockets. They must be non-blocking. Then every call has ended when
// io_submit returns, and the kernel keeps no buffer. A write to a broken socket raises SIGPIPE, which Go ignores.
package aio
