package driver

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
)

// ErrNoTLS is behind every error about TLS: certificates, authorities, handshakes.
var ErrNoTLS = errors.New("no TLS connection")

// PlainPort ends the error of a server that answers without TLS.
const PlainPort = "the server does not use TLS on this port"

// tlsDetail says in words of ours why TLS with a server failed, "" if something else did. The library's own text names
// hosts.
func tlsDetail(err error) string {
	var (
		authority x509.UnknownAuthorityError
		host      x509.HostnameError
		invalid   x509.CertificateInvalidError
		verify    *tls.CertificateVerificationError
		record    tls.RecordHeaderError
		remote    *net.OpError
	)
	why := ""
	switch {
	case errors.As(err, &authority):
		why = "the server's certificate is signed by an unknown authority"
	case errors.As(err, &host):
		why = "the server's certificate is for another host name"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		why = "the server's certificate has expired or is not valid yet"
	case errors.As(err, &invalid), errors.As(err, &verify):
		why = "the server's certificate is not valid"
	case errors.As(err, &record), errors.Is(err, http.ErrSchemeMismatch):
		why = PlainPort
	case errors.As(err, &remote) && remote.Op == "remote error": // a TLS alert
		why = "the server refuses it"
	default:
		return ""
	}
	return ErrNoTLS.Error() + ": " + why
}

// HandshakeError returns the error for a failed TLS handshake.
func HandshakeError(err error) error {
	return &Error{Class: ClassUnreachable, Detail: cmp.Or(tlsDetail(err), ErrNoTLS.Error()), cause: ErrNoTLS}
}
