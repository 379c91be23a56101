//go:build !linux

package event

func (*epoll) remove(*Conn) { panic("no epoll") }

// Resume needs Group.CanFreeze, which is false on this system.
func (*Listener) Resume() error { panic("no epoll") }
