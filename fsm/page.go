package fsm

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// pageEntries is how many records a page takes before it is divided, unless it cannot be.
const pageEntries = 128

// page holds the records of one stretch of the hash space, in no order. All of it is one slab without pointers, so that the garbage collector
// has nothing to follow, and a lookup little to fetch: the head; a tag byte for each record, the low byte of its key's hash; the offsets of the
// records; the records. A lookup is a search among the tags and, with 128 records, one comparison of keys that fails in every other case.
//
// Records are appended; one that grew or went leaves a hole. A slab that is full, or holes that exceed a quarter, make a new slab. The page knows
// nothing of locks and sharing: place and drop change it in place, with makes another one.
type page []byte

// The head of a page: numbers of four bytes, of eight for the generation, of one for depth and width.
const (
	pageGen   = 0  // of the table when the page was made (deviceTable)
	pageN     = 8  // records
	pageRoom  = 12 // records that tags and offsets have room for
	pageUsed  = 16 // bytes of records, holes included
	pageHoles = 20 // bytes of those that belong to no record
	pageDepth = 24 // bits of the hash that the page's records share, behind those of the shard
	pageWidth = 25 // of the offsets
	pageHead  = 26
)

// The offsets' two widths.
const (
	narrowOffset = 2
	wideOffset   = 4
)

func (p page) number(at int) int { return int(binary.LittleEndian.Uint32(p[at:])) }

func (p page) set(at, v int) { binary.LittleEndian.PutUint32(p[at:], uint32(v)) }

func (p page) add(at, v int) { p.set(at, p.number(at)+v) }

func (p page) gen() uint64 { return binary.LittleEndian.Uint64(p[pageGen:]) }

func (p page) depth() uint8 { return p[pageDepth] }

func (p page) width() int { return int(p[pageWidth]) }

func (p page) n() int { return p.number(pageN) }

func (p page) used() int { return p.number(pageUsed) }

// tags are those of the records.
func (p page) tags() []byte { return p[pageHead : pageHead+p.n()] }

// offsets are all of them, those that are not taken yet too.
func (p page) offsets() []byte { return p[pageHead+p.number(pageRoom):] }

// data are the records and what is free behind them.
func (p page) data() []byte { return p[pageHead+p.number(pageRoom)*(1+p.width()):] }

// record returns the bytes from record i on.
func (p page) record(i int) []byte {
	offset := 0
	if p.width() == narrowOffset {
		offset = int(binary.LittleEndian.Uint16(p.offsets()[narrowOffset*i:]))
	} else {
		offset = int(binary.LittleEndian.Uint32(p.offsets()[wideOffset*i:]))
	}
	return p.data()[offset:p.used()]
}

// find returns the position of a key, -1 if it is not there.
func (p page) find(tag byte, key []byte) int {
	tags := p.tags()
	for from := 0; ; from++ {
		i := bytes.IndexByte(tags[from:], tag)
		if i < 0 {
			return -1
		}
		from += i
		if bytes.Equal(recordKey(p.record(from)), key) {
			return from
		}
	}
}

// fits reports whether place can do with what there is.
func (p page) fits(at int, size int) bool {
	slots := at >= 0 || p.n() < p.number(pageRoom)
	return slots && len(p.data())-p.used() >= size
}

// place writes a record in the place of record at, or as a new one for -1. It must fit.
func (p page) place(at int, tag byte, record []byte) {
	if at >= 0 {
		old := recordSize(p.record(at))
		if old == len(record) {
			copy(p.record(at), record)
			return
		}
		p.add(pageHoles, old)
	} else {
		at = p.n()
		p.add(pageN, 1)
		p.tags()[at] = tag
	}
	used := p.used()
	if p.width() == narrowOffset {
		binary.LittleEndian.PutUint16(p.offsets()[narrowOffset*at:], uint16(used))
	} else {
		binary.LittleEndian.PutUint32(p.offsets()[wideOffset*at:], uint32(used))
	}
	copy(p.data()[used:], record)
	p.set(pageUsed, used+len(record))
}

// drop takes record at away; the last one gets its position.
func (p page) drop(at int) {
	p.add(pageHoles, recordSize(p.record(at)))
	last, width := p.n()-1, p.width()
	p.tags()[at] = p.tags()[last]
	copy(p.offsets()[at*width:(at+1)*width], p.offsets()[last*width:])
	p.set(pageN, last)
}

// sparse reports whether a new slab would be worth its while.
func (p page) sparse() bool { return p.number(pageHoles) > p.used()/4 }

// with returns a page of the records of p, in the same order, and room for one of size more, in a slab of its own without holes.
func (p page) with(gen uint64, size int) page {
	return p.copyInto(newPage(gen, p.depth(), p.n(), p.used()-p.number(pageHoles), size))
}

// withLittleRoom is with for a page whose records grow by a few bytes each. A spare quarter would cost more than they do.
func (p page) withLittleRoom(gen uint64, size int) page {
	live := p.used() - p.number(pageHoles)
	return p.copyInto(allocatePage(gen, p.depth(), p.n()+1, live+size+live/16))
}

// copyInto fills the empty page q with the records of p, and returns it.
func (p page) copyInto(q page) page {
	n, used, holes := p.n(), p.used(), p.number(pageHoles)
	if holes == 0 && p.width() == q.width() {
		copy(q[pageHead:], p.tags())
		copy(q.offsets(), p.offsets()[:n*p.width()])
		copy(q.data(), p.data()[:used])
		q.set(pageN, n)
		q.set(pageUsed, used)
		return q
	}
	for i := range n {
		b := p.record(i)
		q.place(-1, p.tags()[i], b[:recordSize(b)])
	}
	return q
}

// newPage returns an empty page for n records of together live bytes, one of size more, and a quarter for those that come: between two divisions
// a page gets two larger slabs. The slab is as large as the allocator makes it anyway, and its room for tags and offsets is in proportion to
// the records.
func newPage(gen uint64, depth uint8, n, live, size int) page {
	return allocatePage(gen, depth, n+1+n/4, live+size+live/4)
}

func allocatePage(gen uint64, depth uint8, n, live int) page {
	width := narrowOffset
	// A narrow page has at most 32 KiB of records, half as much in front of them, and a rounding of 8 KiB: less than two bytes can tell of.
	if live > 1<<15 {
		width = wideOffset
	}
	each := 1 + width
	p := page(slices.Grow([]byte(nil), pageHead+live+n*each))
	p = p[:cap(p)]
	room := max(n, (len(p)-pageHead)/(each+max(1, live/n)))
	if pageHead+room*each+live > len(p) {
		room = n
	}
	binary.LittleEndian.PutUint64(p[pageGen:], gen)
	p.set(pageRoom, room)
	p[pageDepth], p[pageWidth] = depth, byte(width)
	return p
}

// A record: the row's flags, the key's length times two, plus one with a pin, the key, and the numbers of the row as varints, those that are
// always 0 left out. A device with cluster, binding and a key of 24 bytes takes 31 to 35 bytes without its tenant.

// The two lowest bits of a record's cluster number say how its tenants follow at the end.
const (
	shortTenant   = 0b01 // one that no rule matched, without the rule
	longTenants   = 0b10 // as in a snapshot
	sessionsFirst = 0b11 // sessions precede the tenants, and say which form those have (packSessions)
	formMask      = 0b11
	tenantShift   = 2
)

// maxRecord bounds a record of a valid key without other homes.
const maxRecord = 1 + 2 + MaxKeyBytes + 3*binary.MaxVarintLen32 + binary.MaxVarintLen64 + rowMore + 3*binary.MaxVarintLen32

func appendRecord(dst []byte, key DeviceKey, r row) []byte {
	head := uint64(len(key)) << 1
	if r.pin != 0 {
		head |= 1
	}
	dst = binary.AppendUvarint(append(dst, r.flags), head)
	dst = append(dst, key...)
	var form uint64
	if r.others != "" || r.tenant.RuleHash() != 0 {
		form = longTenants
	} else if r.tenant.Known() {
		form = shortTenant
	}
	cluster := uint64(r.cluster)<<tenantShift | form
	if r.sessions != "" {
		cluster |= sessionsFirst
	}
	dst = binary.AppendUvarint(dst, cluster)
	dst = binary.AppendUvarint(dst, uint64(r.binding))
	if r.pin != 0 {
		dst = binary.AppendUvarint(dst, uint64(r.pin))
	}
	dst = binary.AppendUvarint(dst, r.version)
	if r.flags&flagBlocked != 0 {
		dst = binary.AppendUvarint(dst, uint64(r.blockedUntil))
	}
	if r.enforce() != CloseNextConnect {
		dst = append(dst, byte(r.pace))
	}
	if r.flags&flagSeen != 0 {
		dst = binary.LittleEndian.AppendUint16(dst, uint16(r.seen))
	}
	if r.flags&flagMoved != 0 {
		dst = append(dst, byte(r.moved.Stage)|r.trail.stageBits())
		dst = binary.AppendUvarint(dst, uint64(r.moved.By))
		dst = binary.AppendUvarint(dst, uint64(r.moved.Cluster))
		dst = binary.AppendUvarint(dst, uint64(r.moved.Node))
		dst = r.trail.append(dst)
	}
	if r.sessions != "" {
		dst = r.packSessions(dst, form)
	}
	switch form {
	case shortTenant:
		dst = append(dst, r.tenant[:tenantRule]...)
	case longTenants:
		dst = r.appendTenants(dst)
	}
	return dst
}

// recordHead returns the length of the key of a record, where the key begins, and whether there is a pin.
func recordHead(b []byte) (length, from int, pinned bool) {
	if head := b[1]; head < 0x80 {
		return int(head >> 1), 2, head&1 != 0
	}
	head, n := binary.Uvarint(b[1:])
	return int(head >> 1), 1 + n, head&1 != 0
}

func recordKey(b []byte) []byte {
	length, from, _ := recordHead(b)
	return b[from : from+length]
}

// recordRow reads the row of a record, and how many bytes the record has.
func recordRow(b []byte) (r row, size int) { return decodeRecord(b, true) }

// decodeRecord is recordRow. Routing leaves the sessions and the trail out, which saves allocations.
func decodeRecord(b []byte, sessions bool) (r row, size int) {
	length, at, pinned := recordHead(b)
	at += length
	next := func() uint64 {
		v, n := binary.Uvarint(b[at:])
		at += n
		return v
	}
	r.flags = b[0]
	form := b[at]
	r.cluster, r.binding = ClusterID(next()>>tenantShift), NodeID(next())
	if pinned {
		r.pin = NodeID(next())
	}
	r.version = next()
	if r.flags&flagBlocked != 0 {
		r.blockedUntil = UnixTime(next())
	}
	if r.enforce() != CloseNextConnect {
		r.pace = Pace(b[at])
		at++
	}
	if r.flags&flagSeen != 0 {
		r.seen = Day(binary.LittleEndian.Uint16(b[at:]))
		at += 2
	}
	if r.flags&flagMoved != 0 {
		stage := b[at]
		r.moved.Stage = MoveStage(stage &^ withTrail)
		at++
		r.moved.By, r.moved.Cluster, r.moved.Node = MoveID(next()), ClusterID(next()), NodeID(next())
		if stage&withTrail != 0 {
			from := at + 1
			if at = from + int(b[at]); sessions {
				r.trail = trail(b[from:at])
			}
		}
	}
	if form&formMask == sessionsFirst {
		if sessions {
			r.unpackSessions(b[at:])
		}
		size, form = measureSessions(b[at:])
		at += size
	}
	if form&shortTenant != 0 {
		at += copy(r.tenant[:tenantRule], b[at:])
	} else if form&longTenants != 0 {
		at += r.readTenants(b[at:])
	}
	return r, at
}

// recordSize returns how many bytes a record has, without reading its row.
func recordSize(b []byte) int {
	length, at, pinned := recordHead(b)
	at += length
	form, numbers := b[at], 3
	if pinned {
		numbers++
	}
	if b[0]&flagBlocked != 0 {
		numbers++
	}
	at = skipNumbers(b, at, numbers)
	if b[0]&flagEnforce != 0 {
		at++
	}
	if b[0]&flagSeen != 0 {
		at += 2
	}
	if b[0]&flagMoved != 0 {
		stage := b[at]
		if at = skipNumbers(b, at+1, 3); stage&withTrail != 0 {
			at += 1 + int(b[at])
		}
	}
	if form&formMask == sessionsFirst {
		size, tenants := measureSessions(b[at:])
		at, form = at+size, tenants
	}
	if form&shortTenant != 0 {
		at += tenantRule
	} else if form&longTenants != 0 {
		at += tenantsSize(b[at:])
	}
	return at
}

// skipNumbers returns where b goes on behind n varints.
func skipNumbers(b []byte, at, n int) int {
	for n > 0 {
		if b[at] < 0x80 { // the last byte of a varint
			n--
		}
		at++
	}
	return at
}
