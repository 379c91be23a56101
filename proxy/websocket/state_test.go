package websocket

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/proxy/event"
)

func restoreCopy(t *testing.T, s *Stream) *Stream {
	t.Helper()
	st := s.State()
	if err := st.Validate(); err != nil {
		t.Fatalf("%+v: %v", st, err)
	}
	return RestoreStream(s.conn, st, s.options)
}

// TestRestoredAfterEachByte compares a stream that is restored all the time with one that never is.
func TestRestoredAfterEachByte(t *testing.T) {
	random, _ := randomFrames(rand.New(rand.NewPCG(2, 8)), 2000)
	inputs := [][]byte{random[:2000]}
	for _, v := range vectors {
		inputs = append(inputs, bits(t, v.in))
	}
	for i, in := range inputs {
		play := func(next func(*testing.T, *Stream) *Stream) (trace []any) {
			w := &wire{end: event.ErrAgain, held: mostHeld + 1} // pongs have to wait
			s := next(t, NewStream(w, in[:1], &Options{}))
			for b := range slices.Chunk(in[1:], 1) {
				w.pieces = [][]byte{b}
				got, err := drain(t, s, w, 64)
				if trace = append(trace, got, err); s.Closing() {
					return append(trace, w.written)
				}
				s = next(t, s)
			}
			w.held = 0
			out := []byte("\x30\x03abc\xc0\x00")
			if i == 0 { // a fragmented message, and a stream that is not MQTT
				out = slices.Concat(out, []byte("\x30\x80\x80\x04"), make([]byte, maxWhole), bytes.Repeat([]byte{0xff}, 9))
			}
			for len(out) > 0 {
				n := max(1, len(out)-len(bytes.TrimLeft(out, "\x00"))) // the large body goes at once
				_ = s.Write(out[:n])
				s, out = next(t, s), out[n:]
			}
			return append(trace, w.written)
		}
		if !reflect.DeepEqual(play(restoreCopy), play(func(_ *testing.T, s *Stream) *Stream { return s })) {
			t.Errorf("input %d: the restored stream differs", i)
		}
	}
}
