// Package link is the port between gateways: one TCP port that carries Raft and the calls of gateways to each other, with TLS 1.3 in both
// directions if it is configured.
//
// A connection begins with a hello (handshake.go) that names the cluster, the sender and the gateway it is meant for. The port refuses a gateway of
// another cluster, one that has another gateway's certificate, and a hello for another gateway, before Raft or HTTP sees a byte. So a gateway with an
// empty disk at the address of an old voter is not taken for that voter.
//
// An accepted connection belongs to Raft (a [RaftStream], which [NewRaftTransport] uses) or to the HTTP server for calls. Packages that own the
// subject of a call register it with [Handle]; others call it with [Client.Call]. The link does not know what any call means.
// A connection for calls may turn into a stream (stream.go).
package link

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Config is what a link needs to know of its gateway.
type Config struct {
	// Dialer also says who this gateway is: the port accepts connections that are meant for Dialer.Self.
	Dialer
	// ServerTLS returns the present configuration for accepted connections, nil for plain ones.
	ServerTLS func() *tls.Config
	// Trusts reports whether the present authorities vouch for a chain of certificates, whether or not it has expired.
	Trusts func([]*x509.Certificate) bool
	// CheckMember returns nil if a gateway that names this cluster is still a member, and fsm.ErrRemoved if it is
	// certainly not. A nil function accepts all.
	CheckMember func(context.Context, fsm.GatewayID) error
	// Calls are the named calls that this gateway answers.
	Calls map[string]NamedCall
	// Streams are the named streams that this gateway serves.
	Streams map[string]StreamHandler
	// Guests may be nil. It has no effect without TLS.
	Guests *Guests
	// Mistaken is told when a member of a cluster dials this port for another gateway. It may be nil.
	Mistaken func()
	// Refused is told of every connection that the port refused.
	Refused func(Refusal)
	Logger  *slog.Logger
}

// Link is this gateway's end of the port. Its methods may be called from any goroutine.
type Link struct {
	*Client
	config Config
	port   *port
	server *server
	dialed sync.Map // its keys are the open streams of type *dialedStream
}

// New returns a link on a listener, which it closes. It accepts connections after Start.
func New(listener net.Listener, c Config) *Link {
	l := &Link{config: c, Client: NewClient(&c.Dialer)}
	l.server = newServer(c.Life, c.Cluster, c.Logger)
	if c.CheckMember != nil {
		l.server.checkMember = c.CheckMember
	}
	l.port = newPort(listener)
	l.port.tls, l.port.trusts, l.port.tlsFailed = c.ServerTLS, c.Trusts, c.TLSFailed
	l.port.timeout, l.port.admit, l.port.refused, l.port.logger = c.Timeout, l.admit, c.Refused, c.Logger
	l.port.guests, l.port.self, l.port.mistaken = c.Guests, c.Self, c.Mistaken
	l.handleNamed()
	l.server.mux.HandleFunc("GET "+pathStream+"{name}", l.acceptStream)
	return l
}

// Start accepts connections. Calls must have their handlers before.
func (l *Link) Start() {
	l.port.start()
	l.server.start(l.port.calls)
}

// Close closes the port and all accepted connections, and waits until calls in progress have ended. The caller has ended Dialer.Life and stopped Raft.
func (l *Link) Close() {
	l.port.stop()
	l.server.stop()
	l.CloseIdle()
}

// Abort closes the port and all accepted connections without waiting for anything. Close must follow if the process goes on.
func (l *Link) Abort() { l.port.abort() }

// DropConnections breaks every accepted connection. Other gateways dial again.
func (l *Link) DropConnections() { l.port.dropConnections() }

// admit decides on a hello. Raft is for members of this cluster. Calls are for gateways of this cluster or of none yet; each route decides whether
// the caller must be a member.
func (l *Link) admit(h Hello, certificate *x509.Certificate) Refusal {
	if certificate != nil {
		if err := l.config.Identify(certificate, h.Source, h.Name); err != nil {
			l.config.Logger.Debug("certificate of a gateway refused", "source", string(h.Source), "error", err)
			return RefusedCertificate
		}
	}
	mine := l.config.Cluster()
	switch {
	case h.Target != l.config.Self:
		if h.Cluster != "" && h.Cluster != mine && l.config.Mistaken != nil {
			l.config.Mistaken()
		}
		return RefusedTarget
	case h.Purpose == ForRaft && (mine == "" || l.port.raft.Load() == nil):
		return RefusedNotAdmitted
	case h.Purpose == ForRaft && h.Cluster != mine:
		return RefusedCluster
	case mine != "" && h.Cluster != "" && h.Cluster != mine:
		return RefusedCluster
	}
	return Accepted
}

// NewRaftStream returns a stream for Raft on this link. It accepts connections after ServeRaft.
func (l *Link) NewRaftStream(address raft.ServerAddress) *RaftStream {
	return NewRaftStream(address, &l.config.Dialer)
}

// ServeRaft hands the connections for Raft to s from now on. Before the first call the port refuses them: this gateway must not vote yet.
func (l *Link) ServeRaft(s *RaftStream) { l.port.raft.Store(s) }

// RecheckCertificates applies new certificates and authorities to the connections that are open. The port answers the call in progress on a
// connection that is no longer trusted, and no further one; Raft's connections break, and Raft makes new ones.
func (l *Link) RecheckCertificates() {
	l.port.recheck()
	l.Renew()
	l.closeDistrustedStreams()
	if s := l.port.raft.Load(); s != nil {
		s.recheck(l.config.Trusts)
	}
}
