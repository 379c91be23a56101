//go:build linux

package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gobwas/ws"
	"golang.org/x/sys/unix"
)

// sink is a layer that only keeps what is written.
type sink struct{ got []byte }

func (s *sink) read([]byte) (int, error) { return 0, errAgain }
func (s *sink) write(p []byte) error     { s.got = append(s.got, p...); return nil }

// feed gives in to a fresh peer of a broker, in pieces of at most size bytes, and returns what it answered, what it counted, and whether the
// connection still lived.
func feed(in []byte, size int, echo bool) (answer []byte, seen nodeStats, open bool) {
	out := &sink{}
	a := &acceptor{b: &broker{brokerOptions: brokerOptions{echo: echo}}, node: &node{}}
	a.mask = unix.EPOLLIN
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC) // any descriptor will do
	if err != nil {
		panic(err)
	}
	p := &peer{a: a, stage: stageConnect}
	p.attach(&loop{}, fd, p)
	p.top = out
	defer p.close()
	for len(in) > 0 && p.isOpen {
		n := min(size, len(in))
		p.take(bytes.Clone(in[:n]))
		in = in[n:]
	}
	return out.got, a.seen, p.isOpen
}

const (
	connect311 = "\x10\x12\x00\x04MQTT\x04\x02\x00\x3C\x00\x06m-0417"
	connect5   = "\x10\x13\x00\x04MQTT\x05\x02\x00\x3C\x00\x00\x06m-0417"
)

// Each conversation gives the same answers whole, byte by byte and in other pieces.
func TestBrokerAnswers(t *testing.T) {
	long := strings.Repeat("p", 300)
	for _, c := range []struct {
		name, in, want string
		echo, open     bool
		check          func(s nodeStats) bool
	}{
		{"3.1.1", connect311, "\x20\x02\x00\x00", false, true, func(s nodeStats) bool { return s.Connects == 1 && s.Sessions == 1 }},
		{"3.1", "\x10\x14\x00\x06MQIsdp\x03\x02\x00\x3C\x00\x06m-0417", "\x20\x02\x00\x00", false, true, nil},
		{"5.0", connect5, "\x20\x03\x00\x00\x00", false, true, nil},
		{"5.0, no identifier", "\x10\x0D\x00\x04MQTT\x05\x02\x00\x3C\x00\x00\x00", "\x20\x0C\x00\x00\x09\x12\x00\x06auto-1", false, true, nil},
		{"level 9", "\x10\x12\x00\x04MQTT\x09\x02\x00\x3C\x00\x06m-0417", "\x20\x02\x00\x01", false, false, func(s nodeStats) bool { return s.Refused == 1 }},
		{"no MQTT", "GET / HTTP/1.1\r\n\r\n", "", false, false, func(s nodeStats) bool { return s.Refused == 1 && s.Sessions == 0 }},
		{"ping", connect311 + "\xC0\x00\xC0\x00", "\x20\x02\x00\x00\xD0\x00\xD0\x00", false, true, func(s nodeStats) bool { return s.Pings == 2 }},
		{"QoS 0", connect311 + "\x30\x05\x00\x01thi", "\x20\x02\x00\x00", false, true, func(s nodeStats) bool { return s.Messages == 1 }},
		{"QoS 1", connect311 + "\x32\x07\x00\x01t\x01\x02hi", "\x20\x02\x00\x00\x40\x02\x01\x02", false, true, nil},
		{"QoS 1, long", connect311 + "\x32\xB1\x02\x00\x01t\x01\x02" + long + "\xC0\x00", "\x20\x02\x00\x00\x40\x02\x01\x02\xD0\x00", false, true, nil},
		{"QoS 2", connect311 + "\x34\x07\x00\x01t\x01\x02hi\x62\x02\x01\x02", "\x20\x02\x00\x00\x50\x02\x01\x02\x70\x02\x01\x02", false, true, nil},
		{"QoS 3", connect311 + "\x36\x07\x00\x01t\x01\x02hi", "\x20\x02\x00\x00", false, false, func(s nodeStats) bool { return s.Violations == 1 && s.Dropped == 1 }},
		{"topic past the packet", connect311 + "\x30\x05\x00\x09thi", "\x20\x02\x00\x00", false, false, nil},
		{"subscribe", connect311 + "\x82\x0A\x00\x0A\x00\x01a\x01\x00\x01b\x02",
			"\x20\x02\x00\x00\x90\x04\x00\x0A\x00\x00", false, true, func(s nodeStats) bool { return s.Subscribes == 1 }},
		{"subscribe 5.0", connect5 + "\x82\x07\x00\x0A\x00\x00\x01a\x01", "\x20\x03\x00\x00\x00\x90\x04\x00\x0A\x00\x00", false, true, nil},
		{"subscribe to nothing", connect311 + "\x82\x02\x00\x0A", "\x20\x02\x00\x00", false, false, nil},
		{"filter past the packet", connect311 + "\x82\x06\x00\x0A\x00\x09a\x01", "\x20\x02\x00\x00", false, false, nil},
		{"unsubscribe", connect311 + "\xA2\x05\x00\x0A\x00\x01a", "\x20\x02\x00\x00\xB0\x02\x00\x0A", false, true, nil},
		{"unsubscribe 5.0", connect5 + "\xA2\x06\x00\x0A\x00\x00\x01a", "\x20\x03\x00\x00\x00\xB0\x04\x00\x0A\x00\x00", false, true, nil},
		{"echo", connect311 + "\x82\x06\x00\x0A\x00\x01t\x01\x33\x07\x00\x01t\x01\x02hi",
			"\x20\x02\x00\x00\x90\x03\x00\x0A\x00\x40\x02\x01\x02\x30\x05\x00\x01thi", true, true, func(s nodeStats) bool { return s.Echoed == 1 }},
		{"echo of QoS 0", connect311 + "\x82\x06\x00\x0A\x00\x01t\x01\x31\x05\x00\x01thi", "\x20\x02\x00\x00\x90\x03\x00\x0A\x00\x30\x05\x00\x01thi", true, true, nil},
		{"no echo before SUBSCRIBE", connect311 + "\x30\x05\x00\x01thi", "\x20\x02\x00\x00", true, true, nil},
		{"second CONNECT", connect311 + connect311, "\x20\x02\x00\x00", false, false, func(s nodeStats) bool { return s.Violations == 1 && s.Sessions == 0 }},
		{"five length bytes", connect311 + "\x32\xFF\xFF\xFF\xFF\x01", "\x20\x02\x00\x00", false, false, nil},
		{"DISCONNECT", connect311 + "\xE0\x00\xC0\x00", "\x20\x02\x00\x00", false, false, func(s nodeStats) bool { return s.Disconnects == 1 && s.Sessions == 0 }},
		{"will", "\x10\x18\x00\x04MQTT\x04\x06\x00\x3C\x00\x06m-0417\x00\x01w\x00\x01x\x00", "\x20\x02\x00\x00", false, false,
			func(s nodeStats) bool { return s.WillsDue == 1 }},
	} {
		for _, size := range []int{1, 2, 3, 7, 1 << 20} {
			got, seen, open := feed([]byte(c.in), size, c.echo)
			if string(got) != c.want || open != c.open || c.check != nil && !c.check(seen) {
				t.Errorf("%s in pieces of %d: % X, open %v, %+v", c.name, size, got, open, seen)
			}
		}
	}
}

// FuzzBroker: whatever comes, how it was cut makes no difference.
func FuzzBroker(f *testing.F) {
	f.Add([]byte(connect311+"\x82\x06\x00\x0A\x00\x01t\x01\x33\x07\x00\x01t\x01\x02hi\xC0\x00\x62\x02\x01\x02\xE0\x00"), uint8(3), true)
	f.Add([]byte(connect5+"\x82\x07\x00\x0A\x00\x00\x01a\x01\x32\x81\x80\x80\x01\x00\x01t\x01\x02"), uint8(1), false)
	f.Add([]byte("\x10\xFF\xFF\xFF\x7F"), uint8(1), false)
	f.Fuzz(func(t *testing.T, in []byte, size uint8, echo bool) {
		whole, wholeSeen, wholeOpen := feed(in, len(in)+1, echo)
		cut, cutSeen, cutOpen := feed(in, int(size)+1, echo)
		if !bytes.Equal(whole, cut) || wholeSeen != cutSeen || wholeOpen != cutOpen {
			t.Fatalf("whole % X %+v %v\ncut % X %+v %v", whole, wholeSeen, wholeOpen, cut, cutSeen, cutOpen)
		}
	})
}

// unframed gives in to a client's WebSocket layer in pieces and returns data, answers and whether it was refused.
func unframed(in []byte, size int) (data, answers []byte, refused bool) {
	out := &sink{}
	w := &wsLayer{c: &conn{}, lower: out}
	for len(in) > 0 {
		chunk := bytes.Clone(in[:min(size, len(in))])
		in = in[len(chunk):]
		kept, err := w.unframe(chunk)
		data = append(data, chunk[:kept]...)
		if err != nil {
			return data, out.got, true
		}
	}
	return data, out.got, false
}

func FuzzUnframe(f *testing.F) {
	var in bytes.Buffer
	_ = ws.WriteFrame(&in, ws.NewFrame(ws.OpBinary, false, []byte("ab")))
	_ = ws.WriteFrame(&in, ws.NewPingFrame([]byte("?")))
	_ = ws.WriteFrame(&in, ws.NewFrame(ws.OpContinuation, true, bytes.Repeat([]byte("c"), 70000)))
	_ = ws.WriteFrame(&in, ws.NewPingFrame(nil))
	_ = ws.WriteFrame(&in, ws.NewCloseFrame(nil))
	whole, answers, refused := unframed(in.Bytes(), in.Len())
	if len(whole) != 70002 || len(answers) != 7+6 || !refused {
		f.Fatalf("%d bytes of data, answers % X, ended %v", len(whole), answers, refused)
	}
	f.Add(in.Bytes()[:20], uint8(0))
	f.Add([]byte("\x82\x80\x00\x00\x00\x00"), uint8(0)) // masked by a server
	f.Add([]byte("\x81\x01a"), uint8(1))                // text
	f.Add([]byte("\xC2\x01a"), uint8(1))                // compressed
	f.Add([]byte("\x89\x7E\x01\x00"), uint8(1))         // long ping
	f.Add([]byte("\x82\x7F\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF"), uint8(2))
	f.Fuzz(func(t *testing.T, in []byte, size uint8) {
		whole, answers, refused := unframed(in, len(in)+1)
		cut, cutAnswers, cutRefused := unframed(in, int(size)+1)
		if !bytes.Equal(whole, cut) || !bytes.Equal(answers, cutAnswers) || refused != cutRefused {
			t.Fatalf("whole % X, % X, %v\ncut % X, % X, %v", whole, answers, refused, cut, cutAnswers, cutRefused)
		}
	})
}

func TestUnframeRefuses(t *testing.T) {
	for _, in := range []string{"\x82\x80\x00\x00\x00\x00", "\x81\x01a", "\xC2\x01a", "\x89\x7E\x01\x00", "\x83\x00", "\x09\x00"} {
		if _, _, refused := unframed([]byte(in), 1); !refused {
			t.Errorf("% X passes", in)
		}
	}
}

// The most in any second, not in any second of the clock.
func TestWindow(t *testing.T) {
	const second = int64(time.Second)
	var w window
	for _, at := range []int64{0, second / 2, second - 1, second, second + 1, second * 3 / 2, second*3/2 + 1, 4 * second} {
		w.add(at)
	}
	if got := w.most(); got != 5 { // the second that ends just behind 1.5 s has all but the first two and the last
		t.Errorf("%d", got)
	}
	for i := range int64(5000) {
		w.add(10*second + i)
	}
	if got := w.most(); got != 5000 {
		t.Errorf("%d", got)
	}
	if w.add(100 * second); len(w.at)-w.head != 1 {
		t.Errorf("%d are kept", len(w.at)-w.head)
	}
}

// Hostile peers cost a bounded buffer and a bounded time, and others are served meanwhile.
func TestBrokerHostile(t *testing.T) {
	b := startBroker(t, brokerOptions{})
	c, err := net.Dial("tcp", b.addresses()[0])
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Write([]byte("\x10\xFF\xFF\xFF\x7F\x00\x04MQTT\x05")); err != nil { // a CONNECT of 256 MB
		t.Fatal(err)
	}
	_ = c.SetReadDeadline(time.Now().Add(20 * time.Second))
	if answer, err := io.ReadAll(c); err != nil || string(answer) != "\x20\x03\x00\x95\x00" {
		t.Errorf("% X, %v", answer, err)
	}
	if s := eventually(t, b, "refused", func(s nodeStats) bool { return s.Refused == 1 }); s.Connects != 0 {
		t.Errorf("%+v", s)
	}
}

// Each address is a node of its own in the statistics.
func TestNodesAreCountedByThemselves(t *testing.T) {
	b := startBroker(t, brokerOptions{listen: []string{"127.0.0.1:0", "127.0.0.1:0"}, loopCount: 2, name: "pair"})
	for i, n := range []int{3, 5} {
		for range n {
			c, err := net.Dial("tcp", b.addresses()[i])
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.Write([]byte(connect311)); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(c, make([]byte, 4)); err != nil {
				t.Fatal(err)
			}
		}
	}
	s := b.stats()
	if s.Name != "pair" || s.Nodes[0].Connects != 3 || s.Nodes[1].Connects != 5 || s.Total.Connects != 8 || s.Total.Sessions != 8 ||
		s.Nodes[0].MaxConnectsPerSecond > 3 || s.Total.MaxConnectsPerSecond > 8 || s.Total.MaxConnectsPerSecond < 1 {
		t.Errorf("%+v", s)
	}
}

// quietPort is an address that nobody listens at, with a port below those that the kernel gives to others meanwhile.
func quietPort(t *testing.T) string {
	t.Helper()
	for range 1000 {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", 20_000+rand.IntN(12_000)))
		if err == nil {
			l.Close()
			return l.Addr().String()
		}
	}
	t.Fatal("no port is free")
	return ""
}

// The program as a whole: it says where it listens, answers over HTTP and signals, and ends with what it has seen.
func TestBrokerProgram(t *testing.T) {
	t.Parallel()
	binary := t.TempDir() + "/turnout-bench"
	if out, err := exec.Command("go", "build", "-o", binary, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	statsAddress := quietPort(t)
	cmd := exec.Command(binary, "broker", "--listen", "127.0.0.1:0", "--stats", statsAddress)
	cmd.Stderr = os.Stderr
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cmd.Process.Kill() }()
	lines := bufio.NewScanner(stdout)
	if !lines.Scan() || !strings.HasPrefix(lines.Text(), "LISTENING 127.0.0.1:") {
		t.Fatalf("first line %q", lines.Text())
	}
	target := strings.TrimPrefix(lines.Text(), "LISTENING ")
	load := exec.Command(binary, "load", "publish", "--target", target, "--clients", "7", "--duration", "1s")
	if out, err := load.CombinedOutput(); err != nil || !strings.HasPrefix(string(out), "READY 7\n") {
		t.Fatalf("%v: %s", err, out)
	}
	answer, err := http.Get("http://" + statsAddress + "/")
	if err != nil {
		t.Fatal(err)
	}
	var s brokerStats
	err = json.NewDecoder(answer.Body).Decode(&s)
	answer.Body.Close()
	if err != nil || s.Total.Connects != 7 || s.Total.Messages == 0 || s.CPUSeconds <= 0 {
		t.Errorf("%+v, %v", s, err)
	}
	for _, sig := range []os.Signal{syscall.SIGUSR1, syscall.SIGTERM} {
		if err := cmd.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
		var s brokerStats
		if !lines.Scan() || json.Unmarshal(lines.Bytes(), &s) != nil || s.Total.Connects != 7 {
			t.Errorf("after %v: %q", sig, lines.Text())
		}
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}

func TestCPUTimeAgreesWithRusage(t *testing.T) {
	const rounding = 2 * time.Microsecond // getrusage cuts off user and system time
	before := ownCPU()
	got, err := readCPUTime(os.Getpid())
	if after := ownCPU(); err != nil || got < before || got > after+rounding {
		t.Errorf("%v, %v; want %v to %v", got, err, before, after)
	}
	const abovePIDLimit = 1<<22 + 1
	if _, err := readCPUTime(abovePIDLimit); err == nil {
		t.Error("a process that cannot exist has CPU time")
	}
}

func TestProcParsing(t *testing.T) {
	if rss, err := parseStatus("Name:\tx\nRssAnon:\t    3660 kB\nRssFile:\t 1 kB\n"); err != nil || rss != 3660<<10 {
		t.Errorf("%d bytes, %v", rss, err)
	}
	if rss, err := parseStatus("Name:\tx\n"); err != nil || rss != 0 {
		t.Errorf("%d bytes, %v", rss, err)
	}
}

// The shares of all workers are everybody once.
func TestShares(t *testing.T) {
	for _, n := range []int{1, 7, 64, 1000} {
		seen := map[int]bool{}
		for i := range 7 {
			s := share{index: i, count: 7}
			for j := range s.of(n) {
				seen[s.client(j)] = true
			}
		}
		if len(seen) != n || seen[n] {
			t.Errorf("%d of %d", len(seen), n)
		}
	}
}

func TestClientIDs(t *testing.T) {
	r := &recipe{plan: &plan{ClientIDPrefix: "b-"}}
	for i, want := range map[int]string{0: "b-000000", 7: "b-000007", 12345: "b-012345", 100000: "b-100000", 9999999: "b-9999999"} {
		if got := string(r.appendClientID(nil, i)); got != want {
			t.Errorf("%d: %s, want %s", i, got, want)
		}
	}
}

// Operations of a schedule are due at whole milliseconds, at the rate, and none is forgotten when nobody asks for a while.
func TestSchedule(t *testing.T) {
	s := schedule{start: 5_000_000, rate: 2500}
	due, last := 0, int64(0)
	for now := s.start; now <= s.start+int64(time.Second); now += 3_300_000 {
		for {
			at, ok := s.next(now)
			if at < last || (at-s.start)%int64(time.Millisecond) != 0 || ok == (at > now) {
				t.Fatalf("due at %d, %v, at %d", at, ok, now)
			}
			if !ok {
				break
			}
			due, last = due+1, at
		}
	}
	if due < 2490 || due > 2501 {
		t.Errorf("%d in a second", due)
	}
}
