package session_test

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

type handlerFunc func(*event.Conn)

func (f handlerFunc) Ready(c *event.Conn, _ event.Events) { f(c) }

// TestAdoptWithoutGateway is a listener of its own: it hands two sockets to a table, which relays and ends them.
func TestAdoptWithoutGateway(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	brokerPort, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	defer brokerPort.Close()
	loops, err := event.New(event.Options{Loops: 1})
	must(err)
	defer loops.Close()
	ended := make(chan relay.Cause, 1)
	table := session.NewTable(func(_ *session.Session, st relay.Stats, _ *session.Ending) { ended <- st.Cause })
	connack, ping := []byte{0x20, 2, 0, 0}, []byte{0xC0, 0}
	accept := func(device *event.Conn) {
		adopt := handlerFunc(func(node *event.Conn) {
			if node.Connected() {
				pair := relay.Pair{Device: device, Upstream: node, Tally: relay.NewTally(1)}
				table.Adopt(session.Info{Key: "meter", ClientID: "meter", Version: 4}, pair).Start(nil, connack)
			}
		})
		if _, err := device.Loop().Dial(brokerPort.Addr().(*net.TCPAddr).AddrPort(), netip.AddrPort{}, adopt); err != nil {
			t.Error(err)
		}
	}
	port, err := loops.Listen(t.Context(), "127.0.0.1:0", event.ListenOptions{}, accept, func(error, time.Duration) {})
	must(err)
	device, err := net.Dial("tcp", port.Addr().String())
	must(err)
	broker, err := brokerPort.Accept()
	must(err)
	expect := func(c net.Conn, want []byte) {
		t.Helper()
		must(c.SetDeadline(time.Now().Add(time.Minute)))
		got, err := io.ReadAll(io.LimitReader(c, int64(max(1, len(want)))))
		if err != nil || !bytes.Equal(got, want) {
			t.Fatalf("got % x (%v), want % x", got, err, want)
		}
	}
	expect(device, connack)
	_, err = device.Write(ping)
	must(err)
	expect(broker, ping)

	table.Newest("meter", "meter", nil).Close(new(session.NewEnding(fsm.ClosePlain, relay.CauseClosed)))
	for _, c := range []net.Conn{broker, device} {
		expect(c, nil)
		must(c.Close())
	}
	if cause := <-ended; cause != relay.CauseClosed {
		t.Errorf("the session ended as %s", cause)
	}
	await.True(t, "an empty table", func() bool { return table.Len() == 0 })
}
