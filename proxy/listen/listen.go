// Package listen lets node decide where listening sockets come from, while each server chooses its socket options.
package listen

import (
	"context"
	"net"
)

// Func returns the *net.TCPListener named "api", "peer" or "listener/NAME". The caller closes it. A socket that is
// already open must have been bound with the same options: device listeners fail on Multipath TCP, the default of Go.
type Func func(ctx context.Context, name, address string, options *net.ListenConfig) (net.Listener, error)

// Open calls f. If f is nil, it binds a new socket.
func (f Func) Open(ctx context.Context, name, address string, options *net.ListenConfig) (net.Listener, error) {
	if f == nil {
		return options.Listen(ctx, "tcp", address)
	}
	return f(ctx, name, address, options)
}
