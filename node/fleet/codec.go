package fleet

import (
	"context"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
)

var (
	encoding, decoding = codecs(maxPage)
	_, countDecoding   = codecs(fsm.MaxClusters * fsm.MaxClusterNodes) // a count has one small element for each node
)

// codecs returns the CBOR (RFC 8949) of requests and replies. Decoding has limits, and ignores unknown keys so that a later release can add some.
func codecs(maxElements int) (cbor.EncMode, cbor.DecMode) {
	o := cbor.CoreDetEncOptions()
	o.BinaryMarshaler = cbor.BinaryMarshalerByteString
	enc, err := o.EncMode()
	if err != nil {
		panic(err) // the options are constant, so this cannot happen
	}
	dec, err := cbor.DecOptions{
		DupMapKey: cbor.DupMapKeyEnforcedAPF, MaxArrayElements: maxElements, MaxMapPairs: fsm.MaxRules + 1, MaxNestedLevels: 8,
		IndefLength: cbor.IndefLengthForbidden, TagsMd: cbor.TagsForbidden, BinaryUnmarshaler: cbor.BinaryUnmarshalerByteString,
	}.DecMode()
	if err != nil {
		panic(err) // the options are constant, so this cannot happen
	}
	return enc, dec
}

func encode(request any) ([]byte, error) {
	b, err := encoding.Marshal(request)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	return b, nil
}

func decode(b []byte, reply any) error {
	mode := decoding
	if _, isCount := reply.(*countReply); isCount {
		mode = countDecoding
	}
	if err := mode.Unmarshal(b, reply); err != nil {
		return fsm.NewError(fsm.CodeUnknown, "", "the gateway's answer cannot be decoded")
	}
	return nil
}

// answerWith makes a call of a function: it decodes the request and encodes the reply.
func answerWith[Request, Reply any](f func(context.Context, Request) (Reply, error)) peer.Call {
	return func(ctx context.Context, b []byte) ([]byte, error) {
		var request Request
		if err := decoding.Unmarshal(b, &request); err != nil {
			return nil, fsm.NewError(fsm.CodeInvalid, "", "the request cannot be decoded")
		}
		reply, err := f(ctx, request)
		if err != nil {
			return nil, err
		}
		return encode(reply)
	}
}
