package rpc

import (
	"encoding/json"

	"github.com/fxamacker/cbor/v2"

	"github.com/turnout-mqtt/turnout/fsm"
)

// MaxItems is the length of the longest list that [CBOR] decodes.
const MaxItems = 1000

// Codec turns requests and replies into bytes and back.
type Codec struct {
	Marshal   func(any) ([]byte, error)
	Unmarshal func([]byte, any) error
}

var (
	// CBOR is the codec for new calls (RFC 8949). It ignores unknown keys, so that a later release can add fields.
	CBOR = NewCBOR(MaxItems)
	// JSON is for replies in the types of the admin API.
	JSON = &Codec{json.Marshal, json.Unmarshal}
	// Bytes sends a []byte as it is, and None as no bytes.
	Bytes = &Codec{marshalBytes, unmarshalBytes}
)

// NewCBOR returns a codec like [CBOR] with another limit for the length of lists.
func NewCBOR(maxItems int) *Codec {
	o := cbor.CoreDetEncOptions()
	o.BinaryMarshaler = cbor.BinaryMarshalerByteString
	return NewCBORWith(o, cbor.DecOptions{
		DupMapKey: cbor.DupMapKeyEnforcedAPF, MaxArrayElements: maxItems, MaxMapPairs: fsm.MaxRules + 1, MaxNestedLevels: 8,
		IndefLength: cbor.IndefLengthForbidden, TagsMd: cbor.TagsForbidden, BinaryUnmarshaler: cbor.BinaryUnmarshalerByteString,
	})
}

// NewCBORWith returns a codec with these options. It panics if they are invalid, so they must be constant.
func NewCBORWith(encoding cbor.EncOptions, decoding cbor.DecOptions) *Codec {
	enc, err := encoding.EncMode()
	if err != nil {
		panic(err)
	}
	dec, err := decoding.DecMode()
	if err != nil {
		panic(err)
	}
	return &Codec{enc.Marshal, dec.Unmarshal}
}

func marshalBytes(v any) ([]byte, error) {
	if _, none := v.(None); none {
		return nil, nil
	}
	return v.([]byte), nil
}

func unmarshalBytes(b []byte, v any) error {
	if _, none := v.(*None); !none {
		*v.(*[]byte) = b
	}
	return nil
}
