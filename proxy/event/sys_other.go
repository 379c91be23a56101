//go:build !linux

package event

import (
	"net"
	"net/netip"
	"time"
)

// Without epoll the portable poller is the only one; what belongs to a bare descriptor is never called.

const haveEpoll = false

type epoll struct{ n int }

func (*epoll) busy() bool              { panic("no epoll") }
func (*epoll) nest(*epoll) error       { panic("no epoll") }
func (*epoll) watchGuest(*epoll, bool) { panic("no epoll") }
func (*epoll) guestHasEvents() bool    { panic("no epoll") }

func newEpoll() (*epoll, error)                { panic("no epoll") }
func (*epoll) add(*Conn) error                 { panic("no epoll") }
func (*epoll) modify(*Conn)                    { panic("no epoll") }
func (*epoll) wait(time.Duration)              { panic("no epoll") }
func (*epoll) dispatch(*Loop)                  { panic("no epoll") }
func (*epoll) offerCPU()                       { panic("no epoll") }
func (*epoll) wake()                           { panic("no epoll") }
func (*epoll) close()                          { panic("no epoll") }
func sysRecv(int32, []byte) (int, error)       { panic("no descriptor") }
func sysSend(int32, []byte, bool) (int, error) { panic("no descriptor") }
func sysPeek(int32, []byte) (int, error)       { panic("no descriptor") }
func sysShutdown(int32)                        { panic("no descriptor") }
func sysReset(int32)                           { panic("no descriptor") }
func sysClose(int32)                           { panic("no descriptor") }
func sysOutq(int32) int                        { panic("no descriptor") }
func sysSendRoom(int32) int                    { panic("no descriptor") }
func sysError(int32) error                     { panic("no descriptor") }
func sysPeer(int32) netip.AddrPort             { panic("no descriptor") }

func sysDial(netip.AddrPort, netip.AddrPort) (int32, bool, error) { panic("no descriptor") }
func sysConnect(int32, netip.AddrPort) (bool, error)              { panic("no descriptor") }
func sysDisconnect(int32) bool                                    { panic("no descriptor") }
func sysOptions(int32, *Options) error                            { panic("no descriptor") }

func sysTimeouts(int32, time.Duration, net.KeepAliveConfig) error { panic("no descriptor") }

func sysAcknowledge(int32) { panic("no descriptor") }
