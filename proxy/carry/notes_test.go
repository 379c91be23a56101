package carry

import (
	"reflect"
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

type recorder struct {
	Ledger
	changes []fsm.SessionChange
}

func (r *recorder) Note(c fsm.SessionChange, _ func(error)) { r.changes = append(r.changes, c) }

// observe shows a conversation to new notes, in chunks of a size.
func observe(v mqtt.Version, up, down []byte, size int) (*notes, []fsm.SessionChange) {
	r := &recorder{}
	n := &notes{ledger: r, version: v}
	for direction, stream := range [][]byte{relay.FromDevice: up, relay.ToDevice: down} {
		var f mqtt.Framer
		for chunk := range slices.Chunk(stream, size) {
			n.Observe(direction, f, chunk)
			f.Feed(chunk, &mqtt.Counts{})
		}
	}
	return n, r.changes
}

const (
	requests5 = "\x30\x06\x00\x01t\x00\x82\x00" + // PUBLISH whose payload looks like a SUBSCRIBE
		"\x82\x0d\x00\x01\x02\x0b\x07\x00\x01a\x06\x00\x01b\x01" + // SUBSCRIBE a and b with identifier 7
		"\xa2\x09\x00\x02\x00\x00\x01c\x00\x01d" // UNSUBSCRIBE c and d
	answers5 = "\x90\x04\x00\x09\x00\x01" + // SUBACK without a request
		"\x90\x05\x00\x01\x00\x01\x87" + // b is denied
		"\xb0\x05\x00\x02\x00\x87\x00" // c is denied
)

func TestOnlyGrantedFiltersAreNoted(t *testing.T) {
	want := []fsm.SessionChange{
		{Subscribe: []fsm.Subscription{{Filter: "a", Options: 6, ID: 7}}}, {Unsubscribe: []string{"d"}},
	}
	for size := 1; size <= len(requests5); size++ {
		n, got := observe(mqtt.V5, []byte(requests5), []byte(answers5), size)
		if !reflect.DeepEqual(got, want) || n.asked != nil {
			t.Fatalf("in chunks of %d: %+v, and %v stays", size, got, n.asked)
		}
	}
}

func TestUnansweredRequestsAreBounded(t *testing.T) {
	endless := append([]byte("\x82\xff\xff\xff\x7f"), make([]byte, 2*maxAskedBytes)...)
	for _, up := range [][]byte{endless, slices.Repeat([]byte(requests5), maxAsked)} {
		n, got := observe(mqtt.V5, up, nil, 4096)
		if len(got) == 0 || !got[0].Incomplete || n.asked != nil && len(n.asked.waiting) != maxAsked {
			t.Errorf("%d changes after %d bytes", len(got), len(up))
		}
	}
}

func TestRelayNotesSubscriptions(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	expectNoted := func(want ...fsm.Subscription) {
		t.Helper()
		if got, complete := w.tables.Subscriptions(pump); !complete || !slices.Equal(got, want) {
			t.Fatalf("noted %v, %v; want %v", got, complete, want)
		}
	}
	device, west := w.arrive("west", false)
	expectNoted(fsm.Subscription{Filter: commands, Options: 1}) // the broker may be ActiveMQ
	device.send(mqtt.AppendSubscribe(nil, mqtt.V311, 1, []byte("a"), 2))
	west.grant(1)
	device.expect(w.connack(false, 0), w.packet(0x90, []byte{0, 1}, 1))
	expectNoted(fsm.Subscription{Filter: "a", Options: 2})
	device.send([]byte("\xa2\x05\x00\x02\x00\x01a"))
	west.next()
	west.send(acked(mqtt.UNSUBACK, 2))
	device.next()
	expectNoted()
}

// FuzzStreams checks that nothing depends on where a stream is cut, and that the splitter changes no byte.
func FuzzStreams(f *testing.F) {
	f.Add([]byte(requests5), []byte(answers5), uint8(2))
	f.Fuzz(func(t *testing.T, up, down []byte, size uint8) {
		_, whole := observe(mqtt.V5, up, down, 1<<30)
		if _, cut := observe(mqtt.V5, up, down, int(size)+1); !reflect.DeepEqual(whole, cut) {
			t.Fatalf("whole: %v, cut: %v", whole, cut)
		}
		var s splitter
		var joined []byte
		for chunk := range slices.Chunk(up, int(size)+1) {
			if s.split(chunk, func(p piece) { joined = append(joined, p.data...) }) != nil {
				return
			}
		}
		if !slices.Equal(append(joined, s.pending...), up) {
			t.Fatalf("%x became %x", up, joined)
		}
	})
}

func TestWithheldArrivalOutlastsAnUpgrade(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.Note(fsm.SessionChange{Owner: pump, From: w.place("west"), Left: w.place("west"), Outcome: fsm.CarryRefused}, nil)
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("west"), Subscribe: []fsm.Subscription{{Filter: "a"}}}, nil)
	n := w.carrier.RestoreTap(&TapState{}, pump, w.place("east"), mqtt.V5)
	n.Observe(relay.FromDevice, mqtt.Framer{}, []byte(requests5))
	n.Observe(relay.ToDevice, mqtt.Framer{}, []byte(answers5))
	if !w.isSessionAt("east") {
		t.Error("the device has subscribed, and its messages go elsewhere")
	}
}
