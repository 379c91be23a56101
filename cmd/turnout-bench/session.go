//go:build linux

package main

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// stage is how far a session has come.
type stage uint8

const (
	stageTLS     stage = iota // handshake
	stageUpgrade              // waiting for the answer to a WebSocket upgrade
	stageConnect              // CONNECT sent
	stageUp                   // CONNACK came
	stageMute                 // nothing is sent or understood: modes silent and stall
)

// maxAnswer bounds a packet of the other side, in bytes. An echo is as long as what was sent.
const maxAnswer = maxSize + 1024

// session is one device. It lives on the loop of its worker and is used again for the next connection.
type session struct {
	conn
	w       *worker
	index   int // of the client
	stage   stage
	life    uint32  // counts connections, so that one that was replaced while a packet was handled is noticed
	tries   int     // attempts that failed in a row
	in      []byte  // start of a packet that is not complete
	since   int64   // clock: when what is waited for was due to begin; 0 = nothing is
	message []byte  // PUBLISH of this client
	queue   []int64 // due times of messages that wait for the one before

	resuming *tls.Config // with this device's ticket; nil without --resume
	resumed  bool
}

// Kinds of failure, as the result counts them.
const (
	failNoPort   = "no_local_port"
	failNoFile   = "no_open_files"
	failDial     = "dial_refused"
	failTimeout  = "timeout"
	failTLS      = "tls_handshake"
	failUpgrade  = "upgrade"
	failClosed   = "closed"
	failReset    = "reset"
	failProtocol = "protocol"
	failIO       = "io"
)

func kindOf(err error) string {
	switch {
	case errors.Is(err, io.EOF):
		return failClosed
	case errors.Is(err, unix.ECONNRESET), errors.Is(err, unix.EPIPE):
		return failReset
	case errors.Is(err, unix.ECONNREFUSED):
		return failDial
	case errors.Is(err, unix.ETIMEDOUT):
		return failTimeout
	case errors.Is(err, unix.EADDRNOTAVAIL), errors.Is(err, unix.EADDRINUSE):
		return failNoPort
	case errors.Is(err, unix.EMFILE), errors.Is(err, unix.ENFILE):
		return failNoFile
	case errors.Is(err, errUpgrade):
		return failUpgrade
	case errors.Is(err, errFrame):
		return failProtocol
	}
	var errno syscall.Errno
	if errors.As(err, &errno) {
		return failIO
	}
	return failProtocol
}

// dialTarget opens the TCP connection. Whatever goes wrong from here on comes through mode.ended.
func (s *session) dialTarget() bool {
	s.life++
	s.in = s.in[:0]
	// The others write nothing before the last write was answered.
	noDelay := s.w.tls != nil || s.w.Mode == modePublish || s.w.Mode == modeStall
	if err := s.dial(s.w.l, s.w.remote, s.w.local(), noDelay, s); err != nil {
		s.fail(kindOf(err))
		return false
	}
	return true
}

// connect opens the connection, and then the session, of client index. since is when it was due.
func (s *session) connect(index int, since int64) {
	s.index, s.since, s.stage = index, since, stageTLS
	s.w.counts.Attempts++
	if !s.dialTarget() {
		return
	}
	s.arm(s.w.l.now)
	if s.w.tls != nil {
		s.top = newTLS(&s.conn, s.chooseTLS(), false)
		s.handshake()
	} else {
		s.afterTLS()
	}
	if s.isOpen && s.mask == 0 {
		if err := s.watch(); err != nil {
			s.fail(kindOf(err))
		}
	}
}

// chooseTLS gives each session its own cache, so that it offers the ticket of its last connection, as a device does.
func (s *session) chooseTLS() *tls.Config {
	if !s.w.Resume {
		return s.w.tls
	}
	if s.resuming == nil {
		s.resuming = s.w.tls.Clone()
		s.resuming.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	}
	return s.resuming
}

func (s *session) handshake() {
	done, err := s.top.(*tlsLayer).resume()
	switch {
	case !done:
	case err == nil:
		s.resumed = s.w.Resume && s.top.(*tlsLayer).t.ConnectionState().DidResume
		s.afterTLS()
	case kindOf(err) == failProtocol:
		s.fail(failTLS)
	default:
		s.fail(kindOf(err))
	}
}

func (s *session) afterTLS() {
	if s.w.WebSocket == "" {
		s.sendConnect()
		return
	}
	s.stage = stageUpgrade
	s.send(upgradeRequest(s.w.host, s.w.WebSocket, s.w.subprotocol))
}

func (s *session) sendConnect() {
	s.stage = stageConnect
	w := s.w
	w.id = w.appendClientID(w.id[:0], s.index)
	c := w.connect
	c.ClientID = w.id
	w.l.out = mqtt.AppendConnect(w.l.out[:0], c)
	s.send(w.l.out)
}

// send writes and takes an error for the end. It tells whether the session still lives.
func (s *session) send(p []byte) bool {
	if err := s.write(p); err != nil {
		s.fail(kindOf(err))
		return false
	}
	return true
}

// goodbye sends the last packet and closes. The kernel is told that more follows, so that packet and end travel in one segment.
func (s *session) goodbye(packet []byte) {
	s.last = true
	_ = s.write(packet)
	s.close()
}

// fail closes the connection and tells the mode.
func (s *session) fail(kind string) {
	s.close()
	s.w.m.ended(s, kind)
}

func (s *session) expired() { s.fail(failTimeout) }

// ready reads what there is. The registration is level-triggered, so a read that left room needs no second one.
func (s *session) ready(events uint32) {
	w, life := s.w, s.life
	if s.stage == stageMute {
		w.m.(muteMode).muteReady(s, events)
		return
	}
	if events&(unix.EPOLLIN|unix.EPOLLERR|unix.EPOLLHUP) != 0 {
		for {
			if s.stage == stageTLS {
				s.handshake()
				if s.life != life || !s.isOpen || s.stage == stageTLS {
					return
				}
			}
			n, err := s.read(w.l.buf)
			if err == errAgain {
				break
			}
			if err != nil {
				s.fail(kindOf(err))
				return
			}
			s.take(w.l.buf[:n])
			if s.life != life || !s.isOpen || s.stage == stageMute {
				return
			}
			if s.top == nil && n < len(w.l.buf) {
				break
			}
		}
	}
	if events&unix.EPOLLOUT != 0 && len(s.held) == 0 && s.stage == stageUp {
		w.m.writable(s)
	}
}

// take goes through the packets in chunk and keeps what is not complete.
func (s *session) take(chunk []byte) {
	life := s.life
	if len(s.in) > 0 {
		s.in = append(s.in, chunk...)
		chunk = s.in
	}
	if s.stage == stageUpgrade {
		rest, ok, err := upgraded(chunk, s.w.subprotocol)
		switch {
		case err != nil:
			s.fail(kindOf(err))
			return
		case ok:
			s.top = newWebSocket(&s.conn, rest)
			s.in = s.in[:0]
			s.sendConnect()
			return
		}
	}
	for len(chunk) > 0 && s.stage != stageUpgrade {
		total, ok, err := mqtt.PacketLength(chunk, maxAnswer)
		if err != nil {
			s.fail(failProtocol)
			return
		}
		if !ok || total > len(chunk) {
			break
		}
		s.packet(chunk[:total])
		if s.life != life || !s.isOpen {
			return
		}
		chunk = chunk[total:]
	}
	if len(chunk) > 0 || len(s.in) > 0 {
		s.in = append(s.in[:0], chunk...)
	}
}

func (s *session) packet(p []byte) {
	if s.stage == stageUp {
		s.w.m.packet(s, p)
		return
	}
	answer, err := mqtt.ParseConnack(p, s.w.version())
	switch {
	case err != nil:
		s.fail(failProtocol)
	case !answer.Success():
		s.fail(fmt.Sprintf("refused_0x%02x", answer.Code))
	default:
		s.stage = stageUp
		s.disarm()
		s.w.counts.Connects++
		if s.resumed {
			s.w.counts.Resumed++
		}
		s.w.m.accepted(s)
	}
}
