package upstream

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// node is a TCP server that answers the first bytes of each connection with a fixed text.
func node(t *testing.T, answer string, got chan<- []byte) string {
	t.Helper()
	return serving(t, func(conn net.Conn) { serveProbe(conn, answer, got) })
}

// serving accepts one connection after the other, each of which serve closes, and returns the address.
func serving(t *testing.T, serve func(net.Conn)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	t.Cleanup(func() { l.Close(); <-done })
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			serve(conn)
		}
	}()
	return l.Addr().String()
}

func serveProbe(conn net.Conn, answer string, got chan<- []byte) {
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	first := make([]byte, 36)
	if _, err := io.ReadFull(conn, first); err != nil {
		return
	}
	_, _ = io.WriteString(conn, answer)
	rest, _ := io.ReadAll(conn)
	if got != nil {
		got <- append(first, rest...)
	}
}

func TestProbe(t *testing.T) {
	tests := []struct {
		name    string
		address string
		want    ProbeResult
	}{
		{"accepts", node(t, "\x20\x02\x00\x00", nil), ProbeAnswered},
		{"refuses", node(t, "\x20\x02\x00\x05", nil), ProbeAnswered},
		{"cannot serve", node(t, "\x20\x02\x00\x03", nil), ProbeAnswered},
		{"session present", node(t, "\x20\x02\x01\x00", nil), ProbeAnswered},
		{"HTTP", node(t, "HTTP/1.1 400 Bad Request\r\n\r\n", nil), ProbeSilent},
		{"reserved flags", node(t, "\x20\x02\x02\x00", nil), ProbeSilent},
		{"another length", node(t, "\x20\x03\x00\x00\x00", nil), ProbeSilent},
		{"another packet", node(t, "\xd0\x00\x00\x00", nil), ProbeSilent},
		{"half a CONNACK then closed", closing(t, "\x20\x02"), ProbeSilent},
		{"closed without a word", closing(t, ""), ProbeSilent},
		{"nobody listens", refusing(t), ProbeSilent},
		{"no address", "", ProbeSilent},
		{"not allowed", "169.254.169.254:1883", ProbeRefused},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := probeMQTT(t.Context(), loopback(t), &fsm.ClusterSpec{}, tt.address); got != tt.want {
				t.Fatalf("got %d, want %d", got, tt.want)
			}
		})
	}
	t.Run("accepts and says nothing", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if got := probeMQTT(ctx, loopback(t), &fsm.ClusterSpec{}, node(t, "", nil)); got != ProbeSilent {
			t.Fatalf("got %d", got)
		}
	})
}

// closing returns the address of a server that writes and closes.
func closing(t *testing.T, text string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	t.Cleanup(func() { l.Close(); <-done })
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(conn, text)
			_ = conn.Close()
		}
	}()
	return l.Addr().String()
}

// What the probe sends, byte by byte.
func TestProbeBytes(t *testing.T) {
	got := make(chan []byte, 2)
	address := node(t, "\x20\x02\x00\x00", got)
	ids := map[string]bool{}
	for range 2 {
		if probeMQTT(t.Context(), loopback(t), &fsm.ClusterSpec{}, address) != ProbeAnswered {
			t.Fatal("no answer")
		}
		b := <-got
		want := []byte{
			0x10, 34, // CONNECT, remaining length
			0, 4, 'M', 'Q', 'T', 'T', 4, // protocol name and level of 3.1.1
			0x02,  // clean session
			0, 10, // keep alive
			0, 22, // length of the client identifier
		}
		if !bytes.HasPrefix(b, want) || !strings.HasPrefix(string(b[14:]), "turnout-probe-") || !bytes.HasSuffix(b, []byte{0xE0, 0}) || len(b) != 38 {
			t.Fatalf("got % x", b)
		}
		ids[string(b[14:36])] = true
	}
	if len(ids) != 2 {
		t.Error("two probes have the same client identifier")
	}
}

// A node is asked as devices are brought to it: a live one must not pass for silent because it expects TLS or a PROXY header.
func TestProbeSpeaksAsTheSpecSays(t *testing.T) {
	server := httptest.NewTLSServer(nil) // for its certificate, which nobody here trusts
	defer server.Close()
	config := &tls.Config{Certificates: server.TLS.Certificates}
	for _, spec := range []fsm.ClusterSpec{
		{TLS: &fsm.UpstreamTLS{}}, {ProxyProtocol: fsm.ProxyV2}, {TLS: &fsm.UpstreamTLS{ServerName: "w1", CA: "file:/none"}, ProxyProtocol: fsm.ProxyV2},
	} {
		address := demanding(t, &spec, config)
		name := fmt.Sprintf("answer with TLS %t, header %q", spec.TLS != nil, spec.ProxyProtocol)
		waitFor(t, name, func() bool { return probeMQTT(t.Context(), loopback(t), &spec, address) == ProbeAnswered })
		if got := probeMQTT(t.Context(), loopback(t), &fsm.ClusterSpec{}, address); got != ProbeSilent {
			t.Errorf("%s: a plain probe got %d", name, got)
		}
	}
}

// demanding is a node that wants the PROXY header and the TLS of the spec, and answers nothing else.
func demanding(t *testing.T, spec *fsm.ClusterSpec, config *tls.Config) string {
	t.Helper()
	return serveBySpec(t, spec, config, func(conn net.Conn) { serveProbe(conn, "\x20\x02\x00\x00", nil) })
}

func serveBySpec(t *testing.T, spec *fsm.ClusterSpec, config *tls.Config, serve func(net.Conn)) string {
	t.Helper()
	return serving(t, func(conn net.Conn) {
		if spec.ProxyProtocol != fsm.ProxyNone && !tookHeader(conn) {
			_ = conn.Close()
			return
		}
		if spec.TLS != nil {
			conn = tls.Server(conn, config)
		}
		serve(conn)
	})
}

// tookHeader reads a PROXY header and tells whether it names the ends of the connection.
func tookHeader(conn net.Conn) bool {
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	got := make([]byte, 28)
	_, err := io.ReadFull(conn, got)
	want := []byte("\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x0C") // version 2, PROXY, TCP over IPv4, 12 bytes to come
	from, to := conn.RemoteAddr().(*net.TCPAddr), conn.LocalAddr().(*net.TCPAddr)
	want = append(append(want, from.IP.To4()...), to.IP.To4()...)
	want = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(want, uint16(from.Port)), uint16(to.Port))
	return err == nil && bytes.Equal(got, want)
}

func TestProbeAll(t *testing.T) {
	up, down := node(t, "\x20\x02\x00\x00", nil), closing(t, "")
	var nodes []fsm.Node
	for i := range 2 * probeParallel {
		n := fsm.Node{ID: fsm.NodeID(i + 1), Name: fsm.NodeName(rune('a' + i)), Address: up}
		if i%2 == 1 {
			n.Address = down
		}
		nodes = append(nodes, n)
	}
	got := probeAll(t.Context(), loopback(t), &fsm.ClusterSpec{}, nodes)
	for i, n := range nodes {
		if want := []ProbeResult{ProbeAnswered, ProbeSilent}[i%2]; got[n.Name] != want {
			t.Errorf("node %d: got %d, want %d", i, got[n.Name], want)
		}
	}
}
