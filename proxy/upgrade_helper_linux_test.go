package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/handover"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// lineage is a gateway and its successors, which share the listening sockets and the tables. A duplicate of a
// descriptor behaves like one that another process has received.
type lineage struct {
	testClusters // its gateway is the newest
	cfg          Config
	change       func(*Gateway) // of each gateway, before it opens
	sockets      map[string]*os.File

	old      *testGateway
	sender   *handover.Sender
	receiver *handover.Receiver
}

// newLineage has the clusters west and east. East has TLS. Call start next.
func newLineage(t testing.TB) *lineage {
	ca, tb := newAuthority(t, "devices"), tables.New(t, fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"})
	west, east := newBroker(t, "w1"), secureBroker(t, "e1", ca, loopback())
	tb.AddCluster("west", 1, west.change())
	tb.AddCluster("east", 1, east.change())
	spec := tb.Topology().Cluster("east").Spec
	spec.TLS = &fsm.UpstreamTLS{Insecure: true, HandOver: true}
	tb.Write(&fsm.PutCluster{Name: "east", Spec: spec})
	return &lineage{
		testClusters: testClusters{&testListeners{&testGateway{Tables: tb, t: t}, west, ca}, west, east},
		change:       func(*Gateway) {}, sockets: map[string]*os.File{},
		cfg: everyKind(ca, func(l *ListenerConfig) {
			if l.TLS != nil {
				l.TLS.HandOver = true
			}
		}),
	}
}

func (x *lineage) check(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
}

func (x *lineage) shareSocket(ctx context.Context, name, address string, o *net.ListenConfig) (net.Listener, error) {
	if f := x.sockets[name]; f != nil {
		return net.FileListener(f)
	}
	ln, err := o.Listen(ctx, "tcp", address)
	x.check(err)
	raw, err := ln.(*net.TCPListener).SyscallConn()
	x.check(err)
	x.t.Cleanup(func() { _ = x.sockets[name].Close() })
	return ln, raw.Control(func(fd uintptr) { x.sockets[name] = os.NewFile(uintptr(x.copyFiles(int(fd))[0]), name) })
}

// start opens the first gateway, or a successor that accepts devices and has no sessions yet.
func (x *lineage) start() *lineage {
	var err error
	if x.old = x.testGateway; x.old.gw != nil {
		x.sender, err = x.old.gw.SendSessions(HandOverTerms(x.cfg))
		x.check(err)
		x.old.gw.PauseAccepting()
	}
	x.testGateway = newTestGatewayWith(x.t, x.Tables, x.cfg, func(g *Gateway) {
		g.portable, g.listen = false, x.shareSocket
		if x.change(g); x.sender != nil {
			x.receiver, err = g.ReceiveSessions(x.sender.Offer())
			x.check(err)
		}
	})
	return x
}

// freeze returns the next batch, nil at the end.
func (x *lineage) freeze() *handover.Batch {
	x.t.Helper()
	b, err := x.sender.Freeze(x.t.Context())
	if errors.Is(err, io.EOF) {
		return nil
	}
	x.check(err)
	x.t.Cleanup(b.Resume)
	return b
}

func (x *lineage) copyFiles(files ...int) (copies []int) {
	for _, fd := range files {
		c, err := unix.FcntlInt(uintptr(fd), syscall.F_DUPFD_CLOEXEC, 0)
		x.check(err)
		copies = append(copies, c)
	}
	return copies
}

func (x *lineage) prepare(b *handover.Batch) *handover.Prepared {
	x.t.Helper()
	p, err := x.receiver.Prepare(b.State, x.copyFiles(b.Files...))
	x.check(err)
	return p
}

func (x *lineage) pass(b *handover.Batch) {
	x.t.Helper()
	x.prepare(b).Start()
	b.Release()
}

// finish passes all batches, and ends the old gateway.
func (x *lineage) finish() handover.Survey {
	x.t.Helper()
	for b := x.freeze(); b != nil; b = x.freeze() {
		x.pass(b)
	}
	x.receiver.Close()
	x.check(x.old.gw.Drain(x.t.Context(), 0, ""))
	x.check(x.old.gw.Close(x.t.Context()))
	return x.sender.Result()
}

// abort ends the successor, and returns to the old gateway.
func (x *lineage) abort() {
	x.check(x.gw.Close(x.t.Context()))
	x.testGateway = x.old
	x.check(x.gw.ResumeAccepting())
}

func (x *lineage) listSessions() []SessionInfo {
	page, _ := x.gw.ListSessions(SessionFilter{}, 0, 1000)
	return page
}

// expectAlive sends a packet in each direction.
func (x *lineage) expectAlive(d net.Conn, v *brokerConn) {
	x.t.Helper()
	want := string(v.got()) + "\xC0\x00"
	_, _ = d.Write([]byte{0xC0, 0})
	eventually(x.t, "a PINGREQ", func() bool { return string(v.got()) == want })
	v.answer([]byte{0xD0, 0})
	expect(x.t, d, []byte{0xD0, 0})
}
