package link

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/wire"
)

// headerForwarded marks a call that another gateway passed on. It must not be passed on again.
const headerForwarded = "Turnout-Forwarded"

// CallError is the refusal of a call by the gateway that was asked. Code decides what the caller does, Message is for people.
type CallError struct {
	Code    fsm.Code `cbor:"1,keyasint"`
	Message string   `cbor:"2,keyasint"`
}

func (e *CallError) Error() string { return string(e.Code) + ": " + e.Message }

// Refuse returns a CallError, for handlers.
func Refuse(code fsm.Code, format string, args ...any) error {
	return &CallError{Code: code, Message: fmt.Sprintf(format, args...)}
}

// StatusError is an HTTP status without a CallError: the other side does not know the path, or is no gateway.
type StatusError struct {
	Path   string
	Status int
}

func (e *StatusError) Error() string { return fmt.Sprintf("call %s: status %d", e.Path, e.Status) }

// NotSentError says that the other gateway cannot have seen the call.
type NotSentError struct{ err error }

func (e *NotSentError) Error() string { return e.err.Error() }
func (e *NotSentError) Unwrap() error { return e.err }

// Client calls other gateways. It keeps connections open, one set for each target and for each cluster that this gateway introduced itself with: a
// connection from before it joined cannot carry a member's calls. Renew begins new sets.
type Client struct {
	http    *http.Client
	probes  *http.Client // of Probe
	cluster func() string
	renewed atomic.Uint64 // calls of Renew
}

// NewClient returns a client that dials with d.
func NewClient(d *Dialer) *Client {
	return &Client{cluster: d.Cluster, http: newHTTPClient(d, maxClientConnections), probes: newHTTPClient(d, 8)}
}

// maxClientConnections bounds the connections to one gateway that carry calls. More calls than that wait.
const maxClientConnections = 64

func newHTTPClient(d *Dialer, maxConns int) *http.Client {
	return &http.Client{
		Transport: &http.Transport{
			Proxy: nil, // never call a gateway through a proxy
			DialContext: func(ctx context.Context, _, host string) (net.Conn, error) {
				to, err := targetOfHost(host)
				if err != nil {
					return nil, &DialError{err}
				}
				return d.Dial(ctx, to, ForCalls)
			},
			DisableCompression:     true,
			MaxIdleConnsPerHost:    min(8, maxConns),
			MaxConnsPerHost:        maxConns,
			IdleConnTimeout:        60 * time.Second,
			MaxResponseHeaderBytes: 8 << 10,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// hostOf encodes target, cluster and the number of renewals as a host name, because net/http pools connections by host name.
func (c *Client) hostOf(t Target) string {
	return hex.EncodeToString(fmt.Appendf(nil, "%s %d/%s", c.cluster(), c.renewed.Load(), t))
}

func targetOfHost(hostport string) (Target, error) {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		return Target{}, fmt.Errorf("parse host: %w", err)
	}
	b, err := hex.DecodeString(host)
	if err != nil {
		return Target{}, fmt.Errorf("parse host: %w", err)
	}
	_, to, _ := strings.Cut(string(b), "/")
	return ParseTarget(to)
}

// Call makes one call and decodes the answer into reply. Errors are *NotSentError if nothing can have reached the other gateway, *CallError if it
// refused, and anything else if the outcome is not known.
func (c *Client) Call(ctx context.Context, to Target, path string, request, reply any) error {
	return c.do(ctx, c.http, to, path, false, request, reply)
}

// Forward is Call for a request that came from another gateway.
func (c *Client) Forward(ctx context.Context, to Target, path string, request, reply any) error {
	return c.do(ctx, c.http, to, path, true, request, reply)
}

// Probe is Call for a question that shows whether a gateway is alive. It has connections of its own, so it does not wait behind slow calls.
func (c *Client) Probe(ctx context.Context, to Target, path string, request, reply any) error {
	return c.do(ctx, c.probes, to, path, false, request, reply)
}

// CloseIdleProbes makes the next probes dial again. An open connection may lead to the address that Dialer.Elsewhere
// named while nothing answered at the target's own.
func (c *Client) CloseIdleProbes() { c.probes.CloseIdleConnections() }

func (c *Client) do(ctx context.Context, client *http.Client, to Target, path string, forwarded bool, request, reply any) error {
	body, err := wire.Marshal(request)
	if err != nil {
		return &NotSentError{fmt.Errorf("encode call: %w", err)}
	}
	// Nothing is sent before there is a connection; afterwards some bytes may have left.
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+c.hostOf(to)+path, bytes.NewReader(body))
	if err != nil {
		return &NotSentError{fmt.Errorf("make call: %w", err)}
	}
	r.Host = "peer"
	r.Header.Set("Content-Type", "application/cbor")
	if forwarded {
		r.Header.Set(headerForwarded, "1")
	}
	resp, err := client.Do(r)
	if err != nil {
		err = fmt.Errorf("call %s: %w", path, err)
		if !connected.Load() {
			return &NotSentError{err}
		}
		return err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxReplyBody+1))
	switch {
	case err != nil:
		return fmt.Errorf("read reply: %w", err)
	case len(b) > maxReplyBody:
		return errors.New("read reply: too long")
	case resp.StatusCode != http.StatusOK:
		var refused CallError
		if err := wire.Unmarshal(b, &refused); err != nil || refused.Code == "" {
			return &StatusError{path, resp.StatusCode}
		}
		if resp.StatusCode == http.StatusGone {
			return removedError{&refused}
		}
		return &refused
	}
	if err := wire.Unmarshal(b, reply); err != nil {
		return fmt.Errorf("decode reply: %w", err)
	}
	return nil
}

// Renew has further calls made over new connections. A call in progress keeps its own.
func (c *Client) Renew() {
	c.renewed.Add(1)
	c.CloseIdle()
}

// CloseIdle closes the connections that carry no call. The next call to each gateway introduces this one again.
func (c *Client) CloseIdle() {
	c.http.CloseIdleConnections()
	c.probes.CloseIdleConnections()
}

// Remaining returns the time left until ctx ends, at most limit. Callers send it, so that the other gateway knows how long they wait.
func Remaining(ctx context.Context, limit time.Duration) time.Duration {
	if d, ok := ctx.Deadline(); ok {
		return min(limit, time.Until(d))
	}
	return limit
}
