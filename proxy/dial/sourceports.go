package dial

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Each connection to a broker node takes one source port of the gateway, and so does a connection for a minute after
// the gateway has closed it first (TIME_WAIT). Ports are counted for each pair of addresses: the same port can lead to
// two nodes.

const (
	// portsShort is the share of the source ports from which the gateway reports a shortage.
	portsShort = 0.8
	// portsRefusedFor is how long a dial without a free port counts as a shortage.
	portsRefusedFor = time.Minute
	// portsDrift is the share of the source ports by which a count may be off before it is repeated.
	portsDrift = 0.005
)

// portPair is an address of this gateway and one of a broker node.
type portPair struct {
	from netip.Addr
	to   netip.AddrPort
}

// tcpTotals covers all processes of the network namespace. It is much cheaper to read than the list of connections.
type tcpTotals struct {
	opened  int64 // connections ever dialled or accepted
	sockets int64 // that exist now, including those in TIME_WAIT; 0: the totals are unknown
}

// countInputs is what a count of source ports depends on.
type countInputs struct {
	topo      *fsm.Topology
	low, high uint16
	totals    tcpTotals
}

func (in countInputs) rangeSize() int { return int(in.high) - int(in.low) + 1 }

// needsRecount reports whether the share that the last count found may be off by portsDrift, or may be a shortage now.
func (in countInputs) needsRecount(last countInputs, share float64) bool {
	if in.topo != last.topo || in.low != last.low || in.high != last.high {
		return true
	}
	opened := in.totals.opened - last.totals.opened
	if in.totals.sockets == 0 || last.totals.sockets == 0 || opened < 0 {
		return true
	}
	closed := last.totals.sockets + opened - in.totals.sockets
	return share+portsDrift >= portsShort || float64(max(opened, closed)) >= portsDrift*float64(in.rangeSize())
}

// SourcePorts keeps how many source ports are in use. Event loops call NoteDialError, one goroutine calls Check.
type SourcePorts struct {
	lastRefused atomic.Int64  // Unix time of the last dial without a free port, in nanoseconds; 0: none
	share       atomic.Uint64 // bits of the largest share in use
	counted     *portCount    // the last count; nil if it failed
}

type portCount struct {
	inputs countInputs
	used   map[portPair]int
}

// NoteDialError notes that a dial failed. It only looks at errors about ports.
func (p *SourcePorts) NoteDialError(err error, now time.Time) {
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		p.lastRefused.Store(now.UnixNano())
	}
}

// InUse returns the largest share of source ports in use that the last check found.
func (p *SourcePorts) InUse() float64 { return math.Float64frombits(p.share.Load()) }

// Check counts the source ports in use and describes a shortage, "" for none. It reads the kernel's list of
// connections, which takes milliseconds, unless hardly any were opened or closed since the last count. With an error,
// and outside Linux, it only knows of dials that found no port.
func (p *SourcePorts) Check(topo *fsm.Topology, now time.Time) (shortage string, err error) {
	low, high := PortRange()
	return p.checkInputs(countInputs{topo, low, high, readTCPTotals()}, now)
}

func (p *SourcePorts) checkInputs(in countInputs, now time.Time) (shortage string, err error) {
	if p.counted != nil && !in.needsRecount(p.counted.inputs, p.InUse()) {
		return p.describeShortage(p.counted.used, in.rangeSize(), now), nil
	}
	used, err := connectionsTo(nodePorts(in.topo), in.low, in.high)
	maps.DeleteFunc(used, func(pair portPair, _ int) bool { return !mayBeNode(in.topo, pair.to) })
	if p.counted = nil; err == nil {
		p.counted = &portCount{in, used}
	}
	return p.describeShortage(used, in.rangeSize(), now), err
}

// nodePorts returns the ports of all broker nodes, sorted.
func nodePorts(topo *fsm.Topology) (ports []uint16) {
	for _, c := range topo.Clusters {
		for i := range c.Nodes {
			if _, text, err := net.SplitHostPort(c.Nodes[i].Address); err == nil {
				if port, err := strconv.ParseUint(text, 10, 16); err == nil {
					ports = append(ports, uint16(port))
				}
			}
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// mayBeNode reports whether an address may be that of a broker node. Another host can use the same port. A node with a
// DNS name, or without a specific address, matches every host.
func mayBeNode(topo *fsm.Topology, to netip.AddrPort) bool {
	port := ":" + strconv.Itoa(int(to.Port()))
	for _, c := range topo.Clusters {
		for i := range c.Nodes {
			if address := c.Nodes[i].Address; strings.HasSuffix(address, port) {
				node, err := netip.ParseAddrPort(address)
				if err != nil || node.Addr().IsUnspecified() || node.Addr().Unmap().WithZone("") == to.Addr() {
					return true
				}
			}
		}
	}
	return false
}

// describeShortage keeps the largest share of the ports in use and describes a shortage. of is how many ports there are
// for each pair.
func (p *SourcePorts) describeShortage(used map[portPair]int, of int, now time.Time) string {
	var short []portPair
	most := 0.0
	for pair, n := range used {
		share := float64(n) / float64(of)
		if most = max(most, share); share >= portsShort {
			short = append(short, pair)
		}
	}
	p.share.Store(math.Float64bits(most))
	slices.SortFunc(short, func(a, b portPair) int {
		return cmp.Or(cmp.Compare(used[b], used[a]), a.to.Compare(b.to), a.from.Compare(b.from))
	})
	var texts []string
	for i, pair := range short {
		if i == 3 {
			texts = append(texts, fmt.Sprintf("%d more", len(short)-i))
			break
		}
		texts = append(texts, fmt.Sprintf("%d of %d source ports from %s to broker node %s are in use",
			used[pair], of, pair.from, pair.to))
	}
	if last := p.lastRefused.Load(); last != 0 && now.Sub(time.Unix(0, last)) < portsRefusedFor {
		texts = append(texts, "a connection to a broker node failed because no source port was free")
	}
	return strings.Join(texts, "; ")
}
