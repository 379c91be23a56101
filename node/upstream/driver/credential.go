package driver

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

// Credential is a key and its secret. The zero value means none. It is never logged or put into an error.
type Credential struct {
	Key, Secret string
}

// String keeps a secret out of a careless log line.
func (c Credential) String() string { return "credential" }

// GoString does the same for %#v.
func (c Credential) GoString() string { return "credential" }

// ReadCredential follows a reference, "env:NAME" or "file:/path", anew at each use, so that a rotated secret is picked
// up. What it leads to is one line "key:secret" of at most 4 KiB; a trailing newline is cut. Errors name the reference
// only.
//
// More than one line is refused: a reference comes from whoever may write clusters, and must not carry off
// files that were never meant as a credential.
func ReadCredential(ref string) (Credential, error) {
	if ref == "" {
		return Credential{}, nil
	}
	raw, err := dial.ReadReference(ref, maxCredentialBytes+3)
	if err != nil {
		return Credential{}, ReferenceError(ref, err)
	}
	text := strings.TrimSuffix(strings.TrimSuffix(string(textfile.Secret(raw)), "\n"), "\r")
	if len(text) > maxCredentialBytes {
		return Credential{}, ReferenceError(ref, errors.New("is longer than 4 KiB"))
	}
	key, secret, ok := strings.Cut(text, ":")
	if !ok || key == "" || strings.IndexFunc(text, unicode.IsControl) >= 0 {
		return Credential{}, ReferenceError(ref, errors.New("does not hold one line of the form key:secret (VerneMQ: the key and a colon)"))
	}
	return Credential{Key: key, Secret: secret}, nil
}

// ReadCA follows a reference to PEM certificates of authorities. Errors name the reference only.
func ReadCA(ref string) (*x509.CertPool, error) {
	if ref == "" {
		return nil, nil // the system's
	}
	authorities, err := dial.ReadCA(ref)
	if err != nil {
		e := ReferenceError(ref, err)
		e.cause = ErrNoTLS
		return nil, e
	}
	return textfile.Pool(authorities), nil
}

// ReferenceError says why a reference is unusable. API users see it, so it does not reveal whether a file exists.
func ReferenceError(ref string, why error) *Error {
	if _, ok := errors.AsType[*fs.PathError](why); ok {
		why = errors.New("cannot be read")
	}
	return &Error{Class: ClassNoCredential, Detail: fmt.Sprintf("%q %s", ref, why)}
}
