package dial

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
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
	want, before := map[portPair]int{}, readTCPTotals()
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
	if after := readTCPTotals(); after.opened < before.opened+16 || after.sockets < 8 {
		t.Errorf("8 connections changed the totals from %+v to %+v", before, after)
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

func TestSourcePortsAreRecountedAfterChanges(t *testing.T) {
	topo := &fsm.Topology{} // has no nodes, so a new count finds nothing
	last := countInputs{topo, 1, 10000, tcpTotals{opened: 900, sockets: 500}}
	for name, tc := range map[string]struct {
		in      countInputs
		used    int
		recount bool
	}{
		"no change":       {last, 100, false},
		"a few probes":    {countInputs{topo, 1, 10000, tcpTotals{910, 505}}, 100, false},
		"opened":          {countInputs{topo, 1, 10000, tcpTotals{960, 560}}, 100, true},
		"closed":          {countInputs{topo, 1, 10000, tcpTotals{900, 440}}, 100, true},
		"replaced":        {countInputs{topo, 1, 10000, tcpTotals{960, 500}}, 100, true},
		"counter wrapped": {countInputs{topo, 1, 10000, tcpTotals{3, 500}}, 100, true},
		"unknown totals":  {countInputs{topo, 1, 10000, tcpTotals{}}, 100, true},
		"new range":       {countInputs{topo, 1, 9000, last.totals}, 100, true},
		"new topology":    {countInputs{&fsm.Topology{}, 1, 10000, last.totals}, 100, true},
		"nearly short":    {last, 7960, true},
		"short":           {last, 9000, true},
	} {
		now := time.Now()
		p := SourcePorts{counted: &portCount{last, map[portPair]int{{}: tc.used}}}
		p.describeShortage(p.counted.used, last.rangeSize(), now)
		p.NoteDialError(syscall.EADDRNOTAVAIL, now) // is reported with or without a count
		if text, err := p.checkInputs(tc.in, now); text == "" || err != nil || (p.InUse() == 0) != tc.recount {
			t.Errorf("%s: %q, %v, share %v", name, text, err, p.InUse())
		}
	}
}

func TestTCPTotalsAreParsed(t *testing.T) {
	const (
		snmp     = "Tcp: RtoAlgorithm RtoMin RtoMax MaxConn ActiveOpens PassiveOpens AttemptFails\nTcp: 1 200 120000 -1 30 4 9\n"
		sockstat = "sockets: used 29\nTCP: inuse 200 orphan 7 tw 10 alloc 3 mem 84\n"
	)
	for files, want := range map[[3]string]tcpTotals{
		{snmp, sockstat, "TCP6: inuse 5\n"}: {34, 215},
		{snmp, sockstat, ""}:                {34, 210},
		{snmp, "", ""}:                      {},
		{"", sockstat, ""}:                  {},
	} {
		if got := parseTCPTotals(files[0], files[1], files[2]); got != want {
			t.Errorf("%q: %+v, want %+v", files, got, want)
		}
	}
}

func TestNetlinkMessagesCutAtEveryOffset(t *testing.T) {
	message := func(kind uint16, data []byte) []byte {
		header := make([]byte, syscall.SizeofNlMsghdr)
		binary.NativeEndian.PutUint32(header, uint32(len(header)+len(data)))
		binary.NativeEndian.PutUint16(header[4:], kind)
		return slices.Concat(header, data)
	}
	connection, padding := message(diagGetTCP, make([]byte, diagAnswerSize+1)), make([]byte, 3)
	whole := slices.Concat(connection, padding, message(syscall.NLMSG_DONE, nil))
	for size := range len(whole) + 1 {
		found := false
		done, _ := walkMessages(whole[:size], func([]byte) { found = true })
		if done != (size == len(whole)) || found != (size >= len(connection)) {
			t.Errorf("%d bytes: done %v, found %v", size, done, found)
		}
	}
	code := -int32(syscall.EPERM)
	for want, b := range map[error][]byte{
		syscall.EPERM:   message(syscall.NLMSG_ERROR, binary.NativeEndian.AppendUint32(nil, uint32(code))),
		syscall.EBADMSG: make([]byte, syscall.SizeofNlMsghdr), // length 0
	} {
		if _, err := walkMessages(b, nil); !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
	}
}
