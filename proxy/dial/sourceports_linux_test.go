package dial

import (
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
)

// ownHost returns a loopback address to which nothing else connects. The kernel also lists what earlier tests left in
// TIME_WAIT, and gives their ports again.
func ownHost() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
}

// TestSourcePortsAreCounted connects to nodes over IPv4 and IPv6. Sessions count, and so do connections that this side
// has closed first.
func TestSourcePortsAreCounted(t *testing.T) {
	low, high := PortRange()
	var ports []uint16
	want := map[portPair]int{}
	for i, host := range []string{ownHost(), ownHost(), "::1"} {
		ln, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		to := ln.Addr().(*net.TCPAddr).AddrPort()
		if ports = append(ports, to.Port()); i == 1 {
			continue // nobody connects to it
		}
		for k := range 4 {
			c, err := net.Dial("tcp", to.String())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			want[portPair{c.LocalAddr().(*net.TCPAddr).AddrPort().Addr(), to}]++
			if peer, err := ln.Accept(); err != nil {
				t.Fatal(err)
			} else if k%2 == 0 {
				_ = c.Close()
				_ = peer.Close()
			} else {
				defer peer.Close()
			}
		}
	}
	for _, some := range [][]uint16{ports[:1], slices.Sorted(slices.Values(ports))} {
		got, err := connectionsTo(some, low, high)
		if err != nil {
			t.Fatal(err)
		}
		for pair, n := range want {
			if listed := pair.to.Port() == ports[0] || len(some) > 1; listed && got[pair] != n || !listed && got[pair] != 0 {
				t.Errorf("%d ports asked for: %d connections %v, want %d", len(some), got[pair], pair, n)
			}
		}
	}
}
