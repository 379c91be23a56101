package directory

import (
	"bytes"
	"testing"
)

// A batch must not wait for the rest of a message, which may come much later.
func TestBatchEndsBeforeAPartialMessage(t *testing.T) {
	marker, long := message{kind: kindMarker, number: 7}, message{kind: kindAnnounce, record: record{names: string(make([]byte, 300))}}
	first := marker.appendTo(nil)
	wire := long.appendTo(first)
	for cut := len(first); cut <= len(wire); cut++ {
		batch, err := new(publisher).readBatch(newReader(bytes.NewReader(wire[:cut])))
		if want := 1 + cut/len(wire); err != nil || len(batch) != want || batch[0] != marker {
			t.Fatalf("cut at %d: %d messages, want %d; %v", cut, len(batch), want, err)
		}
	}
}
