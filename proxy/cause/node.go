package cause

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
)

// Reasons for a failed connection to a broker node.
const (
	HostUnknown          Reason = "host_unknown" // the name does not resolve
	Refused              Reason = "connection_refused"
	NoRoute              Reason = "no_route"
	Timeout              Reason = "timeout"
	Closed               Reason = "closed"                // the node ended the connection without an answer
	NotTLS               Reason = "no_tls"                // a plain port, spoken to in TLS
	NeedsTLS             Reason = "needs_tls"             // a TLS port, spoken to in plain
	NotMQTT              Reason = "not_mqtt"              // another protocol answered
	CannotServe          Reason = "cannot_serve"          // a CONNACK with a code about the node
	CertificateName      Reason = "certificate_name"      // no or another subject alternative name
	CertificateAuthority Reason = "certificate_authority" // not from a trusted authority
	CertificateExpired   Reason = "certificate_expired"   // or not valid yet
	CertificateInvalid   Reason = "certificate_invalid"
	WantsCertificate     Reason = "wants_certificate" // the node asks gateways for a certificate
	Handshake            Reason = "tls_handshake"     // any other failure of the handshake
	CAUnreadable         Reason = "ca_unreadable"     // the CA or client certificates cannot be read on this gateway
	Resources            Reason = "gateway_resources" // the gateway lacks ports, descriptors or memory
	Other                Reason = "other"
)

// Step is how far a connection to a node had come.
type Step uint8

// The steps of a connection to a node.
const (
	Connecting Step = iota
	Securing        // TLS handshake
	Asking          // the CONNECT is sent
)

// Link is what the gateway knows of a connection to a node that failed.
type Link struct {
	Address     string         // of the node, "host:port"
	ServerName  string         // that its certificate must have; empty: the host of Address
	Resolved    netip.AddrPort // that accepted the connection, if Address is a name
	TLS         bool
	ProxyHeader bool
	Step        Step
}

// ErrCannotServe stands for a CONNACK in which the node says that it cannot serve anybody now.
var ErrCannotServe = errors.New("node cannot serve")

// ErrClientCertificate is behind a failure to read the certificate that gateways present to a cluster.
var ErrClientCertificate = errors.New("the client certificate is not usable")

// CAError is a failure to read the CA certificates of a cluster.
type CAError struct{ Err error }

func (e *CAError) Error() string { return e.Err.Error() }

// Unwrap returns the reason.
func (e *CAError) Unwrap() error { return e.Err }

// nodeCause is Node without the addresses behind a name.
func nodeCause(err error, l Link) Cause {
	host, _, splitErr := net.SplitHostPort(l.Address)
	if splitErr != nil {
		host = l.Address
	}
	if c, ok := byNetwork(err, l, host); ok {
		return c
	}
	if l.ServerName != "" {
		host = l.ServerName
	}
	if c, ok := rejected(err, host); ok {
		return c
	}
	var ca *CAError
	var record tls.RecordHeaderError
	var answer WrongAnswer
	alert, alerted := sentAlert(err)
	switch {
	case errors.As(err, &answer):
		return answer.cause(l)
	case errors.Is(err, ErrClientCertificate):
		return Cause{CAUnreadable, quoteOdd(err.Error())}
	case errors.As(err, &ca):
		return Cause{CAUnreadable, "the CA certificates cannot be read on this gateway: " + quoteOdd(ca.Error())}
	case errors.As(err, &record):
		return Cause{NotTLS, "the port does not speak TLS; switch TLS off for the cluster, or use the TLS port of the node"}
	case isOneOf(alert, alertCertificateRequired),
		isOneOf(alert, alertBadCertificate, alertHandshakeFailure) && l.Step == Asking:
		return Cause{WantsCertificate, "the node demands a client certificate that it trusts; set --tls-cert and --tls-key"}
	case isOneOf(alert, alertUnknownCA, alertCertificateExpired, alertCertificateRevoked, alertCertificateUnknown,
		alertUnsupportedCertificate):
		return Cause{WantsCertificate, "the node refuses the gateway's client certificate (--tls-cert): " + quoteOdd(alert)}
	case alerted:
		return Cause{Handshake, "the node refused the TLS handshake: " + quoteOdd(alert)}
	case errors.Is(err, ErrCannotServe):
		return Cause{CannotServe, "the node answers that it cannot serve devices at the moment"}
	case closed(err):
		return closedBy(l)
	case l.Step == Securing && err != nil:
		return Cause{Handshake, "the TLS handshake failed: " + quoteOdd(err.Error())}
	}
	return Cause{Other, "the connection failed"}
}

func byNetwork(err error, l Link, host string) (Cause, bool) {
	var dns *net.DNSError
	var timeout net.Error
	switch {
	case errors.As(err, &dns):
		return Cause{HostUnknown, fmt.Sprintf("the name %q does not resolve on this gateway", host)}, true
	case errors.Is(err, syscall.ECONNREFUSED):
		return Cause{Refused, fmt.Sprintf("connection refused: nothing listens at %s", l.Address)}, true
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return Cause{NoRoute, "no route to " + l.Address}, true
	case LacksResources(err):
		return Cause{Resources, "this gateway has no free port, file descriptor or memory for another connection"}, true
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, syscall.ETIMEDOUT),
		errors.As(err, &timeout) && timeout.Timeout():
		switch l.Step {
		case Connecting:
			return Cause{Timeout, fmt.Sprintf("no connection to %s in time; check the address and firewalls", l.Address)}, true
		case Securing:
			return Cause{Timeout, "the node accepts connections, but did not finish the TLS handshake in time"}, true
		}
		return Cause{Timeout, "the node accepts connections, but did not answer the CONNECT in time"}, true
	}
	return Cause{}, false
}

// LacksResources reports whether a dial failed because of this host and not because of the node.
func LacksResources(err error) bool {
	for _, local := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EADDRNOTAVAIL} {
		if errors.Is(err, local) {
			return true
		}
	}
	return false
}

func closed(err error) bool {
	for _, end := range []error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE} {
		if errors.Is(err, end) {
			return true
		}
	}
	return false
}

// closedBy is for a node that ends the connection without a word. Its port then usually expects something else in front of the CONNECT. EMQX does it too
// when a listener has max_connections.
func closedBy(l Link) Cause {
	proxy := "expects a PROXY header"
	if l.ProxyHeader {
		proxy = "does not expect a PROXY header"
	}
	switch {
	case l.Step == Securing:
		return Cause{Closed, "the node closed the connection during the TLS handshake; its port may not speak TLS, or " + proxy}
	case l.TLS:
		return Cause{Closed, "the node closed the connection instead of answering the CONNECT; it may be full, demand a client certificate, or not like the device"}
	}
	return Cause{Closed, "the node closed the connection instead of answering the CONNECT; it may be full or not like the device, or its port may expect TLS, or it " + proxy}
}

// WrongAnswer is the beginning of what a node sent instead of a CONNACK.
type WrongAnswer []byte

func (WrongAnswer) Error() string { return "answer is not a CONNACK" }

func (a WrongAnswer) cause(l Link) Cause {
	const alertRecord, handshakeRecord, majorVersion = 21, 22, 3 // RFC 8446 §5.1
	if !l.TLS && len(a) > 1 && (a[0] == alertRecord || a[0] == handshakeRecord) && a[1] == majorVersion {
		return Cause{NeedsTLS, "the port expects TLS; switch TLS on for the cluster, or use the plain port of the node"}
	}
	return Cause{NotMQTT, "the port does not answer in MQTT; check the port of the node's address"}
}
