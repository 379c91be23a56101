package directory

import (
	"context"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// answerWait limits every call.
const answerWait = time.Second

// codec reads texts that may come from devices, and so need not be UTF-8.
var codec = rpc.NewCBORWith(cbor.EncOptions{}, cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid, MaxArrayElements: 1 << 30})

var (
	pingCall     = rpc.Method[rpc.None, uint64]{Name: "directory-ping", Codec: codec, Timeout: answerWait}
	holdersCall  = rpc.Method[fsm.DeviceKey, []fsm.GatewayID]{Name: "directory-holders", Codec: codec, Timeout: answerWait}
	lossCall     = rpc.Method[fsm.GatewayID, lossReply]{Name: "directory-loss", Codec: codec, Timeout: answerWait}
	adoptCall    = rpc.Method[[]Departure, bool]{Name: "directory-adopt", Codec: codec, Timeout: answerWait}
	farewellCall = rpc.Method[farewell, rpc.None]{Name: "directory-farewell", Codec: codec, Timeout: answerWait}
)

// Call answers a question of another gateway.
type Call = func(ctx context.Context, request []byte) ([]byte, error)

// Calls returns what other gateways may ask this one.
func (d *Directory) Calls() map[string]Call {
	return map[string]Call{
		pingCall.Name:     newHandler(pingCall, func(rpc.None) uint64 { return d.publisher.epoch }),
		holdersCall.Name:  newHandler(holdersCall, d.partition.listHolders),
		lossCall.Name:     newHandler(lossCall, d.partition.describeLoss),
		adoptCall.Name:    newHandler(adoptCall, d.answerAdopt),
		farewellCall.Name: newHandler(farewellCall, d.answerFarewell),
	}
}

// newHandler adapts an answer that cannot fail.
func newHandler[Request, Reply any](m rpc.Method[Request, Reply], answer func(Request) Reply) Call {
	return func(ctx context.Context, body []byte) ([]byte, error) {
		return m.Handle(ctx, body, func(_ context.Context, r Request) (Reply, error) { return answer(r), nil })
	}
}
