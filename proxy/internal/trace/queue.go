package trace

import (
	"fmt"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// The kinds of lines, as the admin API names them.
const (
	kindPacket  = "packet"
	kindNote    = "note"
	kindGap     = "gap"
	kindDropped = "dropped"
)

// Line is a packet or a remark. client.TraceLine describes the fields. All strings are valid UTF-8.
type Line struct {
	Time     int64           `cbor:"1,keyasint"` // Unix nanoseconds
	Kind     string          `cbor:"2,keyasint"`
	Text     string          `cbor:"3,keyasint,omitempty"`
	Count    uint64          `cbor:"4,keyasint,omitempty"`
	Remote   string          `cbor:"5,keyasint,omitempty"`
	Cluster  fsm.ClusterName `cbor:"6,keyasint,omitempty"`
	Protocol string          `cbor:"7,keyasint,omitempty"`
	ToClient bool            `cbor:"8,keyasint,omitempty"`
	Type     string          `cbor:"9,keyasint,omitempty"`
	Size     int             `cbor:"10,keyasint,omitempty"`
	Fields   []Field         `cbor:"11,keyasint,omitempty"`
	Payload  []byte          `cbor:"12,keyasint,omitempty"`
	Redacted []byte          `cbor:"13,keyasint,omitempty"`
}

// Field is one value of a packet.
type Field struct {
	Name  string `cbor:"1,keyasint"`
	Value string `cbor:"2,keyasint"`
}

// estimateBytes returns an upper bound of the encoded line.
func (l *Line) estimateBytes() int {
	n := 128 + len(l.Text) + len(l.Remote) + len(l.Cluster) + len(l.Payload) + len(l.Redacted)
	for _, f := range l.Fields {
		n += 8 + len(f.Name) + len(f.Value)
	}
	return n
}

const (
	// The queue fits into one answer to another gateway.
	maxLines = 990
	maxBytes = 512 << 10
	// Credit limits the work of the event loops. A line costs one, and one more for each KiB.
	maxCredit     = 200
	creditPerPoll = 100
	// floodCredit applies instead while the client is too fast. Its lines are only a sample then, and more would delay others.
	floodCredit = 20
)

// trace is the queue of one reader.
type trace struct {
	request Request
	epoch   uint64
	expiry  *time.Timer // guarded by Hub.mu

	mu           sync.Mutex
	conns        map[*Conn]bool // nil once the trace has stopped
	crowded      bool           // the reader was told of MaxConns
	lines        []Line
	bytes        int
	credit       int
	taken, total uint64 // Batch.From and Batch.To
}

// addLine calls build only if the line is not dropped. An urgent line needs no credit, so that a flood of messages
// does not hide a reconnect.
func (t *trace) addLine(urgent bool, build func() Line) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.total++
	switch n := len(t.lines); {
	case n < maxLines && t.bytes < maxBytes && (urgent || t.credit > 0):
		l := build()
		size := l.estimateBytes()
		t.lines, t.bytes, t.credit = append(t.lines, l), t.bytes+size, max(0, t.credit-1-size>>10)
	case n > 0 && t.lines[n-1].Kind == kindDropped:
		t.lines[n-1].Count++
	default:
		t.lines = append(t.lines, Line{Time: time.Now().UnixNano(), Kind: kindDropped, Count: 1})
	}
}

func (t *trace) takeBatch(hold bool) Batch {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := Batch{Epoch: t.epoch, From: t.taken, To: t.taken}
	if !hold {
		b.To, b.Lines = t.total, t.lines
		refill := creditPerPoll
		if t.credit == 0 && t.total-t.taken > maxCredit {
			refill = floodCredit
		}
		t.lines, t.bytes, t.taken, t.credit = nil, 0, t.total, min(t.credit+refill, maxCredit)
	}
	return b
}

// addConn reports whether the connection is new to the trace, and there is room for it.
func (t *trace) addConn(c *Conn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.conns == nil || t.conns[c]:
	case len(t.conns) < MaxConns:
		t.conns[c] = true
		return true
	case !t.crowded:
		text := fmt.Sprintf("more than %d connections have this key; the others are not shown", MaxConns)
		t.lines = append(t.lines, Line{Time: time.Now().UnixNano(), Kind: kindGap, Text: text})
		t.crowded, t.total = true, t.total+1
	}
	return false
}

func (t *trace) removeConn(c *Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.conns, c)
}

// takeConns returns the connections, and admits no more.
func (t *trace) takeConns() (conns map[*Conn]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	conns, t.conns = t.conns, nil
	return conns
}
