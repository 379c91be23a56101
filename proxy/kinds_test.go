package proxy

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/gobwas/ws"
)

// kinds are the listeners of testListeners, by name.
var kinds = []string{"tcp", "tls", "ws", "wss"}

// testListeners is a gateway with a listener of each kind, in front of one broker.
type testListeners struct {
	*testGateway
	broker *broker
	ca     *authority
}

// everyKind is a configuration with a listener of each kind; edit may change each of them.
func everyKind(ca *authority, edit func(*ListenerConfig)) Config {
	cfg := testConfig()
	cert, key := ca.server(time.Time{})
	cfg.Listeners = nil
	for _, kind := range kinds {
		l := ListenerConfig{Name: kind, Address: "127.0.0.1:0"}
		if kind == "tls" || kind == "wss" {
			l.TLS = &TLSConfig{CertFile: cert, KeyFile: key, HandOver: usesMovableTLS(ca.t)}
		}
		if kind == "ws" || kind == "wss" {
			l.WebSocketPath = "/mqtt"
		}
		if edit != nil {
			edit(&l)
		}
		cfg.Listeners = append(cfg.Listeners, l)
	}
	return cfg
}

func newTestListeners(t testing.TB, edit func(*ListenerConfig)) *testListeners {
	t.Helper()
	ca := newAuthority(t, "devices")
	w, b := oneCluster(t, everyKind(ca, edit))
	return &testListeners{testGateway: w, broker: b, ca: ca}
}

// onEachKind runs a test for each kind of listener.
func onEachKind(t *testing.T, f func(t *testing.T, kind string)) {
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) { f(t, kind) })
	}
}

// entry is how a device comes in.
type entry struct {
	header []byte      // of the PROXY protocol
	tls    *tls.Config // nil: that of a device without a certificate
	offer  string      // subprotocol, mqtt when empty
	byByte bool        // PROXY header and upgrade are sent byte by byte
	frames *rand.Rand  // nil: one frame for each Write
}

// device is a connection of any kind: what is read and written is MQTT.
type device struct {
	net.Conn // the top layer
	tcp      *net.TCPConn
}

// reset breaks the connection.
func (d *device) reset() {
	_ = d.tcp.SetLinger(0)
	_ = d.tcp.Close()
}

// finish ends the stream towards the gateway in the way of its kind.
func (d *device) finish() error {
	return d.Conn.(interface{ CloseWrite() error }).CloseWrite()
}

// frames is the WebSocket of a device, nil when it has none.
func (d *device) frames() *wsDevice {
	f, _ := d.Conn.(*wsDevice)
	return f
}

// come opens a connection to a listener and goes through everything in front of MQTT.
func (p *testListeners) come(kind string, e entry) (*device, error) {
	raw, err := net.Dial("tcp", p.gw.Addrs()[kind].String())
	if err != nil {
		return nil, err
	}
	p.t.Cleanup(func() { _ = raw.Close() })
	_ = raw.SetDeadline(time.Now().Add(patience))
	d := &device{Conn: raw, tcp: raw.(*net.TCPConn)}
	if err := e.send(raw, e.header); err != nil {
		return nil, err
	}
	if kind == "tls" || kind == "wss" {
		cfg := e.tls
		if cfg == nil {
			cfg = &tls.Config{RootCAs: p.ca.roots(), ServerName: "mqtt.example.com"}
		}
		c := tls.Client(raw, cfg)
		if err := c.Handshake(); err != nil {
			return nil, err
		}
		d.Conn = c
	}
	if kind == "ws" || kind == "wss" {
		if d.Conn, err = upgrade(d.Conn, e); err != nil {
			return nil, err
		}
	}
	return d, nil
}

// arrive is come for a device that must get through.
func (p *testListeners) arrive(kind string, e entry) *device {
	p.t.Helper()
	d, err := p.come(kind, e)
	if err != nil {
		p.t.Fatalf("%s: %v", kind, err)
	}
	return d
}

// join connects a device and returns it with its visit at the broker.
func (p *testListeners) join(t testing.TB, kind string, e entry, packet, want []byte) (*device, *brokerConn) {
	t.Helper()
	n := len(p.broker.seen())
	d := p.arrive(kind, e)
	if _, err := d.Write(packet); err != nil {
		t.Fatal(err)
	}
	expect(t, d, want)
	return d, p.broker.seen()[n]
}

// connect sends a CONNECT over plain TCP and expects this answer.
func (p *testListeners) connect(packet, want []byte) *device {
	p.t.Helper()
	d := p.arrive("tcp", entry{})
	if _, err := d.Write(packet); err != nil {
		p.t.Fatal(err)
	}
	expect(p.t, d, want)
	return d
}

func (e *entry) send(c net.Conn, b []byte) error {
	if !e.byByte {
		_, err := c.Write(b)
		return err
	}
	for i := range b {
		if _, err := c.Write(b[i : i+1]); err != nil {
			return err
		}
	}
	return nil
}

// upgradeRequest is what a device sends to open a WebSocket; extra are further lines.
func upgradeRequest(path, offer, extra string) []byte {
	return fmt.Appendf(nil, "GET %s HTTP/1.1\r\nHost: gw\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"+
		"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: %s\r\n%s\r\n", path, offer, extra)
}

func upgrade(c net.Conn, e entry) (*wsDevice, error) {
	if e.offer == "" {
		e.offer = "mqtt"
	}
	if err := e.send(c, upgradeRequest("/mqtt", e.offer, "")); err != nil {
		return nil, err
	}
	w := &wsDevice{Conn: c, in: bufio.NewReader(c), random: e.frames}
	var head []byte
	for !bytes.HasSuffix(head, []byte("\r\n\r\n")) {
		line, err := w.in.ReadBytes('\n')
		if err != nil {
			return nil, err
		}
		head = append(head, line...)
	}
	if !bytes.HasPrefix(head, []byte("HTTP/1.1 101 ")) || !bytes.Contains(head, []byte("Sec-WebSocket-Protocol: "+e.offer+"\r\n")) {
		return nil, fmt.Errorf("upgrade: %q", head)
	}
	return w, nil
}

// wsDevice is the WebSocket of a device.
type wsDevice struct {
	fragmented bool // a message is open: continuation frames follow
	net.Conn
	in     *bufio.Reader
	random *rand.Rand // nil: one frame for each Write
	rest   int64      // of the frame being read

	mu    sync.Mutex // guards writing and what follows
	open  bool       // a fragmented message is
	pongs [][]byte
	code  ws.StatusCode // of the close frame that came
	said  bool          // a close frame was sent
}

// clientFrame is a masked frame.
func clientFrame(op ws.OpCode, fin bool, payload []byte) []byte {
	f := ws.NewFrame(op, fin, bytes.Clone(payload))
	b, err := ws.CompileFrame(ws.MaskFrameInPlace(f))
	if err != nil {
		panic(err) // of a bytes.Buffer
	}
	return b
}

// Write sends p in one binary frame, or in random ones with pings in between.
func (w *wsDevice) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.random == nil {
		_, err := w.Conn.Write(clientFrame(ws.OpBinary, true, p))
		return len(p), err
	}
	var out []byte
	for rest := p; len(rest) > 0 || w.open; {
		n := min(len(rest), w.random.IntN(1<<w.random.IntN(16)))
		fin, op := w.random.IntN(3) == 0 || n == len(rest), ws.OpBinary
		if w.open {
			op = ws.OpContinuation
		}
		out = append(out, clientFrame(op, fin, rest[:n])...)
		rest, w.open = rest[n:], !fin
		if w.random.IntN(8) == 0 {
			out = append(out, clientFrame(ws.OpPing, true, []byte("between"))...)
		}
	}
	_, err := w.Conn.Write(out)
	return len(p), err
}

// Read gives the payload of binary frames.
func (w *wsDevice) Read(p []byte) (int, error) {
	for w.rest == 0 {
		h, err := ws.ReadHeader(w.in)
		if err != nil {
			return 0, err
		}
		state := ws.StateClientSide
		if w.fragmented {
			state = state.Set(ws.StateFragmented)
		}
		if err := ws.CheckHeader(h, state); err != nil {
			return 0, err
		}
		if !h.OpCode.IsControl() {
			w.rest, w.fragmented = h.Length, !h.Fin
			continue
		}
		payload := make([]byte, h.Length)
		if _, err := io.ReadFull(w.in, payload); err != nil {
			return 0, err
		}
		if err := w.control(h.OpCode, payload); err != nil {
			return 0, err
		}
	}
	n, err := w.in.Read(p[:min(int64(len(p)), w.rest)])
	w.rest -= int64(n)
	return n, err
}

func (w *wsDevice) control(op ws.OpCode, payload []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch op {
	case ws.OpPong:
		w.pongs = append(w.pongs, payload)
	case ws.OpPing:
		_, err := w.Conn.Write(clientFrame(ws.OpPong, true, payload))
		return err
	case ws.OpClose:
		w.code, _ = ws.ParseCloseFrameData(payload)
		if !w.said {
			w.said = true
			_, _ = w.Conn.Write(clientFrame(ws.OpClose, true, payload))
		}
		return io.EOF
	}
	return nil
}

// CloseWrite sends a close frame.
func (w *wsDevice) CloseWrite() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.said = true
	_, err := w.Conn.Write(clientFrame(ws.OpClose, true, ws.NewCloseFrameBody(ws.StatusNormalClosure, "")))
	return err
}

// closedWith is the code of the close frame that came, 0 for none.
func (w *wsDevice) closedWith() ws.StatusCode {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.code
}

// ended reads everything up to the end and tells whether it was one in order: an end of stream, or a close frame.
func (d *device) ended() (got []byte, inOrder bool) {
	got, err := io.ReadAll(d)
	if f := d.frames(); f != nil {
		return got, f.closedWith() != 0
	}
	return got, err == nil || errors.Is(err, io.EOF)
}

// newBrokerBehind is a broker whose connections come out of a listener that wraps the one for TCP.
func newBrokerBehind(t testing.TB, name string, wrap func(net.Listener) net.Listener) *broker {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &broker{t: t, name: name, conns: map[net.Conn]bool{}, ln: wrap(ln)}
	b.wg.Go(func() { b.accept(b.ln) })
	t.Cleanup(b.stop)
	return b
}

func dialRaw(addr string) (net.Conn, error) { return net.DialTimeout("tcp", addr, patience) }
