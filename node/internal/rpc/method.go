// Package rpc gives types to the calls between gateways. A package declares each of its calls once, as a [Method]:
//
//	var listCall = rpc.Method[listRequest, listReply]{Name: "sessions-list"}
//
//	listCall.Serve(mux, f.answerList)
//	answers, missing := listCall.AskAll(ctx, gateways, request)
//
// Gateways of two releases talk to each other during an upgrade. So a call keeps its name, its codec and the numbers of
// its fields, and a new field gets a new number.
//
// A gateway that does not answer is reported as missing, never as empty. The package does not retry, and it remembers
// nothing about gateways. Package peer carries the bytes.
package rpc

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// DefaultTimeout is how long a gateway gets to answer, unless the Method says otherwise.
const DefaultTimeout = 2 * time.Second

// ErrUnreachable says that a request cannot have reached the other gateway.
var ErrUnreachable = link.ErrUnreachable

// Handler answers an encoded request.
type Handler = link.NamedCall

// Mux has the handlers of one gateway, by the names of their calls. Each part adds its calls when it is built. The peer
// only reads the map, and only once it is open.
type Mux = map[string]Handler

// Asker sends a request to one gateway of the roster, which may be this one. *peer.Peer is one.
type Asker interface {
	Ask(ctx context.Context, id fsm.GatewayID, call string, request []byte) ([]byte, error)
}

// None is the request or reply of a call that needs none.
type None = struct{}

// Method is one call between gateways.
type Method[Request, Reply any] struct {
	Name       string        // of the letters a to z and -
	Codec      *Codec        // nil: CBOR
	ReplyCodec *Codec        // nil: the same as Codec
	Timeout    time.Duration // for the answer of one gateway; 0: DefaultTimeout
}

// WithTimeout returns the same call with another timeout.
func (m Method[Request, Reply]) WithTimeout(d time.Duration) Method[Request, Reply] {
	m.Timeout = d
	return m
}

// Serve makes answer the handler of the call.
func (m Method[Request, Reply]) Serve(mux Mux, answer func(context.Context, Request) (Reply, error)) {
	mux[m.Name] = func(ctx context.Context, body []byte) ([]byte, error) { return m.Handle(ctx, body, answer) }
}

// Handle decodes a request, passes it to answer, and encodes the reply.
func (m Method[Request, Reply]) Handle(
	ctx context.Context, body []byte, answer func(context.Context, Request) (Reply, error),
) ([]byte, error) {
	var request Request
	if cmp.Or(m.Codec, CBOR).Unmarshal(body, &request) != nil {
		return nil, fsm.NewError(fsm.CodeInvalid, "", "the request cannot be decoded")
	}
	reply, err := answer(ctx, request)
	if err != nil {
		return nil, err
	}
	return cmp.Or(m.ReplyCodec, m.Codec, CBOR).Marshal(reply)
}

// Ask makes the call at one gateway. Its errors are those of peer.Peer.Ask. A reply that cannot be decoded is
// fsm.ErrUnknown.
func (m Method[Request, Reply]) Ask(ctx context.Context, a Asker, id fsm.GatewayID, r Request) (none Reply, _ error) {
	body, err := m.EncodeRequest(r)
	if err != nil {
		return none, err
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(m.Timeout, DefaultTimeout))
	defer cancel()
	return m.decodeReply(a.Ask(ctx, id, m.Name, body))
}

// EncodeRequest returns the bytes that Ask sends.
func (m Method[Request, Reply]) EncodeRequest(r Request) ([]byte, error) {
	body, err := cmp.Or(m.Codec, CBOR).Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	return body, nil
}

func (m Method[Request, Reply]) decodeReply(body []byte, err error) (reply Reply, _ error) {
	if err == nil && cmp.Or(m.ReplyCodec, m.Codec, CBOR).Unmarshal(body, &reply) != nil {
		return *new(Reply), fsm.NewError(fsm.CodeUnknown, "", "the gateway's answer cannot be decoded")
	}
	return reply, err
}
