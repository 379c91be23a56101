package proxy

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// each runs f for 0 to n-1 on a few goroutines.
func each(n int, f func(i int)) {
	var wg sync.WaitGroup
	var next atomic.Int64
	for range 32 {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				f(i)
			}
		})
	}
	wg.Wait()
}

// serves runs a device through a listener and back out of it.
func (p *testListeners) serves(what string) {
	p.t.Helper()
	for _, kind := range kinds {
		d := p.arrive(kind, entry{})
		_, _ = d.Write(packet5("beside"))
		got := make([]byte, len(accept5))
		if _, err := io.ReadFull(d, got); err != nil || !bytes.Equal(got, accept5) {
			p.t.Fatalf("%s: %s: a device beside got % x, %v", what, kind, got, err)
		}
		_ = d.Close()
	}
}

func openDescriptors(t *testing.T) int {
	t.Helper()
	list, err := os.ReadDir("/dev/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(list)
}

// TestNoDescriptorIsLeft makes thousands of connections of each kind and breaks them at every point, from either side.
func TestNoDescriptorIsLeft(t *testing.T) {
	p := newTestListeners(t, nil)
	p.broker.setScript(func(v *brokerConn) {
		switch v.c.ClientID[0] {
		case 'h': // holds the CONNACK back until the device is gone
			v.drain()
		case 'r':
			_ = v.conn.(*net.TCPConn).SetLinger(0)
		case 'a':
			v.answer(accept5)
			_ = v.conn.(*net.TCPConn).SetLinger(0)
		default:
			v.accept()
		}
	})
	p.serves("at first")
	eventually(t, "nothing left", func() bool { return p.gw.sessions.Len() == 0 && p.gw.pendingCount.Load() == 0 })
	before := openDescriptors(t)
	const n = 5000
	each(n, func(i int) {
		kind := kinds[0]
		if i%24 < 4 {
			kind = kinds[i%4]
		}
		r := rand.New(rand.NewPCG(uint64(i), 1))
		if r.IntN(10) == 0 { // in front of MQTT
			raw, err := dialRaw(p.gw.Addrs()[kind].String())
			if err != nil {
				t.Error(err)
				return
			}
			_, _ = raw.Write([]byte("\x16\x03\x01\x00GET / HTTP")[:r.IntN(14)])
			_ = raw.(*net.TCPConn).SetLinger(r.IntN(2) - 1)
			_ = raw.Close()
			return
		}
		d, err := p.come(kind, entry{})
		if err != nil {
			t.Error(kind, err)
			return
		}
		packet := packet5(string("hraok"[r.IntN(5)]) + fmt.Sprint(i))
		cut := len(packet)
		if r.IntN(4) == 0 {
			cut = r.IntN(len(packet))
		}
		_, _ = d.Write(packet[:cut])
		if r.IntN(2) == 0 && cut == len(packet) && packet[15] != 'h' {
			_, _ = io.ReadFull(d, make([]byte, len(accept5)))
		}
		switch r.IntN(3) {
		case 0:
			_ = d.finish()
			_ = d.Close()
		case 1:
			_ = d.Close()
		default:
			d.reset()
		}
	})
	eventually(t, "nothing left", func() bool { return p.gw.sessions.Len() == 0 && p.gw.pendingCount.Load() == 0 })
	eventually(t, "all descriptors closed", func() bool { return openDescriptors(t) <= before })
	if n := p.gw.admission.Sessions(); n != 0 {
		t.Errorf("%d places are not given back", n)
	}
	p.serves("at last")
}

// TestCrowdThatSaysNothing opens up to 500 connections of each kind that send nothing, and as many that send one byte: all are gone at the deadline, and
// devices beside them are served all the time.
func TestCrowdThatSaysNothing(t *testing.T) {
	ca := newAuthority(t, "devices")
	cfg := everyKind(ca, nil)
	cfg.ConnectTimeout = 8 * time.Second
	w, b := oneCluster(t, cfg)
	p := &testListeners{testGateway: w, broker: b, ca: ca}
	p.serves("alone")
	n := 4000
	if raceEnabled { // all of them must be there before the deadline of the first
		n = 1000
	}
	heap := heapInUse()
	crowd, err := make([]net.Conn, n), make([]error, n)
	each(n, func(i int) {
		kind := kinds[i%4]
		if crowd[i], err[i] = dialRaw(p.gw.Addrs()[kind].String()); err[i] == nil && i%8 < 4 {
			_, err[i] = crowd[i].Write([]byte{map[string]byte{"tcp": 0x10, "tls": 0x16, "ws": 'G', "wss": 0x16}[kind]})
		}
	})
	for i, c := range crowd {
		if err[i] != nil {
			t.Fatal(err[i])
		}
		defer c.Close()
	}
	eventually(t, "most of them held", func() bool { return p.gw.pendingCount.Load() > int64(n*9/10) })
	limit := int64(16 << 10)
	if portableEngine() { // a goroutine with a buffer of 16 KiB reads from each connection
		limit = 32 << 10
	}
	if each := (heapInUse() - heap) / int64(n); each > limit {
		t.Errorf("%d bytes for each", each)
	}
	p.serves("in the crowd")
	for i, c := range crowd {
		_ = c.SetReadDeadline(time.Now().Add(patience))
		if got, err := io.ReadAll(c); len(got) > 0 && kinds[i%4] == "tcp" || os.IsTimeout(err) {
			t.Fatalf("%s: got % x, %v", kinds[i%4], got, err)
		}
	}
	eventually(t, "their results", func() bool { return p.results("timeout") == n && p.gw.pendingCount.Load() == 0 })
	p.serves("at last")
}

func heapInUse() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapInuse + m.StackInuse)
}

// TestReaderThatStops has devices of each kind that stop reading for ever while the broker publishes at full speed, and the same the other way
// round. The gateway's memory stays bounded, and neighbours on the same loops get their messages.
func TestReaderThatStops(t *testing.T) {
	publish := append([]byte{0x30, 0x80, 0x80, 0x01}, bytes.Repeat([]byte("p"), 16<<10)...)
	for _, from := range []string{"broker", "device"} {
		t.Run("flood from the "+from, func(t *testing.T) {
			p := newTestListeners(t, nil)
			heap := heapInUse()
			var flooded atomic.Int64 // bytes that were taken from the floods
			gone := make(chan struct{})
			flood := func(c io.Writer) {
				for {
					n, err := c.Write(publish)
					if flooded.Add(int64(n)); err != nil {
						return
					}
				}
			}
			p.broker.setScript(func(v *brokerConn) {
				switch {
				case v.c.ClientID[0] != 's':
					v.accept()
				case from == "broker":
					v.answer(accept5)
					flood(v.conn)
				default:
					v.answer(accept5)
					<-gone // reads nothing
				}
			})
			var stuck []*device
			var floods sync.WaitGroup
			for i := range 4 * runtime.GOMAXPROCS(0) * 4 { // of each kind several on each loop
				d := p.arrive(kinds[i%4], entry{})
				_ = d.SetDeadline(time.Time{})
				_, _ = d.Write(packet5(fmt.Sprint("s", i)))
				if from == "device" {
					expect(t, d, accept5)
					floods.Go(func() { flood(d) })
				}
				stuck = append(stuck, d)
			}
			eventually(t, "all stuck sessions", func() bool { return p.gw.Sessions() == len(stuck) })
			// Stuck is when nothing is taken any more between two rounds of the neighbours below.
			var near []*device
			var at []*brokerConn
			for i := range 8 {
				d := p.arrive(kinds[i%4], entry{})
				_, _ = d.Write(packet5(fmt.Sprint("n", i)))
				expect(t, d, accept5)
				near = append(near, d)
				for _, v := range p.broker.seen() {
					if string(v.c.ClientID) == fmt.Sprint("n", i) {
						at = append(at, v)
					}
				}
			}
			round := func() {
				for k, d := range near {
					_ = d.SetDeadline(time.Now().Add(patience)) // of this round: the buffers of all floods take a while to fill
					_, _ = d.Write(publish)
					go at[k].answer(publish)
					expect(t, d, publish)
					eventually(t, "a neighbour's message", func() bool {
						at[k].mu.Lock()
						defer at[k].mu.Unlock()
						if len(at[k].after) < len(publish) {
							return false
						}
						at[k].after = at[k].after[:0]
						return true
					})
				}
			}
			last, calm := int64(0), 0
			for rounds := 0; calm < 20; rounds++ {
				round()
				if now := flooded.Load(); now == 0 || now != last {
					last, calm = now, 0
				} else {
					calm++
				}
				if rounds > 5000 {
					t.Fatalf("%d bytes were taken for readers that read nothing", last)
				}
			}
			if each := (heapInUse() - heap) / int64(len(stuck)); each > 256<<10 {
				t.Errorf("%d bytes are in use for each of them", each)
			}
			round()
			close(gone)
			for _, d := range append(stuck, near...) {
				d.reset()
			}
			for _, v := range p.broker.seen() {
				_ = v.conn.Close()
			}
			floods.Wait()
			eventually(t, "nothing left", func() bool { return p.gw.sessions.Len() == 0 })
		})
	}
}
