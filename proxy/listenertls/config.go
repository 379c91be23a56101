package listenertls

import (
	"crypto/tls"
	"errors"
	"fmt"
	"time"
)

// Values of client_auth.
const (
	clientAuthOff      = "off"      // no certificate is asked for
	clientAuthOptional = "optional" // one that is sent must be valid
	clientAuthRequire  = "require"  // there must be a valid one
)

// Config names the PEM files of a TLS listener.
type Config struct {
	// The certificate and its chain, in PEM.
	CertFile string `yaml:"cert_file"`
	// The private key in PEM, without a passphrase.
	KeyFile string `yaml:"key_file"`
	// CAs of client certificates.
	//
	// Every certificate in the file is a trust anchor. Add all CAs above it too, or the gateway cannot see that one of
	// them is revoked. Device certificates with a negative serial number are accepted.
	ClientCAFile string `yaml:"client_ca_file"`
	// [Revocation lists](docs/tasks/device-tls.md#device-certificates) of these CAs, PEM or DER, such as `[/etc/turnout/devices.crl]`.
	//
	// Lists may be version 1 or 2, several in one file. With this key set, lists inside `client_ca_file` count too, and
	// all lists of a CA count. The result matches `openssl verify -crl_check_all`, except that a CA without a list has
	// revoked nothing, an overdue list is used, and delta and indirect lists are not supported. An intermediate CA that
	// publishes lists must be in `client_ca_file`.
	//
	// A list that is missing, broken or not signed by a CA in `client_ca_file` stops the start. A running gateway keeps
	// the old lists and raises `file_reload`. It does the same if a list with revoked certificates disappears while its
	// CA is still trusted, which a start does not notice. To revoke nothing, install an empty list.
	ClientCRLFiles []string `yaml:"client_crl_files"`
	// `off`, `optional` (if the device sends a certificate, it must be valid) or `require`. If unset, it is `require`
	// with `client_ca_file`, and otherwise `off`.
	ClientAuth string `yaml:"client_auth"`
	// `1.2` or `1.3`. If unset, it is `1.2`.
	MinVersion string `yaml:"min_version"`
	// Cipher suites of TLS 1.2 for [old devices](docs/tasks/device-tls.md#small-and-old-devices), by their names in OpenSSL or RFC 5246, such
	// as `[ECDHE-RSA-AES128-GCM-SHA256, AES128-SHA]`. The gateway chooses their order. TLS 1.3 suites are always on. If
	// unset, Go's defaults apply.
	//
	// A device that supports only RSA key exchange needs `[AES128-SHA, AES128-GCM-SHA256]` and an RSA certificate.
	// These have no forward secrecy, so give such devices their own listener.
	CipherSuites []string `yaml:"cipher_suites"`
	// Largest TLS record that devices get, 512 to 16384 bytes of data, for devices with small buffers. 0 means 16384.
	//
	// A record holds one MQTT packet, or several small ones of 512 bytes together. The gateway ignores a device's
	// `max_fragment_length` and `record_size_limit`.
	MaxRecordSize int `yaml:"max_record_size"`
	// Keep the TLS connections of devices when the gateway is upgraded; see the [trade-off](docs/tasks/device-tls.md#tls-sessions-in-an-upgrade).
	//
	// It applies to connections made after the next restart or upgrade that use AES-GCM or ChaCha20-Poly1305.
	// Connections with a CBC suite still reconnect, because its padding is hard to check in constant time, and so do
	// all in FIPS 140 mode (`GODEBUG=fips140=on` or `only`), where Go's module must control the nonces. Keys pass over
	// a private Unix socket pair and never reach a file or a log. From the first such connection on, the gateway
	// disables core dumps for itself and its successors. Only one process ever encrypts for a connection, so a failed
	// upgrade can cost a reconnect but never repeats a nonce.
	HandOver bool `yaml:"hand_over"`
	// How long after a full handshake a client may [resume its TLS session](docs/tasks/device-tls.md#resume-tls-sessions) at any gateway:
	// `1m` to `168h`, or `0s` for never.
	//
	// A resumed device keeps the identity of its certificate, and revocation and expiry still apply. Ticket keys change
	// four times per `resume_for`, and at least daily. They live only in memory and travel encrypted between gateways,
	// even without peer TLS. They outlive upgrades and lost gateways, but not a stop of all gateways. TLS 1.3 makes a
	// new key exchange each time, and the gateway accepts no early data. To void all tickets, install a certificate
	// with a new private key. To test it, run `openssl s_client` with `-sess_out FILE` at one gateway and with
	// `-sess_in FILE` at another, which prints `Reused`.
	//
	// `turnout_tls_resumptions_total` says why a handshake was not resumed. `no_ticket`: the device offered none
	// (session IDs are not supported), or the ticket, which holds the device's certificates, would exceed
	// `max_record_size`. `unknown_key`: the key has expired, all gateways were stopped, or this one cannot reach the
	// others. `other_settings`: the listener's name, private key, client CAs, `client_auth` or `hand_over` differ from
	// where the ticket was issued. `expired`: `resume_for` has passed, or clocks differ by more than five minutes.
	// `declined`: the device has replaced a revoked or expired certificate, or changed its server name, TLS version or
	// cipher suite.
	ResumeFor time.Duration `yaml:"resume_for"`
}

// Validate checks the values and reads no files. Errors name the field and what it may be.
func (c Config) Validate() error {
	if c.CertFile == "" || c.KeyFile == "" {
		return errors.New("tls: needs cert_file and key_file")
	}
	switch c.ClientAuth {
	case "", clientAuthOff:
	case clientAuthOptional, clientAuthRequire:
		if c.ClientCAFile == "" {
			return fmt.Errorf("tls.client_auth: %q needs client_ca_file", c.ClientAuth)
		}
	default:
		return fmt.Errorf("tls.client_auth: must be %q, %q or %q", clientAuthOff, clientAuthOptional, clientAuthRequire)
	}
	if len(c.ClientCRLFiles) > 0 && c.clientAuthType() == tls.NoClientCert {
		return errors.New("tls.client_crl_files: needs client_ca_file, and client_auth must not be off")
	}
	switch c.MinVersion {
	case "", "1.2", "1.3":
	default:
		return errors.New(`tls.min_version: must be "1.2" or "1.3"`)
	}
	if c.MaxRecordSize != 0 && (c.MaxRecordSize < 512 || c.MaxRecordSize > 16384) {
		return errors.New("tls.max_record_size: must be 512 to 16384 bytes")
	}
	if c.ResumeFor != 0 && (c.ResumeFor < time.Minute || c.ResumeFor > maxResumeFor) {
		return errors.New("tls.resume_for: must be 0s, or 1m to 168h")
	}
	if len(c.CipherSuites) > 0 && c.MinVersion == "1.3" {
		return errors.New(`tls.cipher_suites: are those of TLS 1.2, which min_version "1.3" switches off`)
	}
	if _, err := parseCipherSuites(c.CipherSuites); err != nil {
		return fmt.Errorf("tls.cipher_suites: %w", err)
	}
	return nil
}

// Paths returns the files that a Server reads.
func (c Config) Paths() []string {
	if c.clientAuthType() == tls.NoClientCert {
		return []string{c.CertFile, c.KeyFile}
	}
	return append([]string{c.CertFile, c.KeyFile, c.ClientCAFile}, c.ClientCRLFiles...)
}

// clientAuthType is client_auth with its default.
func (c Config) clientAuthType() tls.ClientAuthType {
	switch {
	case c.ClientAuth == clientAuthOptional:
		return tls.VerifyClientCertIfGiven
	case c.ClientAuth == clientAuthRequire, c.ClientAuth == "" && c.ClientCAFile != "":
		return tls.RequireAndVerifyClientCert
	}
	return tls.NoClientCert
}

func (c Config) minVersion() uint16 {
	if c.MinVersion == "1.3" {
		return tls.VersionTLS13
	}
	return tls.VersionTLS12
}
