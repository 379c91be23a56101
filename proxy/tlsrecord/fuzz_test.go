package tlsrecord

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
)

// The steps of a script. Each has two bytes of arguments.
const (
	stepData = iota
	stepWrite
	stepPadding
	stepEmpty
	stepKeyUpdate
	stepTicket
	stepAlert // this and the following mostly end the connection
	stepLarge
	stepOtherType
	stepMessage
	stepCorrupt
	stepReplay
	stepTruncate
	stepClose
	steps
)

// FuzzAgainstCryptoTLS continues one handshake twice, with crypto/tls and with a Conn that is handed over again and
// again. Both get the same records and writes. They must deliver the same data, fail together and send the same bytes.
func FuzzAgainstCryptoTLS(f *testing.F) {
	random := rand.New(rand.NewPCG(28, 3))
	for v := range byte(len(variants)) {
		for last := range byte(steps) {
			for _, arguments := range [][]byte{{0, 0}, {1, 1}, {1, 90}, {2, 40}, {24, 2}, {21, 3}} {
				var script []byte
				for range 6 {
					script = append(script, byte(random.IntN(stepAlert)), byte(random.IntN(8)), byte(random.IntN(256)))
				}
				f.Add(v, slices.Concat(script, []byte{last}, arguments, []byte{stepData, 1, 1, stepWrite, 1, 1}))
			}
		}
		f.Add(v, []byte{stepEmpty, maxIgnored, 0, stepData, 1, 1, stepEmpty, maxIgnored + 1, 0})
		f.Add(v, bytes.Repeat([]byte{stepKeyUpdate, 1, 9}, maxIgnored+1))
		f.Add(v, bytes.Repeat([]byte{stepWrite, 200, 200}, 6))
		f.Add(v, append(bytes.Repeat([]byte{stepWrite, 1, 1}, 20), stepWrite, 200, 200))
	}
	f.Fuzz(func(t *testing.T, v byte, script []byte) {
		w := newTwins(t, variants[int(v)%len(variants)])
		for ; len(script) >= 3 && !w.over; script = script[3:] {
			w.runStep(script[0]%steps, script[1], script[2])
		}
	})
}

type twins struct {
	t                *testing.T
	ours             *Conn
	theirs           *tls.Conn
	ourEnd, theirEnd *end
	peer             *scriptedPeer
	cut              int // where the next input is split
	over             bool
}

func newTwins(t *testing.T, v variant) *twins {
	l := v.newLink()
	h := newHandshake(l.ourEnd, l.ourConfig, v.server)
	l.runHandshakes(t, "", h.tls.Handshake)
	w := &twins{t: t, theirs: h.tls, theirEnd: l.ourEnd}
	w.ours, _ = h.takeOver(new(h.tls.ConnectionState()), &Cache{})
	h.stopCapture()
	w.ourEnd, _ = newPipe()
	w.ours.transport, w.ourEnd.blocking = w.ourEnd, false
	w.peer = newScriptedPeer(w.ours)
	return w
}

func (w *twins) runStep(step, a, b byte) {
	p, text := w.peer, bytes.Repeat([]byte{a, b, 0}, int(a)*int(b)/3+1)
	short := text[:min(len(text), maxDataBytes)]
	if w.cut = int(a) + int(b); !p.suite.tls13 && slices.Contains([]byte{stepPadding, stepKeyUpdate, stepTicket}, step) {
		step = stepData
	}
	switch step {
	case stepData:
		w.receive(slices.Concat(p.makeRecord(typeData, short...), p.makeRecord(typeData, a)))
	case stepWrite:
		must(w.ours.Write(text))
		must(w.theirs.Write(text))
	case stepPadding:
		w.receive(p.makeRecord(0, slices.Concat(short, []byte{typeData}, make([]byte, b))...))
	case stepEmpty:
		for range a % 32 {
			w.receive(p.makeRecord(typeData))
		}
	case stepKeyUpdate:
		w.receiveMessage([]byte{messageKeyUpdate, 0, 0, 1, a % 2}, b%6)
		p.updateKey(p.suite)
	case stepTicket:
		if ticket := []byte{messageNewSessionTicket, 0, 0, 14, 0, 0, 0, 9, 1, 2, 3, 4, 0, 0, 1, a, 0, 0}; !w.ours.server || a > 8 {
			w.receiveMessage(bytes.Repeat(ticket, int(a%20)), b)
		}
	case stepAlert:
		w.receive(p.makeRecord(typeAlert, a, b))
	case stepLarge:
		w.receive(p.makeRecord(typeData, make([]byte, maxDataBytes+int(a)*int(b)%4096)...))
	case stepOtherType:
		if a != typeHandshake && a != 20 { // for ChangeCipherSpec, see TestAlerts
			w.receive(p.makeRecord(a, make([]byte, b)...))
		}
	case stepMessage:
		if a != messageNewSessionTicket { // only crypto/tls parses it
			w.receiveMessage(append([]byte{a, 0, 0, b % 4}, bytes.Repeat([]byte{b / 4}, int(b%4))...), 255)
		}
	case stepCorrupt:
		record := p.makeRecord(typeData, a, b)
		record[int(a)%len(record)] ^= b | 1
		w.receive(append(record, make([]byte, 20<<10)...)) // enough for any length that may be waited for
	case stepReplay:
		w.receive(bytes.Repeat(p.makeRecord(typeData, short...), 2))
	case stepTruncate:
		record := p.makeRecord(typeData, short...)
		w.receive(record[:int(a)%len(record)])
		for _, e := range []*end{w.ourEnd, w.theirEnd} {
			e.blocking = true
			close(e.in)
		}
		w.receive(nil)
	case stepClose:
		must(0, errors.Join(w.ours.CloseWrite(), w.theirs.CloseWrite()))
		w.receive(p.makeRecord(typeData, short...))
		w.over = true
	}
	ours, theirs := w.ourEnd.takeSent(), w.theirEnd.takeSent()
	sameAlert := !slices.Contains([]byte{stepMessage, stepCorrupt, stepOtherType}, step) // several may apply
	if len(ours) != len(theirs) || (sameAlert || !w.over) && !bytes.Equal(ours, theirs) {
		w.t.Fatalf("step %d(%d, %d): sent %d bytes %.30x, crypto/tls %d bytes %.30x", step, a, b, len(ours), ours, len(theirs), theirs)
	}
}

func (w *twins) receiveMessage(message []byte, size byte) {
	for fragment := range slices.Chunk(message, int(size)+1) {
		w.receive(w.peer.makeRecord(typeHandshake, fragment...))
	}
}

// receive gives both the same bytes. Ours gets them in two parts, and moves after each Read.
func (w *twins) receive(wire []byte) {
	if w.over {
		return
	}
	w.theirEnd.rest = wire
	want, wantErr := io.ReadAll(w.theirs)
	var got []byte
	var err error
	cut, buffer := w.cut%(len(wire)+1), make([]byte, 1+len(wire)/3)
	for _, part := range [][]byte{wire[:cut], wire[cut:]} {
		for w.ourEnd.rest, err = part, nil; err == nil; {
			var n int
			n, err = w.ours.Read(buffer)
			if got = append(got, buffer[:n]...); w.ours.Obstacle() == "" {
				w.ours = move(w.t, w.ours)
			}
		}
	}
	if !bytes.Equal(got, want) || classifyError(err) != classifyError(wantErr) {
		w.t.Fatalf("read %d bytes and %v; crypto/tls read %d bytes and %v", len(got), err, len(want), wantErr)
	}
	w.over = err != errAgain
}

func classifyError(err error) string {
	var op *net.OpError
	switch {
	case err == nil || err == io.EOF:
		return "end"
	case err == errAgain, err == io.ErrUnexpectedEOF, errors.As(err, &op) && op.Op == "remote error":
		return err.Error()
	}
	return "refused"
}

// FuzzImport checks that any state and any input are refused or served, and that a state survives a round trip.
func FuzzImport(f *testing.F) {
	f.Add([]byte(readGoldenState(f)), []byte{typeData, 3, 3, 0, 0})
	f.Fuzz(func(t *testing.T, state, wire []byte) {
		c, err := Import(state, &end{rest: wire, out: make(chan []byte, 64)}, &Cache{})
		if err != nil {
			return
		}
		c.Thaw()
		if again := must(c.Freeze(nil)); c.readErr == nil && !bytes.Equal(again, state) {
			t.Error("the state changed")
		}
		c.Thaw()
		_, _ = c.Write(make([]byte, 20_000))
		_, _ = io.ReadAll(c)
	})
}
