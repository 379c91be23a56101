package tlsrecord

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
)

// readGoldenState returns a state in format 1. Later releases must go on reading it.
func readGoldenState(t testing.TB) State {
	t.Helper()
	keys := func(secret, key, iv string) string {
		return strings.Repeat(secret, 48) + strings.Repeat(key, 32) + strings.Repeat(iv, 12)
	}
	return must(hex.DecodeString("01" + "02" + "03" + "04" + "05" + "00000106" + // AES-256-GCM, a server of TLS 1.3
		keys("a1", "a2", "a3") + "0000000000000007" + keys("b1", "b2", "b3") + "0000000000000108" +
		"00000002" + "6869" + "00000003" + "170303" + "00000001" + "18"))
}

func TestStateFormat(t *testing.T) {
	state := readGoldenState(t)
	c := must(Import(state, nil, &Cache{}))
	got := fmt.Sprintf("%v %v %x", c.suite, c.server, []any{
		c.ignored, c.sentRecords, c.sentBytes, c.in.secret[47], c.in.key[31], c.in.iv[11], c.in.seq,
		c.out.secret[0], c.out.key[0], c.out.iv[0], c.out.seq, c.input.data, c.input.raw, c.input.message,
	})
	if want := "{2 true} true [4 5 106 a1 a2 a3 7 b1 b2 b3 108 6869 170303 18]"; got != want {
		t.Errorf("imported %s, want %s", got, want)
	}
	malformed := []State{append(slices.Clone(state), 0)}
	for n := range state {
		malformed = append(malformed, state[:n])
	}
	for i, value := range []byte{stateFormat + 1, 4, flagsEnd, maxIgnored + 1} {
		malformed = append(malformed, slices.Replace(slices.Clone(state), i, i+1, value))
	}
	for _, s := range malformed {
		if _, err := Import(s, nil, &Cache{}); err == nil {
			t.Errorf("imported %x", []byte(s))
		}
	}
}

func TestKeysAreNotPrinted(t *testing.T) {
	state := readGoldenState(t)
	c := must(Import(state, nil, &Cache{}))
	var out bytes.Buffer
	for _, value := range []any{state, &state, c, Result{Conn: c}, []State{state}, struct{ TLS State }{state}} {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%d"} {
			fmt.Fprintf(&out, verb, value)
		}
		slog.New(slog.NewTextHandler(&out, nil)).Info("", "value", value)
		slog.New(slog.NewJSONHandler(&out, nil)).Info("", "value", value)
	}
	for _, key := range []string{"\xb2\xb2", `\xb2`, "b2b2b2b2", "178 178", "178,178", "0xb2,", "srKy"} {
		if strings.Contains(out.String(), key) {
			t.Errorf("the output has the key as %q", key)
		}
	}
}

// TestNoNonceRepeats breaks a hand-over off after each step. Each copy then tries everything that seals a record, in
// every order. crypto/tls reads all that reaches the wire. It accepts only the next sequence number, so it would refuse
// a record with a repeated nonce.
func TestNoNonceRepeats(t *testing.T) {
	type copies struct {
		old, next *Conn
		state     State
	}
	protocol := []func(*copies){
		func(c *copies) { c.state = must(c.old.Freeze(nil)) },
		func(c *copies) { c.next = must(Import(c.state, c.old.transport, &Cache{})) },
		func(c *copies) { c.old.Discard() },
		func(c *copies) { c.next.Thaw() },
	}
	survivors := []int{1, 1, 0, 1} // only a lost "go" costs the connection
	forEachVariant(t, func(t *testing.T, v variant) {
		for last := range protocol {
			for order := range 8 {
				l := v.newLink()
				useTickets(l)
				c := &copies{old: l.connect(t, "").Conn}
				exchange(t, c.old, l.peer)
				if order&1 != 0 && v.suite == 0 { // both copies get a KeyUpdate to answer
					c.old.acquireInput().raw = newScriptedPeer(c.old).requestKeyUpdate()
				}
				for _, step := range protocol[:last+1] {
					step(c)
				}
				c.old.Thaw() // also where that is a mistake
				both := slices.DeleteFunc([]*Conn{c.old, c.next}, func(c *Conn) bool { return c == nil })
				if order&2 != 0 {
					slices.Reverse(both)
				}
				for _, c := range both {
					_, _ = c.Read(make([]byte, 1))
					_, _ = c.Write([]byte("x"))
				}
				expectData(t, l.peer, strings.Repeat("x", survivors[last]))
				for _, c := range both {
					if l.ourEnd.rest = []byte("no record"); order&4 != 0 {
						_, _ = c.Read(make([]byte, 1))
					}
					_ = c.CloseWrite()
				}
				alerts := len(l.ourEnd.out)
				if _, err := io.ReadAll(l.peer); alerts != survivors[last] || classifyError(err) == "refused" {
					t.Errorf("after step %d: %d alerts, %v", last, alerts, err)
				}
			}
		}
	})
}

func TestFrozenConnection(t *testing.T) {
	l := variant{server: true}.newLink()
	c := l.connect(t, "waits").Conn
	must(c.Freeze(nil))
	if _, err := c.Freeze(nil); err != ErrFrozen {
		t.Errorf("second state: %v", err)
	}
	if _, err := c.Read(make([]byte, 1)); err != ErrFrozen {
		t.Errorf("read: %v", err)
	}
	c.Thaw()
	expectData(t, c, "waits")
	must(c.Freeze(nil))
	if _, err := c.Write([]byte("lost")); err != ErrFrozen || len(l.ourEnd.takeSent()) > 0 {
		t.Errorf("write: %v", err)
	}
	c.Thaw()
	expectFailure(t, c, ErrFrozen)
	if c.Discard(); c.in != (direction{}) || c.out != (direction{}) {
		t.Error("keys are left")
	}
}
