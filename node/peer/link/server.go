package link

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/liblog"
	"github.com/turnout-mqtt/turnout/node/peer/wire"
)

// Calls are POST requests over HTTP/1.1 on connections for calls, with bodies in CBOR. A refusal is a status other than 200 with a CallError.

// Kind separates calls, so that those of one kind cannot take the places of another.
type Kind int

// The kinds.
const (
	KindWork  Kind = iota // calls that do something
	KindWait              // calls that mostly wait: they must not keep writes out
	KindProbe             // questions for the status: a busy gateway must still answer them, or the leader would think that it is gone
	kinds
)

// maxCallsOfKind bounds how many calls of one kind are answered at a time.
const maxCallsOfKind = 256

// Bounds of a call.
const (
	// MaxWait bounds how long a call may take, however long its caller would wait.
	MaxWait = 30 * time.Second

	DefaultMaxBody = 64 << 10
	maxReplyBody   = MaxCallReply + 1024
)

// Route describes the calls that one handler answers.
type Route struct {
	Path    string // for http.ServeMux, beginning with "/"
	Kind    Kind
	MaxBody int64 // in bytes, 0 for 64 KiB
	Members bool  // refuse gateways that are not members of this cluster
}

// Request is a call as its handler gets it.
type Request[T any] struct {
	From      Hello // the gateway that called
	Forwarded bool  // by a member, for another gateway
	Body      T
}

// Handler answers one call. An error of type *CallError reaches the caller as it is; of any other the caller gets the fsm.Code and the text.
type Handler[T, Reply any] func(context.Context, Request[T]) (Reply, error)

// rpcServer answers the calls of other gateways.
type server struct {
	http        *http.Server
	mux         *http.ServeMux
	cluster     func() string
	checkMember func(context.Context, fsm.GatewayID) error
	logger      *slog.Logger
	places      [kinds]chan struct{} // one element for each call in progress
	done        sync.WaitGroup
}

// connKey is the key of the connection in the context of a call.
type connKey struct{}

// newRPCServer returns a server whose calls end when life does.
func newServer(life context.Context, cluster func() string, logger *slog.Logger) *server {
	s := &server{mux: http.NewServeMux(), cluster: cluster, checkMember: acceptEveryMember, logger: logger}
	for kind := range s.places {
		s.places[kind] = make(chan struct{}, maxCallsOfKind)
	}
	s.http = &http.Server{
		Handler:           s.mux,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       15 * time.Second,
		WriteTimeout:      MaxWait + 15*time.Second,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    8 << 10,
		ErrorLog:          liblog.NewLines(logger),
		BaseContext:       func(net.Listener) context.Context { return life },
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, c)
		},
	}
	return s
}

func (s *server) start(l net.Listener) {
	s.done.Go(func() {
		if err := s.http.Serve(l); err != nil && !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			s.logger.Error("stopped answering calls of other gateways", "error", err)
		}
	})
}

// stop waits for Serve to return. By then the port has closed all connections and waited for their handlers.
func (s *server) stop() {
	s.http.Close()
	s.done.Wait()
}

// Handle has f answer the calls of a route. It checks who calls, bounds the number of calls and their size, and decodes and encodes the bodies.
func Handle[T, Reply any](l *Link, r Route, f Handler[T, Reply]) {
	l.server.mux.HandleFunc("POST "+r.Path, serve(l.server, r, f))
}

func serve[T, Reply any](s *server, route Route, f Handler[T, Reply]) http.HandlerFunc {
	route.MaxBody = cmp.Or(route.MaxBody, DefaultMaxBody)
	return func(w http.ResponseWriter, r *http.Request) {
		conn, ok := r.Context().Value(connKey{}).(*peerConn)
		if !ok || conn.distrusted.Load() {
			w.Header().Set("Connection", "close")
			reply(w, http.StatusForbidden, Refuse(fsm.CodeNoLeader, "the certificate of this connection is not trusted any more"))
			return
		}
		c := Request[T]{From: conn.hello}
		c.Forwarded = c.From.Cluster != "" && r.Header.Get(headerForwarded) != "" // only members may call for others
		if (route.Members || c.Forwarded) && !s.admitMember(w, r, c.From) {
			return
		}
		select {
		case s.places[route.Kind] <- struct{}{}:
			defer func() { <-s.places[route.Kind] }()
		default:
			reply(w, http.StatusServiceUnavailable, Refuse(fsm.CodeNoLeader, "too many calls"))
			return
		}
		b, err := io.ReadAll(http.MaxBytesReader(w, r.Body, route.MaxBody))
		if err == nil {
			err = wire.Unmarshal(b, &c.Body)
		}
		if err != nil {
			reply(w, http.StatusBadRequest, Refuse(fsm.CodeInvalid, "body cannot be read"))
			return
		}
		out, err := f(r.Context(), c)
		if err != nil {
			var refused *CallError
			if !errors.As(err, &refused) {
				refused = &CallError{fsm.CodeOf(err), err.Error()}
			}
			reply(w, http.StatusConflict, refused)
			return
		}
		reply(w, http.StatusOK, out)
	}
}

func reply(w http.ResponseWriter, status int, v any) {
	b, err := wire.Marshal(v)
	if err != nil {
		status = http.StatusInternalServerError
	}
	w.Header().Set("Content-Type", "application/cbor")
	w.WriteHeader(status)
	w.Write(b)
}
