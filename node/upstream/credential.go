package upstream

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"unicode"

	"github.com/turnout-mqtt/turnout/proxy/dial"
	"github.com/turnout-mqtt/turnout/proxy/textfile"
)

const maxCredentialBytes = 4 << 10

// credential is a key and its secret. The zero value means none. It is never logged or put into an error.
type credential struct {
	key, secret string
}

// String keeps a secret out of a careless log line.
func (c credential) String() string { return "credential" }

// GoString does the same for %#v.
func (c credential) GoString() string { return "credential" }

// readCredential follows a reference, "env:NAME" or "file:/path", anew at each use, so that a rotated secret is picked up. What it
// leads to is one line "key:secret" of at most 4 KiB; a trailing newline is cut. Errors name the reference only.
//
// More than one line is refused: a reference comes from whoever may write clusters, and must not carry off
// files that were never meant as a credential.
func readCredential(ref string) (credential, error) {
	if ref == "" {
		return credential{}, nil
	}
	raw, err := dial.ReadReference(ref, maxCredentialBytes+3)
	if err != nil {
		return credential{}, referenceError(ref, err)
	}
	text := strings.TrimSuffix(strings.TrimSuffix(string(textfile.Secret(raw)), "\n"), "\r")
	if len(text) > maxCredentialBytes {
		return credential{}, referenceError(ref, errors.New("is longer than 4 KiB"))
	}
	key, secret, ok := strings.Cut(text, ":")
	if !ok || key == "" || strings.IndexFunc(text, unicode.IsControl) >= 0 {
		return credential{}, referenceError(ref, errors.New("does not hold one line of the form key:secret"))
	}
	return credential{key: key, secret: secret}, nil
}

// readCA follows a reference to PEM certificates of authorities. Errors name the reference only.
func readCA(ref string) (*x509.CertPool, error) {
	authorities, err := dial.ReadCA(ref)
	if err != nil {
		e := referenceError(ref, err)
		e.cause = errNoTLS
		return nil, e
	}
	return textfile.Pool(authorities), nil
}

// referenceError says why a reference is unusable. API users see it, so it does not reveal whether a file exists.
func referenceError(ref string, why error) *Error {
	if _, ok := errors.AsType[*fs.PathError](why); ok {
		why = errors.New("cannot be read")
	}
	return &Error{Class: ClassNoCredential, Detail: fmt.Sprintf("%q %s", ref, why)}
}
