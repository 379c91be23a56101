package event

import (
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestHandshakeWaitsForRoom(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		config := serverConfig(t)
		chain := &config.Certificates[0].Certificate
		*chain = slices.Repeat(*chain, 200_000/len((*chain)[0]))
		done := make(chan error, 1)
		_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
			if c.socket().port == nil {
				_ = setInt(c.fd, unix.SOL_SOCKET, unix.SO_SNDBUF, 8<<10)
			}
			c.StartTLS(config, true, time.Now().Add(patience), func(_ *tls.ConnectionState, err error) { done <- err })
		})
		err := tls.Client(dial(t, addr), &tls.Config{InsecureSkipVerify: true}).Handshake()
		if err = errors.Join(err, wait(t, done, "the handshake")); err != nil {
			t.Error(err)
		}
	})
}

// leavingConn ends its stream in the segment of its first write.
type leavingConn struct{ *net.TCPConn }

func (c leavingConn) Write(p []byte) (int, error) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = setInt(int32(fd), unix.IPPROTO_TCP, unix.TCP_CORK, 1) })
	}
	n, err := c.TCPConn.Write(p)
	return n, errors.Join(err, c.CloseWrite())
}

func TestHandshakeSeesTheEndBehindTheHello(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		outcomes := make(chan outcome, 1)
		conn := leavingConn{dial(t, listenTLS(t, g, time.Hour, outcomes, false))}
		_ = tls.Client(conn, &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}).Handshake()
		if o := wait(t, outcomes, "the handshake"); o.err == nil {
			t.Error("half a handshake succeeded")
		}
	})
}
