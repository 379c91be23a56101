package relay

import (
	"io"
	"slices"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

type chunkList []string

func (l *chunkList) Observe(_ int, _ mqtt.Framer, chunk []byte) { *l = append(*l, string(chunk)) }

func TestTapSeesOnlySubscriptions(t *testing.T) {
	var seen chunkList
	var f mqtt.Framer
	shared := NewTally(1)
	tapped := shared.WithTap(&seen)
	chunks := []string{"\x30\x05\x00\x01t", "\x82\x00", "\xc0\x00\x82", "\x06\x00\x01", "\x00\x01a\x01", "\xc0\x00"}
	for _, chunk := range chunks {
		tapped.feed(0, FromDevice, &f, []byte(chunk))
	}
	if pings := shared.Counts()[FromDevice].Packets[mqtt.PINGREQ]; !slices.Equal(seen, chunks[2:5]) || pings != 2 {
		t.Errorf("the tap saw %q, and %d pings were counted", seen, pings)
	}
}

// BenchmarkTap compares sessions without and with a tap: a whole hop of one small message, and the counting in it,
// which is the only code that differs.
func BenchmarkTap(b *testing.B) {
	msg := append([]byte{0x30, 62}, make([]byte, 62)...)
	for i, tally := range []*Tally{NewTally(2), NewTally(2).WithTap(&chunkList{})} {
		setting := []string{"off", "on"}[i]
		b.Run("count/"+setting, func(b *testing.B) {
			var f mqtt.Framer
			for b.Loop() {
				tally.feed(0, FromDevice, &f, msg)
			}
		})
		b.Run("hop/"+setting, func(b *testing.B) {
			w := newWorld(b, false, false)
			w.tally = tally
			l := w.join(b)
			_ = l.device.SetDeadline(time.Time{})
			_ = l.broker.SetDeadline(time.Time{})
			for b.Loop() {
				_, _ = l.device.Write(msg) // the read fails too
				if _, err := io.ReadFull(l.broker, msg); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestEveryTallyCountsMessages(t *testing.T) {
	for i, tally := range []*Tally{nil, NewTally(1), NewTally(1).WithTap(&chunkList{})} {
		var f mqtt.Framer
		var counts []uint64
		for _, chunk := range []string{"\x30\x03\x00", "\x01t\xc0\x00\x30\x03\x00\x01t", "\xc0\x00"} {
			counts = append(counts, tally.feed(0, FromDevice, &f, []byte(chunk)))
		}
		if !slices.Equal(counts, []uint64{0, 2, 0}) {
			t.Errorf("tally %d counted %v", i, counts)
		}
	}
}
