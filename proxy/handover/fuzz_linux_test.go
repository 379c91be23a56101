package handover

import (
	"bytes"
	"syscall"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/carry"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/evict"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/proxy/websocket"
)

type idleLedger struct{ carry.Ledger }

func (idleLedger) Note(fsm.SessionChange, func(error)) {}

// newTestReceiver returns a receiver whose sessions end quickly, and a channel that reports their ends.
func newTestReceiver(t *testing.T) (*Receiver, <-chan relay.Stats) {
	events, err := event.New(event.Options{Loops: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(events.Close)
	tables, ended := fsm.New(), make(chan relay.Stats, 1)
	sessions := session.NewTable(func(_ *session.Session, st relay.Stats, _ *session.Ending) { ended <- st })
	r, err := NewReceiver(&Gateway{
		Listeners: []Listener{{Name: "a"}, {Name: "a", WebSocket: true}, {Name: "a", TLS: true, TLSHandOver: true}},
		Tables:    tables, Sessions: sessions, Admission: budget.NewAdmission(0, 0), Log: connlog.New(1 << 20),
		Evictions: evict.New(evict.Options{Tables: tables, Sessions: sessions}),
		Carrier:   carry.New(tables, idleLedger{}, nil, nil), Rules: &relay.Rules{},
		Events:    func() *event.Group { return events },
		WebSocket: func(uint8) *websocket.Options { return &websocket.Options{} },
		Tally:     func(fsm.ClusterID) *relay.Tally { return relay.NewTally(1) },
		Began:     func(*session.Session) {}, Enqueue: func(Record) {},
	}, encodeMessage(formatVersion, offer{IDLimit: 100}))
	if err != nil {
		t.Fatal(err)
	}
	return r, ended
}

// FuzzBatch: a batch is either refused without a byte on its sockets, or its session runs and ends.
func FuzzBatch(f *testing.F) {
	s, traffic := sessionState{ID: 1, Listener: "a", Version: mqtt.V5}, []byte("\x01\x00\x01\x82\x82\x00\x00\x00\x00\xc0\x00")
	valid := map[string]bool{}
	addSeed := func(ok bool) {
		state := encodeMessage(formatVersion, batchState{Sessions: []sessionState{s}, Closings: []closing{{ID: 2}}, Records: []Record{{}}})
		valid[string(state)] = ok
		f.Add(state, traffic)
	}
	addSeed(true)
	s.Relay[1].Source = event.State{Held: []byte("held"), Unread: []byte{0}}
	s.Relay[1].Framer = mqtt.FramerState{Rest: 4, Mode: 5, Type: 9}
	s.Tap = &carry.TapState{
		Partial: [2][]byte{1: {0x90, 4}},
		Waiting: []carry.RequestState{{ID: 1, Answer: mqtt.SUBACK, Filters: []fsm.Subscription{{Filter: "t"}}, Bytes: 9}},
	}
	s.WebSocket = &websocket.State{Rest: 3, Op: 9, Offset: 1, Control: []byte{1}, Packet: []byte{0x90, 4}, Length: 6}
	addSeed(true)
	s.WebSocket = &websocket.State{Header: []byte{0x82, 0xFE, 0}, Input: []byte{1}, PongDue: true, Open: 9}
	addSeed(true)
	s.WebSocket.Header[1] = 0
	addSeed(false)
	s.WebSocket, s.Relay[1].Source.TLS = nil, []byte("no keys")
	addSeed(false)

	f.Fuzz(func(t *testing.T, state, traffic []byte) {
		var files, peers []int
		for range 2 {
			pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK, 0)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = syscall.Close(pair[1]) })
			files, peers = append(files, pair[0]), append(peers, pair[1])
		}
		r, ended := newTestReceiver(t)
		p, refusal := r.Prepare(bytes.Clone(state), files)
		if ok, seed := valid[string(state)]; seed && ok != (refusal == nil) {
			t.Fatalf("valid: %v, refusal: %v", ok, refusal)
		}
		for _, fd := range peers {
			if n, err := syscall.Read(fd, make([]byte, 1)); n > 0 || (n == 0) != (refusal != nil) {
				t.Fatalf("after Prepare (%v) a peer read %d, %v", refusal, n, err)
			}
		}
		if refusal != nil {
			return
		}
		for _, fd := range peers {
			_, _ = syscall.Write(fd, traffic)
			_ = syscall.Shutdown(fd, syscall.SHUT_WR)
		}
		p.Start()
		select {
		case <-ended:
		case <-time.After(time.Minute):
			t.Fatal("the session does not end")
		}
	})
}
