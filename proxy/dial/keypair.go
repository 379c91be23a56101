package dial

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"

	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/textfile"
)

// ReadKeyPair reads the client certificate of the gateways from two references. It returns nil if there is none. Errors
// wrap cause.ErrClientCertificate and name the references. API users see them, so they do not reveal whether a file exists.
func ReadKeyPair(certRef, keyRef string) (*tls.Certificate, error) {
	if certRef == "" {
		return nil, nil
	}
	var texts [2][]byte
	for i, ref := range []string{certRef, keyRef} {
		text, err := ReadReference(ref, maxCABytes+1)
		if _, ok := errors.AsType[*fs.PathError](err); ok {
			err = errors.New("cannot be read")
		} else if len(text) > maxCABytes {
			err = errors.New("is longer than 1 MiB")
		}
		if err != nil {
			return nil, fmt.Errorf("%w: %s %w", cause.ErrClientCertificate, ref, err)
		}
		texts[i] = text
	}
	pair, err := textfile.KeyPair(texts[0], texts[1])
	if err != nil {
		return nil, fmt.Errorf("%w: %s with %s: %w", cause.ErrClientCertificate, certRef, keyRef, err)
	}
	return &pair, nil
}

// PresentCertificate makes c send a certificate, which may be nil, whichever CAs the broker asks for. A broker that
// does not trust it then says so, instead of complaining that there is none.
func PresentCertificate(c *tls.Config, pair *tls.Certificate) {
	if pair != nil {
		c.Certificates = []tls.Certificate{*pair}
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return pair, nil }
	}
}
