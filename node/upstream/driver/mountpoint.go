package driver

import "context"

// MountpointReader is a driver whose broker can put a prefix, the mountpoint, before all topics of a client. The
// broker's API works on the topics with that prefix.
type MountpointReader interface {
	// ClientMountpoint returns the mountpoint of a session. It is an error if the broker does not tell.
	ClientMountpoint(ctx context.Context, clientID string) (string, error)
	// ListenerMountpoints returns the mountpoint of each enabled listener by its port. It can have the placeholders
	// ${clientid} and ${username}, and others that only the broker can fill.
	ListenerMountpoints(ctx context.Context) (map[string]string, error)
}
