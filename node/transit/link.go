package transit

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/fxamacker/cbor/v2"
)

// ErrGone says that the other process has ended, or the hand-over has.
var ErrGone = errors.New("the other process of the upgrade is gone")

// Link carries concurrent calls in both directions. Messages are CBOR, and readers skip unknown fields. The two ends
// may be of different releases, so the names of calls and the keys of fields never change.
type Link struct {
	successor bool
	split     atomic.Bool
	life      context.Context
	end       context.CancelFunc
	conn      net.Conn
	outgoing  chan *frame
	running   sync.WaitGroup

	mu       sync.Mutex // guards what follows
	handlers map[string]handler
	waiting  map[uint64]chan *frame
	lastID   uint64
}

type handler func(context.Context, []byte) (any, error)

// frame is a request, or without Call the reply to one.
type frame struct {
	ID    uint64        `cbor:"1,keyasint"`
	Call  string        `cbor:"2,keyasint,omitempty"`
	Wait  time.Duration `cbor:"3,keyasint,omitempty"` // of the caller; 0: no limit
	Body  []byte        `cbor:"4,keyasint,omitempty"`
	Error string        `cbor:"5,keyasint,omitempty"`
}

// None is the request or the reply of a call that needs none.
type None = struct{}

// Texts from devices need not be UTF-8. The options are constant, so there is no error.
var (
	encoding, _ = cbor.EncOptions{Time: cbor.TimeRFC3339Nano}.EncMode()
	decoding, _ = cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid, MaxArrayElements: 1 << 30, MaxMapPairs: 1 << 30}.DecMode()
)

// newLink owns conn from now on.
func newLink(conn net.Conn, successor bool) *Link {
	l := &Link{
		successor: successor, conn: conn, outgoing: make(chan *frame),
		handlers: map[string]handler{}, waiting: map[uint64]chan *frame{},
	}
	l.life, l.end = context.WithCancel(context.Background())
	return l
}

func (l *Link) start() {
	l.running.Go(l.readFrames)
	l.running.Go(l.writeFrames)
}

// close ends all calls, and waits for the handlers.
func (l *Link) close() {
	l.end()
	l.conn.Close()
	l.running.Wait()
}

// InSuccessor reports whether this process is the new one. Like InOld and Split, it is false for a nil Link.
func (l *Link) InSuccessor() bool { return l != nil && l.successor }

// InOld reports whether this process is the old one.
func (l *Link) InOld() bool { return l != nil && !l.successor }

// Split reports whether the other process may have sessions.
func (l *Link) Split() bool { return l != nil && (l.successor || l.split.Load()) }

// Context ends with the link.
func (l *Link) Context() context.Context { return l.life }

// Handle answers the calls with this name. Each call has its own goroutine.
func Handle[Request, Reply any](l *Link, name string, answer func(context.Context, Request) (Reply, error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.handlers[name] = func(ctx context.Context, body []byte) (any, error) {
		var request Request
		if err := decoding.Unmarshal(body, &request); err != nil {
			return nil, err
		}
		return answer(ctx, request)
	}
}

// Offer is Handle for a call that has no request and cannot fail.
func Offer[Reply any](l *Link, name string, read func() Reply) {
	Handle(l, name, func(context.Context, None) (Reply, error) { return read(), nil })
}

// Call asks the other process. Of its errors, only the text arrives.
func Call[Reply any](ctx context.Context, l *Link, name string, request any) (reply Reply, _ error) {
	body, err := encoding.Marshal(request)
	if err == nil {
		body, err = l.exchangeFrames(ctx, &frame{Call: name, Body: body})
	}
	if err == nil {
		err = decoding.Unmarshal(body, &reply)
	}
	if err != nil {
		return *new(Reply), fmt.Errorf("call %s: %w", name, err)
	}
	return reply, nil
}

// Fetch calls what the other process offers, and waits for as long as the link lasts.
func Fetch[Reply any](l *Link, name string) (Reply, error) {
	return Call[Reply](context.Background(), l, name, None{})
}

func (l *Link) exchangeFrames(ctx context.Context, request *frame) ([]byte, error) {
	if deadline, ok := ctx.Deadline(); ok {
		request.Wait = max(time.Until(deadline), 1)
	}
	answered := make(chan *frame, 1)
	l.mu.Lock()
	l.lastID++
	request.ID, l.waiting[l.lastID] = l.lastID, answered
	l.mu.Unlock()
	defer l.takeWaiter(request.ID)
	for outgoing := l.outgoing; ; {
		select {
		case outgoing <- request:
			outgoing = nil
		case reply := <-answered:
			if reply.Error != "" {
				return nil, errors.New(reply.Error)
			}
			return reply.Body, nil
		case <-l.life.Done():
			if len(answered) == 0 {
				return nil, ErrGone
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (l *Link) takeWaiter(id uint64) chan *frame {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer delete(l.waiting, id)
	return l.waiting[id]
}

func (l *Link) writeFrames() {
	defer l.end()
	for out := encoding.NewEncoder(l.conn); ; {
		select {
		case <-l.life.Done():
			return
		case f := <-l.outgoing:
			if out.Encode(f) != nil {
				return
			}
		}
	}
}

func (l *Link) readFrames() {
	defer l.end()
	for in := decoding.NewDecoder(l.conn); ; {
		f := &frame{}
		if in.Decode(f) != nil {
			return
		}
		if f.Call != "" {
			l.running.Go(func() { l.sendReply(f) })
		} else if waiter := l.takeWaiter(f.ID); waiter != nil {
			waiter <- f
		}
	}
}

func (l *Link) sendReply(request *frame) {
	reply := &frame{ID: request.ID}
	value, err := l.runHandler(request)
	if err == nil {
		reply.Body, err = encoding.Marshal(value)
	}
	if err != nil {
		reply.Error = err.Error()
	}
	select {
	case l.outgoing <- reply:
	case <-l.life.Done():
	}
}

func (l *Link) runHandler(request *frame) (any, error) {
	l.mu.Lock()
	answer := l.handlers[request.Call]
	l.mu.Unlock()
	if answer == nil {
		return nil, errors.New("the other process does not know the call")
	}
	if request.Wait == 0 {
		return answer(l.life, request.Body)
	}
	ctx, cancel := context.WithTimeout(l.life, request.Wait)
	defer cancel()
	return answer(ctx, request.Body)
}
