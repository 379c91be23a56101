package proxy

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/dial"
)

// TestGatewayCountsItsPorts looks at the sessions of a gateway.
func TestGatewayCountsItsPorts(t *testing.T) {
	// The kernel also lists what earlier tests left in TIME_WAIT, so the broker gets an address of its own.
	host := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
	b := newBrokerAt(t, "w1", host)
	w := gatewayBefore(t, b, testConfig())
	// Connections to the same port of another host do not count.
	stranger, err := net.Listen("tcp", strings.Replace(b.addr(), host, "127.255.0.1", 1))
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	for range 7 {
		conn, err := net.Dial("tcp", stranger.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	for i := range 3 {
		w.connect(packet3(fmt.Sprint("dev-", i)), accept3)
	}
	if text := w.gw.CheckSourcePorts(time.Now()); text != "" {
		t.Error(text)
	}
	low, high := dial.PortRange()
	if got, want := w.metric("turnout_source_ports_used_ratio"), 3/float64(int(high)-int(low)+1); got != want {
		t.Errorf("share %v, want %v", got, want)
	}
}
