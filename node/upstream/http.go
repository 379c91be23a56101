package upstream

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	httpTimeout   = 5 * time.Second // of one request, answer included
	maxBodyBytes  = 1 << 20         // of one answer
	maxHeaderSize = 64 << 10
)

// httpClient talks to management APIs: through the guard, without redirects, without the proxy settings of the environment,
// cookies or compression, with a bound on time and size.
type httpClient struct {
	guard  *Guard
	client *http.Client // trusts the system's authorities

	mu      sync.Mutex // guards private
	private map[string]*privateClient
}

// privateClient trusts the authorities behind one reference, as they were when it was made.
type privateClient struct {
	roots  *x509.CertPool
	client *http.Client
}

func newHTTPClient(g *Guard) *httpClient {
	return &httpClient{guard: g, client: clientTrusting(g, nil), private: map[string]*privateClient{}}
}

// clientTrusting returns a client that verifies servers with roots; nil means the system's.
func clientTrusting(g *Guard, roots *x509.CertPool) *http.Client {
	return &http.Client{
		Timeout: httpTimeout,
		Transport: &http.Transport{
			TLSClientConfig:        &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
			DialContext:            g.DialContext,
			Proxy:                  nil,
			DisableCompression:     true,
			MaxResponseHeaderBytes: maxHeaderSize,
			TLSHandshakeTimeout:    httpTimeout,
			MaxIdleConnsPerHost:    2,
			MaxIdleConns:           256,
			IdleConnTimeout:        time.Minute,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// trusting returns the client for a reference to authorities, "" for the system's. It reads the reference anew at each use, so that a
// replaced authority counts from the next request on.
func (h *httpClient) trusting(ref string) (*http.Client, error) {
	if ref == "" {
		return h.client, nil
	}
	roots, err := readCA(ref)
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	old := h.private[ref]
	if old != nil && old.roots.Equal(roots) {
		return old.client, nil
	}
	if old != nil {
		old.client.CloseIdleConnections()
	} else if len(h.private) >= fsm.MaxClusters { // most are of references that no cluster has any more
		h.forget()
	}
	h.private[ref] = &privateClient{roots: roots, client: clientTrusting(h.guard, roots)}
	return h.private[ref].client, nil
}

// forget drops the clients for references. The caller holds mu.
func (h *httpClient) forget() {
	for _, p := range h.private {
		p.client.CloseIdleConnections()
	}
	clear(h.private)
}

// close drops idle connections.
func (h *httpClient) close() {
	h.client.CloseIdleConnections()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forget()
}

// call is one request.
type call struct {
	method string
	url    *url.URL
	cred   credential
	ca     string // reference to the authorities to trust, "" for the system's
	body   []byte // JSON, nil for none
}

// answer is the status and the whole body of a response.
type answer struct {
	status int
	body   []byte
}

// do sends the request. reached tells whether a connection to the server was there, after which the request may have been
// handed over whatever the error says. Errors are of type *Error.
func (h *httpClient) do(ctx context.Context, c call) (a answer, reached bool, err error) {
	client, err := h.trusting(c.ca)
	if err != nil {
		return answer{}, false, err
	}
	var got atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { got.Store(true) }})
	req, err := http.NewRequestWithContext(ctx, c.method, c.url.String(), bytes.NewReader(c.body))
	if err != nil {
		return answer{}, false, &Error{Class: ClassBadAnswer, Detail: "the URL is not usable"}
	}
	req.Header.Set("Accept", "application/json")
	req.Header.Set("User-Agent", "turnout")
	if c.body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if c.cred.key != "" {
		req.SetBasicAuth(c.cred.key, c.cred.secret)
	}
	res, err := client.Do(req)
	if err != nil {
		return answer{}, got.Load(), requestError(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, maxBodyBytes+1))
	switch {
	case err != nil:
		return answer{}, true, requestError(err)
	case len(body) > maxBodyBytes:
		return answer{}, true, &Error{Class: ClassBadAnswer, Detail: "the answer is over 1 MiB"}
	}
	return answer{status: res.StatusCode, body: body}, true, nil
}

// requestError replaces an error of the HTTP client by one of ours, because its text names addresses and hosts.
func requestError(err error) error {
	var ours *Error
	var timeout interface{ Timeout() bool }
	switch {
	case errors.As(err, &ours):
		return ours
	case errors.Is(err, context.Canceled):
		return &Error{Class: ClassUnreachable, Detail: "cancelled", cause: context.Canceled}
	case errors.As(err, &timeout) && timeout.Timeout():
		return &Error{Class: ClassUnreachable, Detail: "no whole answer in time"}
	case errors.Is(err, io.ErrUnexpectedEOF):
		return &Error{Class: ClassBadAnswer, Detail: "the answer is cut short"}
	}
	if why := tlsDetail(err); why != "" {
		return &Error{Class: ClassUnreachable, Detail: why, cause: errNoTLS}
	}
	return &Error{Class: ClassUnreachable, Detail: "the connection failed"}
}

// statusError gives the class of a status that is not a success, nil for 2xx.
func statusError(status int) error {
	switch {
	case status >= 200 && status < 300:
		return nil
	case status == http.StatusUnauthorized:
		return &Error{Class: ClassUnauthorized, Detail: "the credential is not accepted (401)"}
	case status == http.StatusForbidden:
		return &Error{Class: ClassUnauthorized, Detail: "the credential is not allowed to do this (403)"}
	case status >= 500:
		return &Error{Class: ClassServerError, Detail: "the server has an error (5xx)"}
	case status >= 300 && status < 400:
		return &Error{Class: ClassBadAnswer, Detail: "a redirect, which is not followed (3xx)"}
	case status == http.StatusNotFound:
		return &Error{Class: ClassBadAnswer, Detail: "no such path, is the URL right? (404)"}
	}
	return &Error{Class: ClassBadAnswer, Detail: "an unexpected status"}
}
