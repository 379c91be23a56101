package wire

import (
	"encoding/binary"
	"math/bits"
	"slices"
)

// MaxFieldBytes is the length of the longest string or binary data (§1.5.4).
const MaxFieldBytes = 65_535

// PropSubscriptionID is the identifier of the property Subscription Identifier (§3.8.2.1.2).
const PropSubscriptionID = 0x0B

// AppendVarint appends a variable byte integer (§1.5.5).
func AppendVarint(dst []byte, value int) []byte { return binary.AppendUvarint(dst, uint64(value)) }

// VarintSize returns how many bytes AppendVarint appends.
func VarintSize(value int) int { return (bits.Len(uint(value)|1) + 6) / 7 }

// AppendField appends a string or binary data. It cuts the field at MaxFieldBytes.
func AppendField[T string | []byte](dst []byte, field T) []byte {
	field = field[:min(len(field), MaxFieldBytes)]
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(field))), field...)
}

// AppendList appends a property list with its length. Only MQTT 5 has such lists.
func AppendList(dst []byte, v5 bool, list []byte) []byte {
	if !v5 {
		return dst
	}
	return append(AppendVarint(dst, len(list)), list...)
}

// AppendSubscriptionID appends the property Subscription Identifier to a list.
func AppendSubscriptionID(list []byte, id uint32) []byte {
	return AppendVarint(append(list, PropSubscriptionID), int(id))
}

// AppendRequestHead appends the packet identifier and the properties of a SUBSCRIBE or an UNSUBSCRIBE (§3.8.2,
// §3.10.2). A subscriptionID of 0 means none.
func AppendRequestHead(dst []byte, v5 bool, id uint16, subscriptionID uint32) []byte {
	list := make([]byte, 0, 1+binary.MaxVarintLen32)
	if subscriptionID != 0 {
		list = AppendSubscriptionID(list, subscriptionID)
	}
	return AppendList(binary.BigEndian.AppendUint16(dst, id), v5, list)
}

// MakeFirstByte returns the first byte of a packet: its type and the flags that this type must have (§2.1.3).
func MakeFirstByte[T ~byte](packetType T) byte {
	if packetType == 6 || packetType == 8 || packetType == 10 { // PUBREL, SUBSCRIBE, UNSUBSCRIBE
		return byte(packetType)<<4 | 2
	}
	return byte(packetType) << 4
}

// InsertHeader makes a packet of the body dst[start:], by inserting a fixed header in front of it.
func InsertHeader[T ~byte](dst []byte, start int, packetType T) []byte {
	header := append(make([]byte, 0, 5), MakeFirstByte(packetType))
	return slices.Insert(dst, start, AppendVarint(header, len(dst)-start)...)
}
