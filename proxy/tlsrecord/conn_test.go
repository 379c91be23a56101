package tlsrecord

import (
	"bytes"
	"errors"
	"io"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// The peer is crypto/tls, and reports which alert it got.
func TestAlerts(t *testing.T) {
	message := func(data ...byte) func(*scriptedPeer) []byte {
		return func(p *scriptedPeer) []byte { return p.makeRecord(typeHandshake, data...) }
	}
	raw := func(wire ...byte) func(*scriptedPeer) []byte { return func(*scriptedPeer) []byte { return wire } }
	for name, c := range map[string]struct {
		wire func(*scriptedPeer) []byte
		want error
	}{
		"ChangeCipherSpec":        {raw(20, 3, 3, 0, 1, 1), alertUnexpectedMessage},
		"alert in the clear":      {raw(typeAlert, 3, 3, 0, 2, 1, 0), alertUnexpectedMessage},
		"no tag":                  {raw(typeData, 3, 3, 0, 0), alertBadRecordMAC},
		"other version":           {raw(typeData, 3, 1, 0, 30), alertProtocolVersion},
		"oversized record":        {raw(typeData, 3, 3, 0x41, 1), alertRecordOverflow},
		"empty fragment":          {message(), alertUnexpectedMessage},
		"oversized message":       {message(messageKeyUpdate, 1, 0, 1), alertDecodeError},
		"bad KeyUpdate":           {message(messageKeyUpdate, 0, 0, 1, 2), alertDecodeError},
		"bytes after a KeyUpdate": {message(messageKeyUpdate, 0, 0, 1, 0, messageKeyUpdate), alertUnexpectedMessage},
		"ticket from a client":    {message(messageNewSessionTicket, 0, 0, 0), alertUnexpectedMessage},
		"data within a message": {func(p *scriptedPeer) []byte {
			return slices.Concat(p.makeRecord(typeHandshake, messageKeyUpdate), p.makeRecord(typeData, 1))
		}, alertUnexpectedMessage},
	} {
		t.Run(name, func(t *testing.T) {
			l := variant{server: true}.newLink()
			ours := l.connect(t, "").Conn
			l.ourEnd.rest = c.wire(newScriptedPeer(ours))
			expectFailure(t, ours, c.want)
			if _, err := io.ReadAll(l.peer); err == nil || !strings.HasSuffix(err.Error(), c.want.Error()) {
				t.Errorf("the peer got %v", err)
			}
		})
	}
}

// expectFailure checks that reading ends the connection for good.
func expectFailure(t *testing.T, c *Conn, want error) {
	t.Helper()
	if got, err := io.ReadAll(c); len(got) > 0 || !errors.Is(err, want) {
		t.Errorf("read %q, %v; want %v", got, err, want)
	}
	if _, err := c.Write([]byte("x")); err == nil || c.CloseWrite() == nil {
		t.Error("it still sends")
	}
	if _, err := c.Freeze(nil); err == nil || c.Obstacle() != ObstacleFailed {
		t.Error("it can be handed over")
	}
}

func TestRenegotiationIsRefused(t *testing.T) {
	for _, server := range []bool{true, false} {
		l := variant{server, aes128TLS12}.newLink()
		c := l.connect(t, "").Conn
		l.ourEnd.rest = newScriptedPeer(c).makeRecord(typeHandshake, 0, 0, 0, 0)
		expectFailure(t, c, alertNoRenegotiation)
	}
}

func TestSequenceNumbersDoNotWrap(t *testing.T) {
	forEachVariant(t, func(t *testing.T, v variant) {
		l := v.newLink()
		c := l.connect(t, "").Conn
		c.in.seq, c.out.seq = math.MaxUint64-1, math.MaxUint64-1
		record := newScriptedPeer(c).makeRecord(typeData, 'x')
		l.ourEnd.rest = record
		expectData(t, c, "x")
		must(c.Write([]byte("last")))
		l.ourEnd.rest = record
		expectFailure(t, move(t, c), errSequence)
	})
}

func TestHalfClosedConnectionsMove(t *testing.T) {
	l := variant{server: true}.newLink()
	c := l.connect(t, "").Conn
	must(0, c.CloseWrite())
	l.ourEnd.takeSent()
	c = move(t, c)
	p := newScriptedPeer(c)
	l.ourEnd.rest = slices.Concat(p.requestKeyUpdate(), p.makeRecord(typeData, 'x'), p.makeRecord(typeAlert, levelWarning, 0))
	if got, err := io.ReadAll(c); string(got) != "x" || err != nil {
		t.Errorf("read %q, %v", got, err)
	}
	c = move(t, c)
	l.ourEnd.rest = p.makeRecord(typeData, 'y')
	if _, err := c.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("read after close_notify: %v", err)
	}
	if _, err := c.Write([]byte("x")); err == nil || c.CloseWrite() != nil || len(l.ourEnd.takeSent()) > 0 {
		t.Error("sent after close_notify")
	}
}

func TestIdleConnectionsAreSmall(t *testing.T) {
	if size := reflect.TypeFor[Conn]().Size(); size > 320 {
		t.Errorf("a Conn has %d bytes", size)
	}
	l := variant{server: true}.newLink()
	c := l.connect(t, "").Conn
	scheduled := 0
	c.cache.ScheduleSweep = func() { scheduled++ }
	isSmall := func() bool { return c.in.cipher == nil && c.out.cipher == nil && c.input == nil }
	for range 2 {
		exchange(t, c, l.peer)
		if c.cache.Sweep(); c.in.cipher == nil || c.out.cipher == nil {
			t.Error("a busy connection lost its ciphers")
		}
		if c.cache.Sweep(); !isSmall() || c.cache.conns != nil {
			t.Error("an idle connection holds memory")
		}
	}
	if scheduled != 4 {
		t.Errorf("%d sweeps were scheduled", scheduled)
	}
	c.cache.conns = make([]*Conn, maxCached)
	if exchange(t, c, l.peer); !isSmall() {
		t.Error("a full cache grows")
	}
}

// BenchmarkRecord sends and receives 100 bytes.
func BenchmarkRecord(b *testing.B) {
	for _, name := range []string{"busy", "idle"} {
		b.Run(name, func(b *testing.B) {
			c, data := variant{server: true}.newLink().connect(b, "").Conn, make([]byte, 100)
			c.transport, c.in = new(bytes.Buffer), c.out
			for b.Loop() {
				must(c.Write(data))
				if must(c.Read(data)); name == "idle" {
					c.dropCiphers()
				}
			}
		})
	}
}
