package directory

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// kind is the first byte of a message. A length and the body follow. Readers skip unknown kinds.
type kind byte

// Messages from a holder to an owner.
const (
	kindHello    kind = 1 // the holder's epoch
	kindSnapshot kind = 2 // all entries follow
	kindSynced   kind = 3 // that was all, for the view with this hash
	kindClock    kind = 4
	kindPut      kind = 5 // a record
	kindEnded    kind = 6 // the session has ended, and its holder waits for offline_after
	kindReported kind = 7 // the offline event waits for the receiver
	kindDrop     kind = 8
	kindQuery    kind = 9  // may the device of this ended session be reported offline?
	kindEcho     kind = 10 // answers kindMarker
	kindOrphans  kind = 11 // before kindSynced: the sessions that the snapshot lacks ended in a crash
)

// Messages from an owner to a holder.
const (
	kindWelcome    kind = 32
	kindMissed     kind = 33 // the owner has answered queries without the holder's sessions
	kindYield      kind = 34 // the record of a newer session
	kindAnnounce   kind = 35 // the record of a session that the receiver may have as offline, or at another gateway
	kindGone       kind = 36 // answers a query: the device has no other session
	kindSuperseded kind = 37 // answers a query: it has a newer one
	kindOlder      kind = 38 // answers a query: it still has an older one
	kindUnknown    kind = 39 // answers a query: the owner has no such entry
	kindReset      kind = 40 // a crash may have destroyed the offline events of devices that were at the holder
	kindMarker     kind = 41 // the number of a round, see barrier
)

// maxMessage bounds the body of a message, in bytes.
const maxMessage = 4*fsm.MaxKeyBytes + 1024

var errMalformed = errors.New("malformed message")

// message is decoded. Its kind says which fields are set.
type message struct {
	kind   kind
	number uint64
	record
}

func (k kind) hasNumber() bool {
	return k == kindHello || k == kindSynced || k == kindClock || k == kindMarker || k == kindEcho
}
func (k kind) hasRecord() bool { return k == kindPut || k == kindYield || k == kindAnnounce }
func (k kind) hasSession() bool {
	return k.hasRecord() || k >= kindEnded && k <= kindQuery || k >= kindGone && k <= kindUnknown
}

// Sizes of the parts of a body.
const (
	sessionBytes = 16
	recordBytes  = sessionBytes + 8 + 4 + 4 + 1 + len(fsm.Tenant{})
)

func (m *message) appendTo(b []byte) []byte {
	var room [128]byte
	body, order := room[:0], binary.BigEndian
	if m.kind.hasNumber() {
		body = order.AppendUint64(body, m.number)
	}
	if m.kind.hasSession() {
		body = order.AppendUint64(order.AppendUint64(body, m.device.Client), uint64(m.begun))
	}
	if m.kind.hasRecord() {
		body = order.AppendUint64(body, m.device.Key)
		body = order.AppendUint32(order.AppendUint32(body, uint32(m.place.Cluster)), uint32(m.place.Node))
		body = append(append(append(body, byte(m.flags)), m.tenant[:]...), m.names...)
	}
	return append(binary.AppendUvarint(append(b, byte(m.kind)), uint64(len(body))), body...)
}

func newReader(r io.Reader) *bufio.Reader { return bufio.NewReaderSize(r, max(maxMessage, 16<<10)) }

// hasWholeMessage reports whether readMessage would return without waiting.
func hasWholeMessage(r *bufio.Reader) bool {
	b, _ := r.Peek(r.Buffered())
	size, n := binary.Uvarint(b[min(1, len(b)):])
	return n > 0 && size <= uint64(len(b)-1-n)
}

func readMessage(r *bufio.Reader) (m message, err error) {
	first, err := r.ReadByte()
	if err != nil {
		return m, err
	}
	size, err := binary.ReadUvarint(r)
	if err != nil {
		return m, err
	}
	m.kind = kind(first)
	if size > maxMessage || m.kind.hasNumber() && size < 8 || m.kind.hasSession() && size < sessionBytes ||
		m.kind.hasRecord() && int(size) < recordBytes {
		return m, errMalformed
	}
	b, err := r.Peek(int(size))
	if err != nil {
		return m, err
	}
	order := binary.BigEndian
	if m.kind.hasNumber() {
		m.number = order.Uint64(b)
	}
	if m.kind.hasSession() {
		m.device.Client, m.begun = order.Uint64(b), session.Moment(order.Uint64(b[8:]))
	}
	if m.kind.hasRecord() {
		m.device.Key = order.Uint64(b[16:])
		m.place = session.Place{Cluster: fsm.ClusterID(order.Uint32(b[24:])), Node: fsm.NodeID(order.Uint32(b[28:]))}
		m.flags, m.tenant, m.names = flags(b[32]), fsm.Tenant(b[33:]), string(b[recordBytes:])
	}
	_, err = r.Discard(len(b))
	return m, err
}

const (
	lazyWait     = 3 * time.Second  // how long a message that is not urgent waits to share a packet
	writeTimeout = 10 * time.Second // for one chunk; it also bounds what piles up for a frozen gateway
	writeChunk   = 256 << 10
)

// outbox queues the messages for one connection, so that no sender waits for the network.
type outbox struct {
	wake  chan struct{}
	close context.CancelFunc // ends the connection without waiting

	mu     sync.Mutex // guards what follows; no other lock is taken under it
	full   [][]byte   // chunks before queued; one buffer for a large snapshot would be copied again and again
	queued []byte
}

// startOutbox writes to conn until ctx ends, a write fails or close is called. Then it closes conn.
func startOutbox(ctx context.Context, conn net.Conn, running *sync.WaitGroup) *outbox {
	ctx, cancel := context.WithCancel(ctx)
	o := &outbox{wake: make(chan struct{}, 1), close: cancel}
	running.Go(func() { <-ctx.Done(); conn.Close() })
	running.Go(func() { o.writeQueued(ctx, conn) })
	return o
}

// add queues a message that leaves with the next flush, or within lazyWait.
func (o *outbox) add(m message) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.queued = m.appendTo(o.queued); len(o.queued) >= writeChunk {
		o.full, o.queued = append(o.full, o.queued), make([]byte, 0, writeChunk+writeChunk/32)
	}
}

func (o *outbox) flush() { signal(o.wake) }

func (o *outbox) send(m message) {
	o.add(m)
	o.flush()
}

func (o *outbox) writeQueued(ctx context.Context, conn net.Conn) {
	defer o.close()
	lazy := time.NewTimer(lazyWait)
	defer lazy.Stop()
	var written []byte                                               // the buffer of the last round
	for ; ; lazy.Reset(sleep.UntilRound(lazyWait - time.Second/2)) { // rounding adds at most half a second
		select {
		case <-ctx.Done():
			return
		case <-o.wake:
		case <-lazy.C:
		}
		o.mu.Lock()
		chunks, last := o.full, o.queued
		o.full, o.queued, written = nil, written[:0], nil
		o.mu.Unlock()
		if len(last) > 0 {
			chunks, written = append(chunks, last), last
		}
		for _, b := range chunks {
			conn.SetWriteDeadline(time.Now().Add(writeTimeout))
			if _, err := conn.Write(b); err != nil {
				return
			}
		}
	}
}

// signal wakes the reader of a channel with capacity 1.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
