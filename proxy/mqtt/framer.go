package mqtt

// Counts is what framers have seen. It belongs to one goroutine, which may use
// it for all the streams it serves.
type Counts struct {
	Packets [16]uint64 // complete packets, by PacketType
	Bytes   [16]uint64 // all bytes, by the type of their packet; type 0: of a stream that is not MQTT
}

// Add adds the counts of m.
func (n *Counts) Add(m *Counts) {
	for typ := range n.Packets {
		n.Packets[typ] += m.Packets[typ]
		n.Bytes[typ] += m.Bytes[typ]
	}
}

// Framer follows the packets of one direction of a stream. It keeps 8 bytes and
// looks only at fixed headers: bodies are skipped by their length. The zero
// value stands at the start of a stream. A stream that turns out not to be MQTT
// (a five-byte length, packet type 0) is no error, since the relay carries it on
// all the same; the framer then never reports a boundary again.
type Framer struct {
	rest uint32 // body bytes to come; while in the length, its value so far
	mode uint8  // see below
	typ  uint8  // of the packet under way; at a boundary, of the last one
}

// Modes of a Framer; 1 to 4 is the length byte that comes next.
const (
	modeBoundary = 0
	modeBody     = 5
	modeBroken   = 6
)

// AtBoundary tells whether all packets so far are complete, so that a packet may
// be inserted here. It is true before the first byte.
func (f *Framer) AtBoundary() bool { return f.mode == modeBoundary }

// Last is the type of the packet that ends here; 0 within a packet, before the
// first one, and where the stream is not MQTT.
func (f *Framer) Last() PacketType {
	if f.mode != modeBoundary {
		return 0
	}
	return PacketType(f.typ)
}

// Pending returns the type of the packet under way, and how many bytes of its body are still to come. rest is 0 until
// the length is complete.
func (f *Framer) Pending() (typ PacketType, rest int) {
	if f.mode == modeBody {
		rest = int(f.rest)
	}
	return PacketType(f.typ), rest
}

// Broken tells whether the stream has shown not to be MQTT.
func (f *Framer) Broken() bool { return f.mode == modeBroken }

// Feed takes the next bytes of the stream, adds to n, which must not be nil, and
// returns [Framer.AtBoundary]. A packet counts when its last byte has come.
func (f *Framer) Feed(chunk []byte, n *Counts) bool {
	for len(chunk) > 0 {
		switch f.mode {
		case modeBoundary:
			chunk = chunk[f.skipSmall(chunk, n):]
			if len(chunk) == 0 {
				return true
			}
			f.typ, f.rest, f.mode = chunk[0]>>4, 0, 1
			n.Bytes[f.typ&0x0F]++
			chunk = chunk[1:]
			if f.typ == 0 {
				f.mode = modeBroken
			}
		case modeBody:
			if uint64(len(chunk)) < uint64(f.rest) {
				f.rest -= uint32(len(chunk))
				n.Bytes[f.typ&0x0F] += uint64(len(chunk))
				return false
			}
			n.Bytes[f.typ&0x0F] += uint64(f.rest)
			chunk = chunk[f.rest:]
			f.complete(n)
		case modeBroken:
			n.Bytes[0] += uint64(len(chunk))
			return false
		default:
			f.lengthByte(chunk[0], n)
			chunk = chunk[1:]
		}
	}
	return f.mode == modeBoundary
}

// skipSmall passes over whole packets with a one-byte length, the bulk of most
// streams, and returns where the first other one begins.
func (f *Framer) skipSmall(chunk []byte, n *Counts) int {
	i, last := 0, f.typ
	for i+1 < len(chunk) {
		typ, length := chunk[i]>>4, chunk[i+1]
		end := i + 2 + int(length)
		if length >= 0x80 || typ == 0 || end > len(chunk) {
			break
		}
		n.Packets[typ]++
		n.Bytes[typ] += uint64(end - i)
		i, last = end, typ
	}
	f.typ = last
	return i
}

func (f *Framer) lengthByte(b byte, n *Counts) {
	n.Bytes[f.typ&0x0F]++
	f.rest |= uint32(b&0x7F) << (7 * (f.mode - 1))
	switch {
	case b >= 0x80 && f.mode == 4:
		f.mode = modeBroken
	case b >= 0x80:
		f.mode++
	case f.rest == 0:
		f.complete(n)
	default:
		f.mode = modeBody
	}
}

// Next takes the rest of the packet under way, or a whole packet at a boundary, as far as chunk has it, and returns its length. A stream that is not
// MQTT has no packets: Next takes all of chunk then.
func (f *Framer) Next(chunk []byte) int {
	var n Counts
	for i := 0; i < len(chunk) && f.mode != modeBroken; {
		step := 1 // a header goes byte by byte
		if f.mode == modeBody {
			step = min(int(f.rest), len(chunk)-i)
		}
		i += step
		if f.Feed(chunk[i-step:i], &n) {
			return i
		}
	}
	return len(chunk)
}

func (f *Framer) complete(n *Counts) {
	n.Packets[f.typ&0x0F]++
	f.mode, f.rest = modeBoundary, 0
}
