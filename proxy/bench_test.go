package proxy

import (
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// BenchmarkConnect is one device after the other: CONNECT, CONNACK, close.
func BenchmarkConnect(b *testing.B) {
	w, _ := oneCluster(b, testConfig())
	benchmarkConnect(b, w)
}

// BenchmarkConnectByName is the same for a node whose address is a name.
func BenchmarkConnectByName(b *testing.B) {
	_, port, _ := net.SplitHostPort(newBroker(b, "w1").addr())
	tb := tables.New(b, fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"})
	tb.AddCluster("west", 1, tables.Up("w1", "localhost:"+port))
	benchmarkConnect(b, newTestGateway(b, tb, testConfig()))
}

func benchmarkConnect(b *testing.B, w *testGateway) {
	addr := w.gw.Addrs()["mqtt"].String()
	b.ReportAllocs()
	i := 0
	ack := make([]byte, len(accept3))
	for b.Loop() {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			b.Fatal(err)
		}
		i++
		_, _ = c.Write(packet3(fmt.Sprintf("dev-%d", i%1000)))
		if _, err := io.ReadFull(c, ack); err != nil {
			b.Fatal(err)
		}
		_ = c.(*net.TCPConn).SetLinger(0)
		_ = c.Close()
	}
}
