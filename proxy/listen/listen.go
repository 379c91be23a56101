// Package listen lets node decide where listening sockets come from, while each server chooses its socket options.
package listen

import (
	"context"
	"net"
)

// Func returns the *net.TCPListener named "api", "peer" or "listener/NAME". The caller closes it.
type Func func(ctx context.Context, name, address string, options *net.ListenConfig) (net.Listener, error)

// Open calls f. If f is nil, it binds a new socket.
func (f Func) Open(ctx context.Context, name, address string, options *net.ListenConfig) (net.Listener, error) {
	if f == nil {
		return options.Listen(ctx, "tcp", address)
	}
	return f(ctx, name, address, options)
}
