package proxy

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// TestMuchBehindConnect sends a megabyte right behind the CONNECT, which is more than is held, and has the node take its time.
func TestMuchBehindConnect(t *testing.T) {
	onEachKind(t, func(t *testing.T, kind string) {
		p := newTestListeners(t, nil)
		answer := make(chan struct{})
		p.broker.setScript(func(v *brokerConn) { <-answer; v.accept() })
		much := bytes.Repeat(append([]byte{0x32, 0xFF, 0x07}, bytes.Repeat([]byte("m"), 1023)...), 1024)
		d := p.arrive(kind, entry{})
		var sending sync.WaitGroup
		sending.Go(func() { _, _ = d.Write(append(packet5("a"), much...)) })
		eventually(t, "CONNECT", func() bool { return len(p.broker.seen()) == 1 })
		eventually(t, "as much as is held", func() bool { return unacknowledged(t, d.tcp) > 0 || p.metric("turnout_connecting") == 1 })
		answer <- struct{}{}
		expect(t, d, accept5)
		v := p.broker.seen()[0]
		eventually(t, "all of it", func() bool { v.mu.Lock(); defer v.mu.Unlock(); return len(v.after) >= len(much) })
		if !bytes.Equal(v.got(), much) {
			t.Error("not what was sent")
		}
		sending.Wait()
		if n := p.metric("turnout_relayed_packets_total", "direction", "from_device", "type", "publish"); n != 1024 {
			t.Errorf("%v packets counted", n)
		}
	})
}

// TestEndBehindConnect has devices end their stream right behind CONNECT and a PINGREQ: they are answered, and the broker still sends them much.
func TestEndBehindConnect(t *testing.T) {
	for _, kind := range []string{"tcp", "tls"} {
		t.Run(kind, func(t *testing.T) {
			p := newTestListeners(t, nil)
			much := bytes.Repeat([]byte{0xD0, 0}, 1<<19)
			// The end can reach the broker with the CONNECT only once there is a session: MQTT has it answered first.
			p.broker.setScript(func(v *brokerConn) {
				v.answer(accept5)
				if got, err := io.ReadAll(v.conn); err != nil || !bytes.Equal(append(v.after, got...), []byte{0xC0, 0}) {
					t.Errorf("the broker got % x % x, %v", v.after, got, err)
				}
				v.answer(much)
			})
			d := p.arrive(kind, entry{})
			_, _ = d.Write(append(packet5("a"), 0xC0, 0))
			if err := d.finish(); err != nil {
				t.Fatal(err)
			}
			if got, inOrder := d.ended(); !inOrder || !bytes.Equal(got, append(bytes.Clone(accept5), much...)) {
				t.Errorf("got %d bytes of %d, in order: %v", len(got), len(accept5)+len(much), inOrder)
			}
			eventually(t, "the end", func() bool { return p.metric("turnout_session_ends_total", "cause", "device_end") == 1 })
		})
	}
}

// TestEnhancedAuthenticationOverEachKind exchanges AUTH packets of a size that does not go out at once, before the CONNACK.
func TestEnhancedAuthenticationOverEachKind(t *testing.T) {
	onEachKind(t, func(t *testing.T, kind string) {
		p := newTestListeners(t, nil)
		auth := append([]byte{0xF0, 0xB8, 0x17}, bytes.Repeat([]byte("a"), 3000)...)
		p.broker.setScript(func(v *brokerConn) {
			got := bytes.Clone(v.after)
			for i := range 5 {
				v.answer(auth)
				for len(got) < (i+1)*len(auth) {
					buf := make([]byte, 4096)
					n, err := v.conn.Read(buf)
					if got = append(got, buf[:n]...); err != nil {
						t.Errorf("behind %d bytes: %v", len(got), err)
						return
					}
				}
			}
			if !bytes.Equal(got, bytes.Repeat(auth, 5)) {
				t.Error("the broker got something else")
			}
			v.answer(append(bytes.Clone(accept5), 0xD0, 0))
			v.drain()
		})
		d := p.arrive(kind, entry{})
		_, _ = d.Write(packet5("a"))
		for range 5 {
			expect(t, d, auth)
			_, _ = d.Write(auth)
		}
		expect(t, d, append(bytes.Clone(accept5), 0xD0, 0))
		v := p.broker.seen()[0]
		_, _ = d.Write([]byte{0xC0, 0})
		eventually(t, "PINGREQ", func() bool { return bytes.Equal(v.got(), []byte{0xC0, 0}) })
		if n := p.metric("turnout_relayed_packets_total", "type", "pingreq"); n != 1 {
			t.Errorf("%v PINGREQs counted", n)
		}
	})
}

// TestWebSocketThatNeverCloses does not answer the close frame: it is gone all the same.
func TestWebSocketThatNeverCloses(t *testing.T) {
	for _, kind := range []string{"ws", "wss"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel() // it is given a while
			p := newTestListeners(t, nil)
			p.broker.setScript(func(v *brokerConn) { v.answer(accept5) }) // and closes
			d := p.arrive(kind, entry{})
			_, _ = d.Write(packet5("a"))
			expect(t, d, accept5)
			eventually(t, "no session", func() bool { return p.gw.Sessions() == 0 && p.metric("turnout_session_ends_total") == 1 })
			_, _ = io.Copy(io.Discard, d.frames().Conn)
		})
	}
}

// TestCloseWithReadersThatStopped closes a gateway whose devices take nothing any more: it does not wait for them, and no will is published.
func TestCloseWithReadersThatStopped(t *testing.T) {
	t.Parallel()
	p := newTestListeners(t, nil)
	const each = 3
	p.broker.setScript(func(v *brokerConn) {
		go func() {
			publish := append([]byte{0x30, 0xFF, 0x7F}, bytes.Repeat([]byte("p"), 16383)...)
			v.answer(accept5)
			for {
				if _, err := v.conn.Write(publish); err != nil {
					return
				}
			}
		}()
		v.drain()
	})
	for _, kind := range kinds {
		for i := range each {
			d := p.arrive(kind, entry{})
			_, _ = d.Write(packet5(fmt.Sprint(kind, i)))
			expect(t, d, accept5)
		}
	}
	eventually(t, "all of them stuck", func() bool {
		before := p.metric("turnout_relayed_bytes_total", "direction", "to_device")
		time.Sleep(20 * time.Millisecond) // what is looked at is that nothing moves
		return p.gw.Sessions() == each*len(kinds) && before == p.metric("turnout_relayed_bytes_total", "direction", "to_device")
	})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := p.gw.Close(ctx); err != nil {
		t.Error(err)
	}
	for _, v := range p.broker.seen() {
		eventually(t, "the end at the broker", v.isClosed)
		if !bytes.Equal(v.got(), []byte{0xE0, 0}) {
			t.Errorf("the broker got % x", v.got())
		}
	}
}

// TestCloseMeetsConnects closes gateways while devices connect: whoever got a CONNACK is told of the end, and the broker gets a DISCONNECT for each
// CONNECT that it has accepted.
func TestCloseMeetsConnects(t *testing.T) {
	t.Parallel()
	for range 40 {
		b := newBroker(t, "w1")
		tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
		tb.AddCluster("west", 1, b.change())
		tb.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"}})
		w := newTestGateway(t, tb, testConfig())
		const n = 24
		var devices sync.WaitGroup
		var mu sync.Mutex
		answered := 0
		for i := range n {
			c := w.dial()
			_, _ = c.Write(packet5(fmt.Sprint("d-", i)))
			devices.Go(func() {
				got, _ := io.ReadAll(c)
				_ = c.Close()
				mu.Lock()
				defer mu.Unlock()
				if bytes.HasPrefix(got, accept5) {
					answered++
					if !bytes.Equal(got[len(accept5):], disconnect5(0x8B)) {
						t.Errorf("a device got % x behind its CONNACK", got[len(accept5):])
					}
				}
			})
		}
		if err := w.gw.Close(t.Context()); err != nil {
			t.Error(err)
		}
		devices.Wait()
		for _, v := range b.seen() {
			eventually(t, "the end at the broker", v.isClosed)
			if !bytes.Equal(v.got(), []byte{0xE0, 0}) {
				t.Errorf("the broker got % x", v.got())
			}
		}
		if ended := int(w.metric("turnout_session_ends_total")); ended != w.results("accepted") || ended != answered {
			t.Errorf("%d accepted, %d answered, %d sessions accounted for", w.results("accepted"), answered, ended)
		}
	}
}

// TestDrainWaitsForThoseThatConnect drains while a device waits for its node: it gets to its end before the drain has.
func TestDrainWaitsForThoseThatConnect(t *testing.T) {
	p := newTestListeners(t, nil)
	answer := make(chan struct{})
	p.broker.setScript(func(v *brokerConn) { <-answer; v.accept() })
	d := p.arrive("tcp", entry{})
	_, _ = d.Write(packet5("a"))
	eventually(t, "CONNECT", func() bool { return len(p.broker.seen()) == 1 })
	done := make(chan error, 1)
	go func() { done <- p.gw.Drain(t.Context(), 0, "") }()
	eventually(t, "the drain to wait, or to be over", func() bool { return len(done) > 0 || waits("evict.CloseAllInTime(", "[select") })
	if len(done) > 0 {
		close(answer)
		t.Fatal("drained while a device is being connected")
	}
	close(answer)
	expect(t, d, append(bytes.Clone(accept5), disconnect5(0x9C)...))
	_ = d.Close()
}
