package signon

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/textfile"
)

const (
	providerTimeout = 10 * time.Second
	maxAnswerBytes  = 1 << 20
)

// newHTTPClient returns a client that keeps no connections, so a Service has nothing to close.
func newHTTPClient(caFile string) (*http.Client, error) {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	if caFile != "" {
		text, err := os.ReadFile(caFile)
		if err != nil {
			return nil, fmt.Errorf("ca_file: %w", err)
		}
		list, err := textfile.Certificates(text)
		if err != nil {
			return nil, fmt.Errorf("ca_file: %w", err)
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: textfile.Pool(list)}
	}
	return &http.Client{Transport: guardedTransport{transport}, Timeout: providerTimeout}, nil
}

// guardedTransport insists on TLS for the URLs that the provider names, and bounds its answers.
type guardedTransport struct{ next http.RoundTripper }

func (t guardedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if isUnsafeURL(r.URL.String()) {
		return nil, errors.New("the URL is not https")
	}
	answer, err := t.next.RoundTrip(r)
	if err == nil {
		answer.Body = http.MaxBytesReader(nil, answer.Body, maxAnswerBytes)
	}
	return answer, err
}
