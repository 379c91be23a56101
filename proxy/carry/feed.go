package carry

import (
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const (
	// headBytes of a packet are enough for the longest topic and the packet identifier behind it.
	headBytes = 66 << 10
	// maxQueuedBytes is how much waits in the gateway for one broker before it stops reading from that broker.
	maxQueuedBytes = 256 << 10
	// pieceOverhead is what a queued piece costs besides its bytes, about.
	pieceOverhead = 32
)

// piece is a packet, or a part of a packet that is longer than headBytes. It owns its bytes.
type piece struct {
	data []byte
	kind mqtt.PacketType // 0 for all parts but the first
	more bool            // another part follows
	id   uint16          // of a PUBLISH or one of its acknowledgements
	qos  byte
}

// splitter cuts a stream into pieces, so that a message of any size passes in bounded memory.
type splitter struct {
	pending []byte
	rest    int // bytes of a long packet that are still to come
}

func (s *splitter) atBoundary() bool { return len(s.pending) == 0 && s.rest == 0 }

// split calls take for each piece that chunk completes. It fails if the stream is not MQTT.
func (s *splitter) split(chunk []byte, take func(piece)) error {
	s.pending = append(s.pending, chunk...)
	for len(s.pending) > 0 {
		var p piece
		if s.rest == 0 {
			total, known, err := mqtt.PacketLength(s.pending, 0)
			if err != nil {
				s.pending = nil
				return err
			}
			if !known || len(s.pending) < min(total, headBytes) {
				return nil
			}
			p.kind, s.rest = mqtt.TypeOf(s.pending[0]), total
		}
		n := min(s.rest, len(s.pending))
		p.data, s.pending, s.rest = slices.Clone(s.pending[:n]), s.pending[n:], s.rest-n
		switch p.more = s.rest > 0; p.kind {
		case mqtt.PUBLISH:
			head, _ := mqtt.ParsePublishHead(p.data)
			p.id, p.qos = head.ID, head.QoS
		case mqtt.PUBACK, mqtt.PUBREC, mqtt.PUBREL, mqtt.PUBCOMP:
			p.id, _ = mqtt.ParseAck(p.data)
		}
		take(p)
	}
	s.pending = nil
	return nil
}

// feed is the messages of one broker on their way to the device.
type feed struct {
	send     func([]byte) // to the broker
	queue    []piece
	bytes    int       // of queue
	numbered int       // pieces of queue that have a packet identifier
	open     int       // packet identifiers that the device has yet to complete
	progress time.Time // of the last delivery or acknowledgement
	blocking bool      // later feeds wait for this one
	ended    bool      // nothing more comes
	early    int       // see countEarly
	sorted   bool      // by sortRepeats
	// holds, if set, picks the packets of later feeds that wait although this one is not blocking.
	holds func(piece) bool
}

func (f *feed) push(p piece) {
	f.queue, f.bytes = append(f.queue, p), f.bytes+len(p.data)+pieceOverhead
	f.numbered += min(1, int(p.id))
}

func (f *feed) pop() piece {
	p := f.queue[0]
	f.queue[0] = piece{}
	f.queue, f.bytes = f.queue[1:], f.bytes-len(p.data)-pieceOverhead
	f.numbered -= min(1, int(p.id))
	return p
}

func (f *feed) discard() { f.queue, f.bytes, f.numbered = nil, 0, 0 }

// moveToFront lets a whole packet overtake those before it.
func (f *feed) moveToFront(i int) {
	p := f.queue[i]
	copy(f.queue[1:i+1], f.queue[:i])
	f.queue[0] = p
}

func (f *feed) isFull() bool { return f.bytes >= maxQueuedBytes }

// isIdle reports whether the device has received and acknowledged all that the broker has sent.
func (f *feed) isIdle() bool { return len(f.queue) == 0 && f.open == 0 }

// isRetained and isResent read the flags of a PUBLISH.
func isRetained(p piece) bool { return p.data[0]&0x01 != 0 }
func isResent(p piece) bool   { return p.data[0]&0x08 != 0 }
