package upstream

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/stub"
)

// node is a TCP server that answers the first bytes of each connection with a fixed text.
func node(t *testing.T, answer string, got chan<- []byte) string {
	t.Helper()
	return serving(t, func(conn net.Conn) { serveProbe(conn, answer, got) })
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
	synctest.Test(t, func(t *testing.T) {
		forbidden := network.Listen("tcp", netip.MustParseAddrPort("169.254.169.254:1883"))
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
			{"nobody listens", refusing(), ProbeSilent},
			{"no address", "", ProbeSilent},
			{"not allowed", stub.Serve(t, forbidden, stub.WriteAndClose("\x20\x02\x00\x00")), ProbeRefused},
			{"accepts and says nothing", node(t, "", nil), ProbeSilent},
		}
		for _, tt := range tests {
			if got := probeMQTT(t.Context(), loopback(t), &fsm.ClusterSpec{}, tt.address); got != tt.want {
				t.Errorf("%s: got %d, want %d", tt.name, got, tt.want)
			}
		}
	})
}

// What the probe sends, byte by byte.
func TestProbeBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
	})
}

// A node is asked as devices are brought to it: a live one must not pass for silent because it expects TLS or a PROXY header.
func TestProbeSpeaksAsTheSpecSays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := fakeTLS(t, nil) // for its certificate, which nobody here trusts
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
	})
}

// demanding is a node that wants the PROXY header and the TLS of the spec, and answers nothing else.
func demanding(t *testing.T, spec *fsm.ClusterSpec, config *tls.Config) string {
	t.Helper()
	return serving(t, stub.Demand(spec, config, func(conn net.Conn) { serveProbe(conn, "\x20\x02\x00\x00", nil) }))
}

func TestProbeAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
	})
}
