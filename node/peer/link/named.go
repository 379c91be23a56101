package link

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Named calls are questions that the rest of the program asks other gateways. The link does not know what they mean.

// NamedCall answers one named call. The context ends when the caller no longer waits. The caller gets a refusal of type *fsm.Error as it is.
type NamedCall func(ctx context.Context, request []byte) ([]byte, error)

// pathCall is in front of the name of a call.
const pathCall = "/v1/call/"

var callName = regexp.MustCompile(`^[a-z-]{1,64}$`)

// Bounds of named calls, in bytes.
const (
	MaxCallRequest = 64 << 10
	MaxCallReply   = 1 << 20
)

// ErrUnreachable says that a call cannot have reached the other gateway.
var ErrUnreachable = errors.New("the gateway cannot be reached")

type namedRequest struct {
	Body []byte        `cbor:"1,keyasint,omitempty"`
	Wait time.Duration `cbor:"2,keyasint"` // how long the sender will wait
}

type namedReply struct {
	Body []byte `cbor:"1,keyasint,omitempty"`
}

// CheckCalls refuses a call without a function, and a name that cannot be part of a path.
func CheckCalls(calls map[string]NamedCall) error {
	for name, f := range calls {
		if !callName.MatchString(name) || f == nil {
			return fmt.Errorf("calls: %q must be 1 to 64 of a-z and -, with a function", name)
		}
	}
	return nil
}

// Ask has a gateway, which may be this one, answer a named call. The error is
//   - an *fsm.Error of the call itself; fsm.ErrUnsupported also if the gateway's release does not know the call, fsm.ErrInvalid also if the request
//     is longer than MaxCallRequest;
//   - ErrUnreachable if the call was not sent;
//   - fsm.ErrUnknown if it was sent and no answer came.
func (l *Link) Ask(ctx context.Context, to Target, name string, request []byte) ([]byte, error) {
	switch {
	case !callName.MatchString(name): // and so it must not become part of a path
		return nil, unknownCall("?")
	case len(request) > MaxCallRequest:
		return nil, fsm.NewError(fsm.CodeInvalid, "", "the request is over %d bytes", MaxCallRequest)
	case to.ID == l.config.Self:
		return l.answer(ctx, name, request)
	}
	var reply namedReply
	err := l.Call(ctx, to, pathCall+name, namedRequest{Body: request, Wait: Remaining(ctx, MaxWait)}, &reply)
	var (
		notSent *NotSentError
		refused *CallError
		status  *StatusError
	)
	switch {
	case err == nil:
		return reply.Body, nil
	case errors.As(err, &notSent):
		return nil, fmt.Errorf("ask gateway: %w: %w", ErrUnreachable, err)
	case errors.Is(err, fsm.ErrRemoved):
		return nil, &fsm.Error{Code: fsm.CodeNoLeader, Item: -1, Message: fsm.ErrRemoved.Error(), Cause: fsm.ErrRemoved}
	case errors.As(err, &refused):
		return nil, &fsm.Error{Code: refused.Code, Item: -1, Message: refused.Message}
	case errors.As(err, &status) && status.Status == http.StatusNotFound: // a release without named calls
		return nil, unknownCall(name)
	}
	l.config.Logger.Info("no answer to a call", "call", name, "member", to.ID, "error", err)
	return nil, fsm.NewError(fsm.CodeUnknown, "", "the gateway did not answer")
}

// answer makes a named call here.
func (l *Link) answer(ctx context.Context, name string, request []byte) ([]byte, error) {
	f, ok := l.config.Calls[name]
	if !ok {
		return nil, unknownCall(name)
	}
	b, err := f(ctx, request)
	if err == nil && len(b) > MaxCallReply {
		return nil, fmt.Errorf("answer call: %w", fsm.NewError(fsm.CodeUnknown, "", "the answer is over %d bytes", MaxCallReply))
	}
	return b, err
}

func unknownCall(name string) error {
	return fsm.NewError(fsm.CodeUnsupported, "", "the gateway's release does not know the call %s", name)
}

// handleNamed answers the named calls of other members.
func (l *Link) handleNamed() {
	r := Route{Path: pathCall + "{name}", MaxBody: MaxCallRequest + 1024, Members: true}
	l.server.mux.HandleFunc("POST "+r.Path, func(w http.ResponseWriter, req *http.Request) {
		name := req.PathValue("name")
		serve(l.server, r, func(ctx context.Context, c Request[namedRequest]) (namedReply, error) {
			ctx, cancel := context.WithTimeout(ctx, min(c.Body.Wait, MaxWait))
			defer cancel()
			b, err := l.answer(ctx, name, c.Body.Body)
			var refused *fsm.Error
			if errors.As(err, &refused) {
				return namedReply{}, &CallError{refused.Code, refused.Message}
			}
			return namedReply{Body: b}, err
		})(w, req)
	})
}
