package api

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"mime"
	"net"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"
	"github.com/go-chi/chi/v5"

	"github.com/turnout-mqtt/turnout/api/client"
)

// guard refuses what no operation takes and makes the path ready for routing.
func (a *API) guard(next http.Handler) http.Handler {
	crossOrigin := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !onlyProbes(w, r) {
			return
		}
		if p := a.checkRequest(r, crossOrigin); p != nil {
			writeProblem(w, r, p)
			return
		}
		if !isProbe(r.URL.Path) && r.URL.Path != eventsPath { // streams of events have places of their own
			slots := a.slots
			if isCommand(r) {
				slots = a.commandSlots
			}
			select {
			case slots <- struct{}{}:
				defer func() { <-slots }()
			default:
				writeProblem(w, r, newProblem(http.StatusServiceUnavailable, client.CodeOverloaded, "too many requests at once").with("Retry-After", "1"))
				return
			}
		}
		// chi routes on the escaped path only where there is one, and humachi unescapes only then. Set it always, so that every
		// segment is unescaped exactly once, whatever bytes it has.
		r.URL.RawPath = r.URL.EscapedPath()
		next.ServeHTTP(w, r)
	})
}

func (a *API) checkRequest(r *http.Request, crossOrigin *http.CrossOriginProtection) *problem {
	if a.hostMustBeLocal && !localHost(r.Host) {
		// Without tokens a web page could otherwise reach this port under a name of its own that resolves to loopback.
		return newProblem(http.StatusMisdirectedRequest, client.CodeMisdirected, "without tokens, Host must be localhost or a loopback address")
	}
	if crossOrigin.Check(r) != nil {
		return newProblem(http.StatusForbidden, client.CodeForbidden, "cross-origin requests may only read data")
	}
	if enc := r.Header.Values("Content-Encoding"); len(enc) > 0 {
		return fieldProblem(http.StatusUnsupportedMediaType, client.CodeMediaType, "header.Content-Encoding", "is not supported; send the body without encoding")
	}
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return badRequest("query", "must be URL-encoded")
	}
	for name, values := range q {
		if len(values) > 1 {
			return badRequest(join("query", name), "is duplicated")
		}
	}
	r.URL.RawQuery = q.Encode() // one spelling: huma's own reading of queries is lenient
	return nil
}

func localHost(hostport string) bool {
	host := hostport
	if h, _, err := net.SplitHostPort(hostport); err == nil {
		host = h
	}
	return isLoopback(strings.TrimSuffix(strings.TrimPrefix(host, "["), "]"))
}

func isProbe(path string) bool { return path == "/healthz" || path == "/readyz" }

// notFound and notAllowed answer where chi has no route.
func notFound(w http.ResponseWriter, r *http.Request) {
	writeProblem(w, r, newProblem(http.StatusNotFound, client.CodeNotFound, "there is no such path"))
}

func (a *API) notAllowed(w http.ResponseWriter, r *http.Request) {
	var allowed []string
	for _, m := range []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete} {
		if a.mux.Match(chi.NewRouteContext(), m, r.URL.RawPath) {
			allowed = append(allowed, m)
		}
	}
	if len(allowed) > 0 && allowed[0] == http.MethodGet {
		allowed = append(allowed, http.MethodHead)
	}
	p := newProblem(http.StatusMethodNotAllowed, client.CodeMethodNotAllowed, "this path does not support this method")
	writeProblem(w, r, p.with("Allow", strings.Join(allowed, ", ")))
}

// authorize checks token, role and clusters for an operation. It runs before the body is read.
func (a *API) authorize(role Role, allowsLimited bool) func(huma.Context, func(huma.Context)) {
	return func(ctx huma.Context, next func(huma.Context)) {
		r, w := humachi.Unwrap(ctx)
		info := infoFrom(r.Context())
		info.audited = !reads(r) || ctx.Operation().Metadata[leavesAudit] != nil
		info.subject = subject(r)
		if role == RoleNone {
			next(ctx)
			return
		}
		if a.tokens.Load() == nil { // no tokens configured: Validate saw to it that this is loopback or meant so
			info.who, info.role, info.grants = "local", RoleAdmin, grants{{role: RoleAdmin}}
			next(ctx)
			return
		}
		var name string
		if presented, ok := presentedToken(r.Header); ok {
			name, info.grants = a.identifyCaller(presented)
		}
		if len(info.grants) == 0 {
			p := newProblem(http.StatusUnauthorized, client.CodeUnauthorized, "a valid bearer token is needed").with("WWW-Authenticate", `Bearer realm="turnout"`)
			if r.Header.Values(headerToken) != nil { // after a 401, a browser forgets its password for the proxy
				p = newProblem(http.StatusForbidden, client.CodeUnauthorized, "a valid token is needed in "+headerToken)
			}
			if a.failures.Allow() {
				a.log.Warn("admin request without a valid token", "from", remoteIP(r), "method", r.Method, "route", ctx.Operation().Path, "request_id", info.id)
			}
			writeProblem(w, r, p)
			return
		}
		info.who, info.token = name, name
		info.role, _ = info.grants.highestRoles()
		if info.role < role {
			writeProblem(w, r, newProblem(http.StatusForbidden, client.CodeForbidden, "this operation needs the role "+role.String()+"; the token has the role "+info.role.String()))
			return
		}
		if info.scope, _ = info.grants.scopeFor(role); info.scope.limited() && !allowsLimited {
			writeProblem(w, r, refuseLimited("use this operation"))
			return
		}
		next(ctx)
	}
}

// reads reports whether the request changes nothing.
func reads(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// subject is what a path is about: its last parameter, with the cluster in front of a node.
func subject(r *http.Request) string {
	var parts []string
	for _, name := range []string{"cluster", "node", "key", "gateway", "session", "filter"} {
		if v, err := url.PathUnescape(r.PathValue(name)); err == nil && v != "" {
			parts = append(parts, v)
		}
	}
	return strings.Join(parts, "/")
}

// conditions refuses a condition that the operation would otherwise overlook.
func conditions(ctx huma.Context, next func(huma.Context)) {
	r, w := humachi.Unwrap(ctx)
	if !reads(r) {
		for _, name := range []string{"If-Match", "If-None-Match"} {
			if r.Header.Get(name) != "" && !takesHeader(ctx.Operation(), name) {
				writeProblem(w, r, badRequest("header."+name, "is not supported by this operation"))
				return
			}
		}
	}
	next(ctx)
}

// values refuses a query parameter that stands there without a value where only some values mean something. huma takes it for absent, and
// dry_run without "=true" would be none.
func values(ctx huma.Context, next func(huma.Context)) {
	r, w := humachi.Unwrap(ctx)
	q := r.URL.Query()
	for _, p := range ctx.Operation().Parameters {
		if p.In == "query" && q.Has(p.Name) && q.Get(p.Name) == "" && p.Schema != nil && (p.Schema.Type != huma.TypeString || len(p.Schema.Enum) > 0) {
			writeProblem(w, r, unprocessable("query."+p.Name, "must not be empty; leave it out instead"))
			return
		}
	}
	next(ctx)
}

func takesHeader(op *huma.Operation, name string) bool {
	return slices.ContainsFunc(op.Parameters, func(p *huma.Param) bool { return p.In == "header" && p.Name == name })
}

// noBody refuses a body where none is taken. Without one there is nothing left to read, and the read deadline, which would cancel a
// handler that waits for the cluster, can go. A body of unknown length may be empty: proxies send such ones.
func noBody(ctx huma.Context, next func(huma.Context)) {
	r, w := humachi.Unwrap(ctx)
	if r.ContentLength != 0 {
		setReadDeadline(w, deadline(bodyTimeout))
		n, err := io.ReadFull(r.Body, make([]byte, 1))
		switch {
		case n > 0:
			writeProblem(w, r, badRequest("body", "is not supported by this operation"))
			return
		case !errors.Is(err, io.EOF):
			writeProblem(w, r, readProblem(err, "body", 0))
			return
		}
	}
	setReadDeadline(w, time.Time{})
	next(ctx)
}

// strictBody reads a JSON body within its bounds and checks it against the operation's type, before huma sees it.
func (a *API) strictBody(t reflect.Type, limit int64) func(huma.Context, func(huma.Context)) {
	return func(ctx huma.Context, next func(huma.Context)) {
		r, w := humachi.Unwrap(ctx)
		if p := checkMediaType(r, "application/json"); p != nil {
			writeProblem(w, r, p)
			return
		}
		r.Header.Set("Content-Type", "application/json") // huma knows only this spelling
		body := &countedBody{Reader: http.MaxBytesReader(w, r.Body, limit), budget: &a.bodies, limit: maxBodies}
		if limit > maxBodies { // a fleet file, which must not keep other requests out
			body.budget, body.limit = &a.largeBodies, limit
		}
		body.memory = a.openUpload()
		defer body.release()
		b, p := readBody(w, r, body, limit)
		if p == nil && len(bytes.TrimSpace(b)) == 0 {
			p = badRequest("body", "is missing")
		}
		if p == nil {
			p = decodeStrict(b, reflect.New(t).Interface(), "body")
		}
		if p != nil {
			writeProblem(w, r, p)
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(b))
		infoFrom(r.Context()).body = b
		next(ctx)
	}
}

func checkMediaType(r *http.Request, want string) *problem {
	if media, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); err != nil || media != want {
		return fieldProblem(http.StatusUnsupportedMediaType, client.CodeMediaType, "header.Content-Type", "must be "+want)
	}
	return nil
}

// bodyTimeout bounds the arrival of one JSON body, and of one batch of an import.
const bodyTimeout = 30 * time.Second

// readBody reads the whole body of a request. limit is what body is bounded to.
func readBody(w http.ResponseWriter, r *http.Request, body *countedBody, limit int64) ([]byte, *problem) {
	if r.ContentLength > limit {
		return nil, tooLarge("body", limit)
	}
	setReadDeadline(w, deadline(bodyTimeout))
	b, err := io.ReadAll(body)
	if errors.Is(err, errBodies) {
		body.release()
		drain(w, r.Body)
		return nil, cmp.Or(body.memory.refusal, tooManyBodies())
	}
	if err != nil {
		return nil, readProblem(err, "body", limit)
	}
	// Behind the body the deadline would cancel a handler that waits for the cluster.
	setReadDeadline(w, time.Time{})
	return b, nil
}

func tooLarge(location string, limit int64) *problem {
	p := newProblem(http.StatusRequestEntityTooLarge, client.CodeTooLarge, "the request is too large")
	p.Errors = []client.FieldError{{Location: location, Message: "must be at most " + byteCount(limit)}}
	return p
}

// readProblem tells why a body could not be read, without the error's own text.
func readProblem(err error, location string, limit int64) *problem {
	var over *http.MaxBytesError
	switch {
	case errors.As(err, &over):
		return tooLarge(location, limit)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fieldProblem(http.StatusRequestTimeout, client.CodeRequestTimeout, location, "was not received in time")
	}
	return badRequest(location, "is incomplete")
}

// setReadDeadline moves the connection's read deadline. A writer without one (in tests) has no slow sender either.
func setReadDeadline(w http.ResponseWriter, t time.Time) {
	_ = http.NewResponseController(w).SetReadDeadline(t)
}

func setWriteDeadline(w http.ResponseWriter, t time.Time) {
	_ = http.NewResponseController(w).SetWriteDeadline(t)
}
