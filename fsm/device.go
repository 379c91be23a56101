package fsm

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// row is a device record without its key.
type row struct {
	cluster  ClusterID
	pin      NodeID
	binding  NodeID
	flags    uint8
	pace     Pace // with an enforce only
	seen     Day  // with flagSeen only
	version  uint64
	moved    MoveMark // with flagMoved only
	trail    trail    // with flagMoved only
	tenant   Tenant
	others   OtherHomes
	sessions sessionList

	blockedUntil UnixTime // with flagBlocked only
}

// The flags of a row; the two lowest bits are the Origin, those of flagEnforce the CloseMode. flagSeen says that seen is not zero, flagMoved that there is a
// MoveMark or a trail.
const (
	flagOrigin    = 0b00_0011
	flagBlocked   = 0b00_0100
	flagPinStrict = 0b00_1000
	flagEnforce   = 0b11_0000
	flagSeen      = 0b100_0000
	flagMoved     = 0b1000_0000

	enforceShift = 4
)

func (r row) origin() Origin { return Origin(r.flags & flagOrigin) }

func (r *row) setOrigin(o Origin) { r.flags = r.flags&^flagOrigin | uint8(o) }

func (r *row) setFlag(flag uint8, on bool) {
	r.flags &^= flag
	if on {
		r.flags |= flag
	}
}

func (r row) enforce() CloseMode { return CloseMode(r.flags & flagEnforce >> enforceShift) }

// setClose puts the order of a change in place of the one before.
func (r *row) setClose(o CloseOrder) {
	r.flags = r.flags&^flagEnforce | uint8(o.Mode)<<enforceShift
	r.pace = 0
	if o.Mode != CloseNextConnect {
		r.pace = PaceOf(o.PerSecond)
	}
}

func (r *row) setSeen(d Day) {
	r.seen = d
	r.setFlag(flagSeen, d != 0)
}

func (r row) device(key DeviceKey) Device {
	return Device{
		Key: key, Cluster: r.cluster, Origin: r.origin(), Pin: r.pin, PinStrict: r.flags&flagPinStrict != 0,
		Binding: r.binding, Blocked: r.flags&flagBlocked != 0, BlockedUntil: r.blockedUntil, Version: r.version,
		Enforce: r.enforce(), Pace: r.pace, Seen: r.seen, Moved: r.moved, Tenant: r.tenant, Others: r.others,
	}
}

// rowBytes is the fixed part of a device record in snapshots and checksums. A byte of pace follows it in a row with an enforce, two of seen in one with
// flagSeen, a MoveMark and its trail in one with flagMoved, and its tenants and sessions if it has any, so a row without is what it was before there were such, checksum included.
const (
	rowBytes = 4 + 4 + 4 + 1 + 8
	rowMore  = 1 + 2 + 4 + markBytes + tenantsHead // without other homes, which are rare
)

func (r row) append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(r.cluster))
	dst = binary.BigEndian.AppendUint32(dst, uint32(r.pin))
	dst = binary.BigEndian.AppendUint32(dst, uint32(r.binding))
	dst = append(dst, r.flags)
	dst = binary.BigEndian.AppendUint64(dst, r.version)
	if r.enforce() != CloseNextConnect {
		dst = append(dst, byte(r.pace))
	}
	if r.flags&flagSeen != 0 {
		dst = binary.BigEndian.AppendUint16(dst, uint16(r.seen))
	}
	if r.blockedUntil != 0 {
		dst = binary.BigEndian.AppendUint32(dst, uint32(r.blockedUntil))
	}
	if r.flags&flagMoved != 0 {
		dst = r.moved.append(dst)
		dst[len(dst)-1] |= r.trail.stageBits()
		dst = r.trail.append(dst)
	}
	if r.hasTenants() {
		dst = r.appendTenants(dst)
	}
	if r.sessions != "" {
		dst = append(binary.AppendUvarint(dst, uint64(len(r.sessions))), r.sessions...)
	}
	return dst
}

// rowFrom reads the fixed part.
func rowFrom(b *[rowBytes]byte) row {
	return row{
		cluster: ClusterID(binary.BigEndian.Uint32(b[0:])), pin: NodeID(binary.BigEndian.Uint32(b[4:])),
		binding: NodeID(binary.BigEndian.Uint32(b[8:])), flags: b[12], version: binary.BigEndian.Uint64(b[13:]),
	}
}

// sum is the row's share of the checksum of the tables.
func (r row) sum(key DeviceKey) uint64 {
	var buf [rowBytes + rowMore + MaxKeyBytes]byte
	return xxhash.Sum64(append(r.append(buf[:0]), key...))
}
