package tlsrecord

import (
	"bytes"
	"crypto/fips140"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"golang.org/x/crypto/cryptobyte"
)

// State is a frozen connection with its keys. Clear it after use. It hides its bytes from fmt, log/slog and
// encoding/json, except in an unexported field, where fmt calls no methods.
//
// Format 1, with numbers in big-endian order and lengths in bytes:
//
//	format (1), algorithm (1), flags (1), ignored (1), sentRecords (1), sentBytes (4)
//	for receiving, then for sending: secret (48), key (32), iv (12), seq (8)
//	for data, raw and message of the input: length (4), bytes
type State []byte

const (
	stateFormat    = 1
	idleStateBytes = 9 + 2*100 + 3*4
)

// The flags of a State.
const (
	flagTLS13 = 1 << iota
	flagServer
	flagReadClosed
	flagWriteClosed
	flagsEnd
)

const redacted = "[TLS keys]"

// Format hides the keys from every verb.
func (State) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

// MarshalText hides the keys from loggers and text encodings.
func (State) MarshalText() ([]byte, error) { return []byte(redacted), nil }

// Format hides the keys from every verb.
func (*Conn) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

var (
	errDiscarded = errors.New("tls: connection was handed over")
	errState     = errors.New("import TLS state: malformed")
)

// Obstacle says whether the connection has failed. One that is half closed can move.
func (c *Conn) Obstacle() Obstacle {
	if c.readErr != nil && c.readErr != io.EOF || c.writeErr != nil && c.writeErr != errShutdown {
		return ObstacleFailed
	}
	return ""
}

// Freeze stops the connection and returns prefix followed by its state. A write before [Conn.Thaw] breaks the
// connection. A frozen connection gives no second state.
func (c *Conn) Freeze(prefix []byte) (State, error) {
	if c.frozen {
		return nil, ErrFrozen
	}
	if o := c.Obstacle(); o != "" {
		return nil, errors.New(o.Explain())
	}
	c.frozen = true
	var data, raw, message []byte
	if in := c.input; in != nil {
		data, raw, message = in.data, in.raw, in.message
	}
	flags := flagIf(c.suite.tls13, flagTLS13) | flagIf(c.server, flagServer) |
		flagIf(c.readErr != nil, flagReadClosed) | flagIf(c.writeErr != nil, flagWriteClosed)
	b := make([]byte, 0, len(prefix)+idleStateBytes+len(data)+len(raw)+len(message)) // growing would leave copies
	b = append(append(b, prefix...), stateFormat, byte(c.suite.algorithm), flags, c.ignored, c.sentRecords)
	b = binary.BigEndian.AppendUint32(b, c.sentBytes)
	for _, d := range []*direction{&c.in, &c.out} {
		b = append(append(append(b, d.secret[:]...), d.key[:]...), d.iv[:]...)
		b = binary.BigEndian.AppendUint64(b, d.seq)
	}
	for _, part := range [][]byte{data, raw, message} {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(part))), part...)
	}
	return b, nil
}

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

// Frozen reports whether the connection waits for Thaw or Discard.
func (c *Conn) Frozen() bool { return c.frozen }

// Thaw lets a frozen connection go on. The caller must know that no other copy is ever thawed.
func (c *Conn) Thaw() { c.frozen = false }

// Discard wipes the keys. Every later read and write fails, also after Thaw.
func (c *Conn) Discard() {
	c.in, c.out = direction{}, direction{}
	c.readErr, c.writeErr = errDiscarded, errDiscarded
	c.releaseInput()
}

// Import rebuilds a connection, which is frozen until [Conn.Thaw]. It keeps no reference to the state.
func Import(state State, transport io.ReadWriter, cache *Cache) (*Conn, error) {
	switch {
	case fips140.Enabled():
		return nil, fmt.Errorf("import TLS state: %s", ObstacleFIPS.Explain())
	case len(state) > 0 && state[0] != stateFormat:
		return nil, fmt.Errorf("import TLS state: format %d is unknown", state[0])
	case len(state) < idleStateBytes:
		return nil, errState
	}
	flags := state[2]
	c := &Conn{
		transport: transport, cache: cache, frozen: true, server: flags&flagServer != 0,
		suite: suite{algorithm(state[1]), flags&flagTLS13 != 0}, ignored: state[3], sentRecords: state[4],
	}
	if flags&flagReadClosed != 0 {
		c.readErr = io.EOF
	}
	if flags&flagWriteClosed != 0 {
		c.writeErr = errShutdown
	}
	rest := cryptobyte.String(state[5:])
	ok := c.suite.algorithm >= aes128GCM && c.suite.algorithm <= chaCha20 && flags < flagsEnd &&
		c.ignored <= maxIgnored && rest.ReadUint32(&c.sentBytes)
	for _, d := range []*direction{&c.in, &c.out} {
		ok = ok && rest.CopyBytes(d.secret[:]) && rest.CopyBytes(d.key[:]) && rest.CopyBytes(d.iv[:]) &&
			rest.ReadUint64(&d.seq)
	}
	in := c.acquireInput()
	defer c.releaseInput()
	for _, part := range []*[]byte{&in.data, &in.raw, &in.message} {
		var n uint32
		ok = ok && rest.ReadUint32(&n) && rest.ReadBytes(part, int(n))
		*part = bytes.Clone(*part)
	}
	if !ok || !rest.Empty() {
		c.Discard()
		return nil, errState
	}
	return c, nil
}
