// Package signedhttp posts signed requests to the operator's programs: the webhook's receiver, the registry and channel
// services. It owns the secret, the CAs and the connections. Callers decide what a status means and when to retry.
package signedhttp

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// MaxResponseBytes limits the body of a response. Post reads one more byte, so that callers can tell a longer one.
const MaxResponseBytes = 64 << 10

// Sender posts requests. Set its fields and call Reload; then any goroutine may use it.
type Sender struct {
	Section    string      // of the configuration that names the files, for errors
	SecretFile string      // empty: there is no secret
	CAFile     string      // empty: the CAs of the system
	Header     http.Header // of every request
	Standard   bool        // decode a whsec_ secret, and stop sending to a URL that answers 410
	Idempotent bool        // also send the id of a request as Idempotency-Key
	MaxConns   int
	Dial       func(ctx context.Context, network, address string) (net.Conn, error)
	Proxy      func(*http.Request) (*url.URL, error) // nil: none

	reloading sync.Mutex // one reload at a time, so that the last one counts
	current   atomic.Pointer[loadedFiles]
}

// Response is an HTTP response with its body read.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// Post sends one request, signed as Standard Webhooks describes (github.com/standard-webhooks). It follows no
// redirects. If the body of the response breaks off, it returns both the status and an error. Errors never contain the
// URL, which may be secret.
func (s *Sender) Post(ctx context.Context, address, id string, body []byte) (Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return Response{}, errors.New("the request cannot be made")
	}
	files := s.current.Load()
	if gone := files.gone.Load(); gone != nil && *gone == address {
		return Response{}, ErrGone
	}
	maps.Copy(r.Header, s.Header)
	r.Header.Set("User-Agent", "turnout")
	Sign(r.Header, files.secret, id, time.Now(), body)
	// With this key net/http retries if the server has closed an idle connection. A nil value is not sent.
	r.Header["Idempotency-Key"] = nil
	if s.Idempotent {
		r.Header.Set("Idempotency-Key", id)
	}
	resp, err := files.transport.RoundTrip(r)
	if err != nil {
		return Response{}, err
	}
	defer resp.Body.Close()
	if s.Standard && resp.StatusCode == http.StatusGone {
		files.gone.Store(&address)
		return Response{}, ErrGone
	}
	body, err = io.ReadAll(io.LimitReader(resp.Body, MaxResponseBytes+1))
	return Response{resp.StatusCode, resp.Header, body}, err
}

// CloseIdleConnections closes the connections that carry no request.
func (s *Sender) CloseIdleConnections() { s.current.Load().transport.CloseIdleConnections() }

// Sign adds the headers of Standard Webhooks to a request with this body.
func Sign(h http.Header, secret []byte, id string, now time.Time, body []byte) {
	at := strconv.FormatInt(now.Unix(), 10)
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(id + "." + at + "."))
	mac.Write(body)
	h.Set("Webhook-Id", id)
	h.Set("Webhook-Timestamp", at)
	h.Set("Webhook-Signature", "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
}
