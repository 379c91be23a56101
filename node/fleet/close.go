package fleet

import (
	"context"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy"
)

var closeCall = rpc.Method[closeRequest, closeReply]{Name: "sessions-close"}

// closeRequest asks a gateway to close the sessions IDs of Epoch, or all sessions of Key.
type closeRequest struct {
	Epoch     uint32        `cbor:"1,keyasint,omitempty"`
	IDs       []uint64      `cbor:"2,keyasint,omitempty"`
	Key       []byte        `cbor:"3,keyasint,omitempty"`
	Mode      fsm.CloseMode `cbor:"4,keyasint"`
	Duplicate bool          `cbor:"5,keyasint,omitempty"` // the reason, for the metrics
}

type closeReply struct {
	IDs  []uint64 `cbor:"1,keyasint,omitempty"` // closed now
	More bool     `cbor:"2,keyasint,omitempty"` // the key has more sessions than one call closes
}

// CloseSessions implements api.Sessions.
func (f *Fleet) CloseSessions(ctx context.Context, o api.CloseSessions) (client.ClosedSessions, error) {
	if o.ID != "" {
		return f.closeOne(ctx, o)
	}
	answers, missing := closeCall.AskAll(ctx, &f.gateways, closeRequest{Key: []byte(o.Key), Mode: o.Mode})
	out := client.ClosedSessions{Coverage: rpc.Coverage(missing)}
	for _, a := range answers {
		out.Closed += len(a.Reply.IDs)
		out.More = out.More || a.Reply.More
	}
	return out, nil
}

func (f *Fleet) closeOne(ctx context.Context, o api.CloseSessions) (client.ClosedSessions, error) {
	id, ok := parseSessionID(o.ID)
	if !ok || id.number == 0 {
		return client.ClosedSessions{}, noSession()
	}
	r, err := closeCall.Ask(ctx, &f.gateways, id.gateway, closeRequest{Epoch: id.epoch, IDs: []uint64{id.number}, Mode: o.Mode})
	if err == nil && len(r.IDs) == 0 {
		err = noSession()
	}
	return client.ClosedSessions{Closed: len(r.IDs)}, convertError(err)
}

func noSession() error { return fsm.NewError(fsm.CodeNotFound, "session", "no such connection") }

// answerClose closes sessions of this gateway.
func (f *Fleet) answerClose(_ context.Context, r closeRequest) (closeReply, error) {
	var out closeReply
	ids := r.IDs
	switch {
	case r.Mode != fsm.ClosePlain && r.Mode != fsm.CloseDisconnect:
		return out, fsm.NewError(fsm.CodeInvalid, "mode", "must be close or disconnect")
	case len(r.Key) > 0:
		page, next := f.entrance.ListSessions(proxy.SessionFilter{Key: fsm.DeviceKey(r.Key)}, 0, maxPage)
		for i := range page {
			ids = append(ids, page[i].ID)
		}
		out.More = next != 0
	case r.Epoch != f.epoch:
		return out, nil // this gateway has restarted, so those sessions are gone
	}
	reason := proxy.CloseAsked
	if r.Duplicate {
		reason = proxy.CloseDuplicate
	}
	for _, id := range ids {
		if f.entrance.CloseSession(id, r.Mode, reason) {
			out.IDs = append(out.IDs, id)
		}
	}
	return out, nil
}
