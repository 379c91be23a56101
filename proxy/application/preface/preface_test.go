package preface

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/turnout-mqtt/turnout/proxy/proxyheader"
)

// scriptedConn is a client at 127.0.0.1 that has sent everything.
type scriptedConn struct {
	net.Conn
	in  io.Reader
	out bytes.Buffer
}

func (c *scriptedConn) Read(p []byte) (int, error)  { return c.in.Read(p) }
func (c *scriptedConn) Write(p []byte) (int, error) { return c.out.Write(p) }
func (c *scriptedConn) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}
}

const (
	header  = "PROXY TCP4 192.0.2.1 192.0.2.2 1000 1884\r\n"
	upgrade = "GET /mqtt HTTP/1.1\r\nHost: h\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" +
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n" +
		"Sec-WebSocket-Protocol: mqtt\r\nX-Real-IP: 192.0.2.9\r\n\r\n"
	// "a", a ping and "b" in one message, an empty message, and "c". The masks are 1111.
	frames = "\x02\x811111P" + "\x89\x811111A" + "\x80\x811111S" + "\x82\x801111" + "\x82\x811111R"
)

var options = Options{
	ProxyProtocol: proxyheader.Require, Trusted: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")},
	WebSocketPath: "/mqtt", ForwardedHeader: "X-Real-IP",
	Forwarders: []netip.Prefix{netip.MustParsePrefix("192.0.2.1/32")},
}

func TestAllSteps(t *testing.T) {
	const sent = header + upgrade + frames
	for _, in := range []io.Reader{strings.NewReader(sent), iotest.OneByteReader(strings.NewReader(sent))} {
		conn := &scriptedConn{in: in}
		c, err := options.Accept(conn)
		if err != nil || c.Remote.String() != "192.0.2.9:1000" {
			t.Fatal(c.Remote, err)
		}
		if got, err := io.ReadAll(c); string(got) != "abc" {
			t.Fatalf("read %q, %v", got, err)
		}
		_, _ = c.Write([]byte("\xd0\x00\xd0\x00"))
		if !strings.HasSuffix(conn.out.String(), "\r\n\r\n\x8a\x01p\x82\x02\xd0\x00\x82\x02\xd0\x00") {
			t.Fatalf("want a pong and a frame for each packet, got %q", &conn.out)
		}
	}
}

func TestRefusals(t *testing.T) {
	for sent, want := range map[string]string{
		upgrade: "PROXY header",
		header + strings.Replace(upgrade, "/mqtt", "/x", 1): "404",
		header + "GET /" + strings.Repeat("x", 1<<16):       "400",
		header + upgrade + "\x81\x811111P":                  "not binary",
		header + upgrade + "\x82\x01a":                      "masked",
	} {
		c, err := options.Accept(&scriptedConn{in: strings.NewReader(sent)})
		if err == nil {
			_, err = io.ReadAll(c)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	untrusted := Options{ProxyProtocol: proxyheader.Require, Trusted: options.Forwarders}
	if _, err := untrusted.Accept(&scriptedConn{in: strings.NewReader(header)}); err == nil {
		t.Error("took a header from an untrusted source")
	}
}

func FuzzAccept(f *testing.F) {
	f.Add(header+upgrade, frames)
	f.Fuzz(func(t *testing.T, head, rest string) {
		if c, err := options.Accept(&scriptedConn{in: strings.NewReader(head + rest)}); err == nil {
			if got, _ := io.ReadAll(c); len(got) > len(head+rest) {
				t.Fatalf("read %d bytes", len(got))
			}
		}
	})
}
