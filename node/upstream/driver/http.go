package driver

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Limits of requests to management APIs.
const (
	HTTPTimeout   = 5 * time.Second // of one request, answer included
	MaxBodyBytes  = 1 << 20         // of one answer
	maxHeaderSize = 64 << 10
	listTimeout   = time.Minute // of a list of clients
	maxListBytes  = 64 << 20
)

// limits bound one request.
type limits struct {
	timeout time.Duration
	bytes   int64
}

// HTTPClient talks to management APIs: through the guard, without redirects, without the proxy settings of the
// environment, cookies or compression, with a bound on time and size.
type HTTPClient struct {
	guard       *Guard
	unreachable unreachableServers

	mu   sync.Mutex // guards byCA
	byCA map[string]*caClient
}

// caClient trusts the authorities behind one reference, as they were when it was made.
type caClient struct {
	roots  *x509.CertPool
	client *http.Client
}

// NewHTTPClient returns a client that dials through g. The caller closes it.
func NewHTTPClient(g *Guard) *HTTPClient {
	return &HTTPClient{guard: g, byCA: map[string]*caClient{}}
}

// Guard returns the guard, for a driver that does not use HTTP.
func (h *HTTPClient) Guard() *Guard { return h.guard }

// clientTrusting returns a client that verifies servers with roots; nil means the system's.
func clientTrusting(g *Guard, roots *x509.CertPool) *http.Client {
	return &http.Client{
		Transport: &http.Transport{
			TLSClientConfig:        &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
			DialContext:            g.DialContext,
			Proxy:                  nil,
			DisableCompression:     true,
			MaxResponseHeaderBytes: maxHeaderSize,
			TLSHandshakeTimeout:    HTTPTimeout,
			MaxIdleConnsPerHost:    64,
			MaxIdleConns:           1024,
			IdleConnTimeout:        time.Minute,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// clientForCA returns the client for a reference to authorities, "" for the system's. It reads the reference anew at
// each use, so that a replaced authority counts from the next request on.
func (h *HTTPClient) clientForCA(ref string) (*http.Client, error) {
	roots, err := h.guard.CAs.Read(ref)
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	old := h.byCA[ref]
	if old != nil && old.roots.Equal(roots) {
		return old.client, nil
	}
	if old != nil {
		old.client.CloseIdleConnections()
	} else if len(h.byCA) >= fsm.MaxClusters { // most are of references that no cluster has any more
		h.dropClients()
	}
	h.byCA[ref] = &caClient{roots: roots, client: clientTrusting(h.guard, roots)}
	return h.byCA[ref].client, nil
}

// dropClients closes and forgets all clients. The caller holds mu.
func (h *HTTPClient) dropClients() {
	for _, p := range h.byCA {
		p.client.CloseIdleConnections()
	}
	clear(h.byCA)
}

// Close drops idle connections.
func (h *HTTPClient) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dropClients()
}

// Response is the status and the whole body of an answer.
type Response struct {
	Status int
	Body   []byte
	// Reached is also set with an error: there was a connection, so the server may have acted on the request.
	Reached bool
}

// Do sends a request with the management credential and CA of the spec. body is JSON, nil for none.
func (h *HTTPClient) Do(ctx context.Context, spec *fsm.ClusterSpec, method, url string, body []byte) (Response, error) {
	return h.sendRequest(ctx, spec, method, url, body, limits{HTTPTimeout, MaxBodyBytes})
}

func (h *HTTPClient) sendRequest(
	ctx context.Context, spec *fsm.ClusterSpec, method, url string, body []byte, most limits,
) (Response, error) {
	ctx, cancel := context.WithTimeout(ctx, most.timeout)
	defer cancel()
	cred, err := ReadCredential(spec.Credential)
	if err != nil {
		return Response{}, err
	}
	client, err := h.clientForCA(spec.ManagementCA)
	if err != nil {
		return Response{}, err
	}
	var got atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { got.Store(true) }})
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return Response{}, BadAnswer("the URL is not usable")
	}
	req.Header.Set("Accept", "application/json")
	req.Header.Set("User-Agent", "turnout")
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if cred.Key != "" {
		req.SetBasicAuth(cred.Key, cred.Secret)
	}
	res, err := client.Do(req)
	if !errors.Is(err, context.Canceled) {
		h.unreachable.noteAttempt(req.URL.Host, got.Load())
	}
	if err != nil {
		return Response{Reached: got.Load()}, requestError(err)
	}
	defer res.Body.Close()
	body, err = io.ReadAll(io.LimitReader(res.Body, most.bytes+1))
	switch {
	case err != nil:
		return Response{Reached: true}, requestError(err)
	case int64(len(body)) > most.bytes:
		return Response{Reached: true}, BadAnswer(fmt.Sprintf("the answer is over %d MiB", most.bytes>>20))
	}
	return Response{Status: res.StatusCode, Body: body, Reached: true}, nil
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
		return BadAnswer("the answer is cut short")
	}
	if why := tlsDetail(err); why != "" {
		return &Error{Class: ClassUnreachable, Detail: why, cause: ErrNoTLS}
	}
	return &Error{Class: ClassUnreachable, Detail: "the connection failed"}
}

// Err gives the class of a status that is not a success, nil for 2xx.
func (r Response) Err() error {
	switch status := r.Status; {
	case status >= 200 && status < 300:
		return nil
	case bytes.Contains(r.Body, []byte(`"urn:turnout:problem:`)):
		return BadAnswer("this is the admin API of a gateway; give the URL of the brokers' management API here")
	case status == http.StatusUnauthorized:
		return &Error{Class: ClassUnauthorized, Detail: "the credential is not accepted (401)"}
	case status == http.StatusForbidden:
		return &Error{Class: ClassUnauthorized, Detail: "the credential is not allowed to do this (403)"}
	case status >= 500:
		return &Error{Class: ClassServerError, Detail: "the server has an error (5xx)"}
	case status >= 300 && status < 400:
		return BadAnswer("a redirect, which is not followed (3xx)")
	case status == http.StatusNotFound:
		return BadAnswer("no such path, is the URL right? (404)")
	}
	return BadAnswer("an unexpected status")
}

// TryURLs calls try for one management URL after the other until it succeeds, and otherwise returns the most telling
// error. Not even a 401 ends the round: the other nodes may still accept the key.
func TryURLs(ctx context.Context, urls []string, try func(i int, url string) error) (failed error) {
	for i, url := range urls {
		err := try(i, url)
		if err == nil {
			return nil
		}
		if failed = worseError(failed, err); ctx.Err() != nil {
			break
		}
	}
	return cmp.Or(failed, BadAnswer("the cluster has no management URL"))
}
