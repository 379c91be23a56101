package fsm

import (
	"encoding/binary"
	"unicode/utf8"
	"unsafe"
)

// Nearly everything in a log is Bind, and every gateway reads each of them at least once. So that command has a codec of its own, which makes the same bytes
// as encMode and reads what encMode makes; what it does not know is left to decMode, errors included.

// The heads of CBOR (RFC 8949 section 3) that a Bind consists of.
const (
	cborUint  = 0
	cborBytes = 2
	cborText  = 3
	cborArray = 4

	cborOneEntry   = 0xa1 // a map of one entry
	cborTwoEntries = 0xa2
	cborTriple     = 0x83 // an array of three
)

// The numbers of Bind.Bindings and Bind.Tenants.
const bindKey, tenantsKey = 1, 3

// bindingBytes is what a binding takes at least: four heads and no key.
const bindingBytes = 4

// appendHead appends a head of the major type in the shortest form.
func appendHead(dst []byte, major byte, v uint32) []byte {
	switch {
	case v < 24:
		return append(dst, major<<5|byte(v))
	case v < 1<<8:
		return append(dst, major<<5|24, byte(v))
	case v < 1<<16:
		return binary.BigEndian.AppendUint16(append(dst, major<<5|25), uint16(v))
	}
	return binary.BigEndian.AppendUint32(append(dst, major<<5|26), v)
}

// cutHead reads a head of the major type. ok is false for another one, and for a number above 32 bits.
func cutHead(b []byte, major byte) (v uint32, rest []byte, ok bool) {
	if len(b) == 0 || b[0]>>5 != major {
		return 0, nil, false
	}
	switch info := b[0] & 31; {
	case info < 24:
		return uint32(info), b[1:], true
	case info == 24 && len(b) > 1:
		return uint32(b[1]), b[2:], true
	case info == 25 && len(b) > 2:
		return uint32(binary.BigEndian.Uint16(b[1:])), b[3:], true
	case info == 26 && len(b) > 4:
		return binary.BigEndian.Uint32(b[1:]), b[5:], true
	}
	return 0, nil, false
}

// encodeBind is Encode for a Bind that is valid.
func encodeBind(c *Bind) ([]byte, error) {
	size := envelopeBytes + 2 + 5 + 1 + 5 + len(c.Tenants)
	for i := range c.Bindings {
		size += 1 + 3 + len(c.Bindings[i].Key) + 5 + 5
	}
	entry := make([]byte, envelopeBytes, size)
	entry[0] = envelopeVersion
	binary.BigEndian.PutUint16(entry[1:], uint16(KindBind))
	entry = appendHead(append(entry, cborOneEntry, bindKey), cborArray, uint32(len(c.Bindings)))
	for i := range c.Bindings {
		b := &c.Bindings[i]
		entry = append(appendHead(append(entry, cborTriple), cborText, uint32(len(b.Key))), b.Key...)
		entry = appendHead(entry, cborUint, uint32(b.Cluster))
		entry = appendHead(entry, cborUint, uint32(b.Node))
	}
	if len(c.Tenants) > 0 {
		entry[envelopeBytes] = cborTwoEntries
		entry = append(appendHead(append(entry, tenantsKey), cborBytes, uint32(len(c.Tenants))), c.Tenants...)
	}
	if len(entry) > MaxCommandBytes {
		return nil, NewError(CodeInvalid, "", "command of %d bytes exceeds %d", len(entry), MaxCommandBytes)
	}
	return entry, nil
}

// decodeBind reads the body of a Bind. The keys are in the body's memory. ok is false for what decMode has to judge.
func decodeBind(body []byte) (c *Bind, ok bool) {
	if len(body) < 2 || body[0] != cborOneEntry && body[0] != cborTwoEntries || body[1] != bindKey {
		return nil, false
	}
	n, rest, ok := cutHead(body[2:], cborArray)
	if !ok || n > maxArrayElements || int(n) > len(rest)/bindingBytes {
		return nil, false
	}
	c = &Bind{Bindings: make([]Binding, n)}
	for i := range c.Bindings {
		if len(rest) == 0 || rest[0] != cborTriple {
			return nil, false
		}
		var length, cluster, node uint32
		if length, rest, ok = cutHead(rest[1:], cborText); !ok || int64(length) > int64(len(rest)) || !utf8.Valid(rest[:length]) {
			return nil, false
		}
		key := unsafe.String(unsafe.SliceData(rest), length)
		if cluster, rest, ok = cutHead(rest[length:], cborUint); !ok {
			return nil, false
		}
		if node, rest, ok = cutHead(rest, cborUint); !ok {
			return nil, false
		}
		c.Bindings[i] = Binding{Key: DeviceKey(key), Cluster: ClusterID(cluster), Node: NodeID(node)}
	}
	if body[0] == cborOneEntry {
		return c, len(rest) == 0
	}
	if len(rest) == 0 || rest[0] != tenantsKey {
		return nil, false
	}
	n, c.Tenants, ok = cutHead(rest[1:], cborBytes)
	return c, ok && int64(n) == int64(len(c.Tenants))
}
