package signedhttp

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

// secretPrefix marks a secret in the form of Standard Webhooks. The key follows in base64.
const secretPrefix = "whsec_"

// ErrGone is returned by a standard Sender from the first status 410 on, until its files are reloaded.
var ErrGone = errors.New("it answered 410 Gone and gets no more requests; send SIGHUP to the gateway to try again")

// decodeSecret returns the key in a whsec_ secret. Any other secret is the key itself.
func (s *Sender) decodeSecret(secret []byte) ([]byte, error) {
	encoded, ok := bytes.CutPrefix(secret, []byte(secretPrefix))
	if !ok {
		return secret, nil
	}
	key, err := base64.RawStdEncoding.AppendDecode(nil, bytes.TrimRight(encoded, "="))
	if err != nil || len(key) < minSecretBytes {
		return nil, fmt.Errorf("%s.secret_file: %s must have at least %d bytes in base64 after %s",
			s.Section, s.SecretFile, minSecretBytes, secretPrefix)
	}
	return key, nil
}

// ParseSecret returns the key of signatures in the text of a secret, as a standard Sender reads it from its file.
func ParseSecret(text []byte) ([]byte, error) {
	line, ok := trimSecret(text)
	key, err := new(Sender).decodeSecret(line)
	if !ok || err != nil {
		return nil, fmt.Errorf("must hold one line with at least %d bytes, as text or in base64 after %s",
			minSecretBytes, secretPrefix)
	}
	return key, nil
}

// Warnings says why libraries for Standard Webhooks would reject the signatures. It reads the secret.
func (s *Sender) Warnings() []string {
	secret, err := ReadSecret(s.Section, s.SecretFile)
	if err != nil || s.Standard || !bytes.HasPrefix(secret, []byte(secretPrefix)) {
		return nil
	}
	return []string{s.Section + ".secret_file: the whsec_ secret is used as text, so Standard Webhooks libraries " +
		"reject the signatures; set " + s.Section + ".standard: true to decode it"}
}

// RetryAfter returns the pause that a response asks for (RFC 9110 §10.2.3).
func RetryAfter(h http.Header) time.Duration {
	if at, err := http.ParseTime(h.Get("Retry-After")); err == nil {
		return time.Until(at)
	}
	seconds, _ := strconv.ParseUint(h.Get("Retry-After"), 10, 16) // 0 if malformed, the maximum if too large
	return time.Duration(seconds) * time.Second
}
