package cause

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"strings"
)

// Reasons for a failed TLS handshake with a device.
const (
	// The device supports no cipher suite or key exchange of the listener.
	NoCommonCipher Reason = "no_common_cipher"
	// The device supports no TLS version of the listener.
	OldVersion Reason = "old_version"
	// The device sent no client certificate, and one is required.
	NoCertificate Reason = "no_certificate"
	// The client certificate is not from a CA in `client_ca_file`, or is invalid.
	UnknownCertificate Reason = "unknown_certificate"
	// The client certificate is not valid at this time.
	ExpiredCertificate Reason = "expired_certificate"
	// The device does not accept the certificate of the gateway.
	GatewayNotTrusted Reason = "gateway_not_trusted"
	// The device does not speak TLS, or a load balancer sent a PROXY header that the listener does not expect.
	PlainText Reason = "not_tls"
	// The device closed the connection during the handshake. Some devices do this when they do not trust the gateway.
	Hangup Reason = "hangup"
	// Anything else. With `log.level: debug`, the gateway logs each failure with the device's address.
	OtherHandshake Reason = "other"
)

// DeviceReasons lists the reasons of [Device].
func DeviceReasons() []Reason {
	return []Reason{
		NoCommonCipher, OldVersion, NoCertificate, UnknownCertificate, ExpiredCertificate, GatewayNotTrusted, PlainText, Hangup, OtherHandshake,
	}
}

// Device says why the TLS handshake with a device failed with err, an error of crypto/tls in the role of the server.
func Device(err error) Cause {
	var (
		unverified *tls.CertificateVerificationError
		invalid    x509.CertificateInvalidError
		record     tls.RecordHeaderError
	)
	text := err.Error()
	alert, alerted := sentAlert(err)
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return Cause{ExpiredCertificate, "the certificate of the device has expired or is not valid yet"}
	case errors.As(err, &unverified):
		return Cause{UnknownCertificate, "the certificate of the device is not accepted; it must come from an authority in client_ca_file"}
	case errors.As(err, &record) && beginsProxyHeader(record.RecordHeader):
		return Cause{PlainText, "a load balancer sent a PROXY header; set proxy_protocol and trusted on this listener"}
	case errors.As(err, &record), strings.Contains(text, "SSLv2"):
		return Cause{PlainText, "the device does not speak TLS on a TLS port"}
	case isOneOf(alert, alertProtocolVersion):
		return Cause{OldVersion, "the device accepts none of the TLS versions of this listener"}
	case isOneOf(alert, alertHandshakeFailure, alertInsufficientSecurity):
		return Cause{NoCommonCipher, "the device accepts none of the cipher suites of this listener"}
	case isOneOf(alert, alertBadCertificate, alertUnsupportedCertificate, alertCertificateRevoked, alertCertificateExpired, alertCertificateUnknown, alertUnknownCA):
		return Cause{GatewayNotTrusted, "the device does not trust the certificate of this gateway: " + quoteOdd(alert)}
	case strings.HasSuffix(text, "bad record MAC"):
		// OpenSSL sends the alert about a certificate unencrypted in TLS 1.3, which crypto/tls cannot read.
		return Cause{GatewayNotTrusted, "the device ended the handshake, most likely because it does not trust the certificate of this gateway"}
	case alerted:
		return Cause{OtherHandshake, "the device refused the handshake: " + quoteOdd(alert)}
	case strings.Contains(text, "client didn't provide a certificate"):
		return Cause{NoCertificate, "the device sent no certificate, and this listener requires one"}
	case strings.Contains(text, "only unsupported versions"):
		return Cause{OldVersion, "the device offers only TLS versions that this listener does not accept"}
	case strings.Contains(text, "no cipher suite supported"), strings.Contains(text, "no key exchanges supported"),
		strings.Contains(text, "signature algorithms"), strings.Contains(text, "incompatible point formats"):
		return Cause{NoCommonCipher, "the device and this listener have no cipher suite, key exchange or signature in common"}
	case closed(err):
		return Cause{Hangup, "the device closed the connection during the handshake; it may not trust the certificate of this gateway"}
	}
	return Cause{OtherHandshake, "the handshake failed: " + quoteOdd(text)}
}

// beginsProxyHeader knows the first bytes of both versions of the PROXY protocol.
func beginsProxyHeader(first [5]byte) bool {
	return string(first[:]) == "PROXY" || string(first[:]) == "\r\n\r\n\x00"
}
