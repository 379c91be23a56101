package signedhttp

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/node/peer/durable"
	"github.com/turnout-mqtt/turnout/proxy/textfile"
)

const (
	minSecretBytes = 16
	maxFileBytes   = 1 << 20
)

// loadedFiles is the result of one reload.
type loadedFiles struct {
	secret    []byte
	transport *http.Transport
	gone      atomic.Pointer[string] // the URL that answered 410
}

// Reload reads the files. After an error, the old ones stay in use. After success, a URL that was gone is retried.
func (s *Sender) Reload() error {
	s.reloading.Lock()
	defer s.reloading.Unlock()
	secret, err := ReadSecret(s.Section+".secret_file", s.SecretFile)
	if err == nil && s.Standard {
		secret, err = s.decodeSecret(secret)
	}
	ca, caErr := ReadCA(s.Section+".ca_file", s.CAFile)
	if err := errors.Join(err, caErr); err != nil {
		return err
	}
	s.Use(secret, ca)
	return nil
}

// Use takes the place of Reload for a caller that reads the key of signatures and the CAs itself.
func (s *Sender) Use(secret []byte, ca *tls.Config) {
	old := s.current.Swap(&loadedFiles{secret: secret, transport: &http.Transport{
		Proxy: s.Proxy, DialContext: s.Dial, TLSClientConfig: ca, TLSHandshakeTimeout: 5 * time.Second,
		IdleConnTimeout: time.Minute, MaxIdleConnsPerHost: s.MaxConns, MaxConnsPerHost: s.MaxConns,
		MaxResponseHeaderBytes: 16 << 10, DisableCompression: true,
	}})
	if old != nil {
		old.transport.CloseIdleConnections()
	}
}

// Files is a filewatch.Source.
func (s *Sender) Files(each func(what string, reload func() error, paths ...string)) {
	if paths := slices.DeleteFunc([]string{s.SecretFile, s.CAFile}, func(p string) bool { return p == "" }); len(paths) > 0 {
		each(s.Section+" files", s.Reload, paths...)
	}
}

// ReadSecret reads the key of signatures. The error names the configuration key that has the path.
func ReadSecret(key, path string) ([]byte, error) {
	if path == "" {
		return nil, nil
	}
	b, err := durable.ReadFile(path, maxFileBytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	b, ok := trimSecret(b)
	if !ok {
		return nil, fmt.Errorf("%s: %s must hold one line of at least %d bytes", key, path, minSecretBytes)
	}
	return b, nil
}

// trimSecret returns the only line of a text, if that is long enough for a secret.
func trimSecret(text []byte) (line []byte, ok bool) {
	line = bytes.TrimSpace(textfile.Secret(text))
	return line, len(line) >= minSecretBytes && !bytes.ContainsAny(line, "\r\n")
}

// ReadCA returns a configuration that trusts the authorities in a file, or those of the system without a path. The
// error names the configuration key.
func ReadCA(key, path string) (*tls.Config, error) {
	t := &tls.Config{MinVersion: tls.VersionTLS12}
	if path == "" {
		return t, nil
	}
	b, err := durable.ReadFile(path, maxFileBytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	authorities, err := textfile.Certificates(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %s %w", key, path, err)
	}
	t.RootCAs = textfile.Pool(authorities)
	return t, nil
}
