package link

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// Names for tests.
const (
	clusterA = "0b7ccd9e-0000-4000-8000-00000000000a"
	clusterB = "0b7ccd9e-0000-4000-8000-00000000000b"
	gatewayA = "0b7ccd9e-0000-4000-8000-000000000001"
	gatewayB = "0b7ccd9e-0000-4000-8000-000000000002"
)

// limit is how long a condition may take before a test gives up.
const limit = 2 * time.Minute

var eventually = await.Nil // waits until a check finds nothing wrong

// testDialer is a gateway of a cluster that dials without TLS.
func testDialer(t *testing.T, self fsm.GatewayID, cluster string) Dialer {
	return Dialer{
		Life: t.Context(), Self: self, Timeout: limit, Cluster: func() string { return cluster },
		Elsewhere: func(fsm.GatewayID, Purpose) string { return "" },
	}
}

// testLink is an open link and what its port refused.
type testLink struct {
	*Link
	Target

	mu      sync.Mutex
	refused map[Refusal]int
}

// openLink opens gateway B of cluster A. change may be nil.
func openLink(t *testing.T, change func(*Config)) *testLink {
	t.Helper()
	listener, err := Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	life, end := context.WithCancel(t.Context())
	l := &testLink{Target: Target{gatewayB, listener.Addr().String()}, refused: map[Refusal]int{}}
	c := Config{
		Dialer:    testDialer(t, gatewayB, clusterA),
		ServerTLS: func() *tls.Config { return nil }, Trusts: func([]*x509.Certificate) bool { return true },
		Calls: map[string]NamedCall{"echo": func(_ context.Context, b []byte) ([]byte, error) { return b, nil }},
		Refused: func(r Refusal) {
			l.mu.Lock()
			l.refused[r]++
			l.mu.Unlock()
		},
		Logger: slog.New(slog.DiscardHandler),
	}
	c.Life = life
	if change != nil {
		change(&c)
	}
	l.Link = New(listener, c)
	t.Cleanup(func() {
		end()
		l.Close()
	})
	l.Start()
	return l
}

// count returns how many connections were refused for a reason.
func (l *testLink) count(r Refusal) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.refused[r]
}

// echo checks that the link answers the calls of a member.
func (l *testLink) echo(t *testing.T) {
	t.Helper()
	d := testDialer(t, gatewayA, clusterA)
	c := NewClient(&d)
	defer c.CloseIdle()
	var reply namedReply
	err := c.Call(t.Context(), l.Target, pathCall+"echo", namedRequest{Body: []byte("hello"), Wait: limit}, &reply)
	if err != nil || string(reply.Body) != "hello" {
		t.Errorf("call of a member: %q, %v", reply.Body, err)
	}
}

// knock sends bytes to a port and returns everything that comes back until the port closes the connection.
func knock(t *testing.T, address string, b []byte) []byte {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(limit))
	if _, err := c.Write(b); err != nil {
		t.Fatal(err)
	}
	answer, err := io.ReadAll(c)
	if err != nil && !errors.Is(err, net.ErrClosed) && !strings.Contains(err.Error(), "reset") {
		t.Fatalf("not closed: %v", err)
	}
	return answer
}

func TestPortRefuses(t *testing.T) {
	t.Parallel()
	const other = "0b7ccd9e-0000-4000-8000-000000000003"
	patient := openLink(t, nil)
	s := patient.NewRaftStream(patient.ServerAddress())
	defer s.CloseAll()
	patient.ServeRaft(s)
	hasty := openLink(t, func(c *Config) { c.Timeout = 100 * time.Millisecond })
	for _, c := range []struct {
		name string
		send []byte
		want Refusal
	}{
		{"garbage", bytes.Repeat([]byte{0xff}, 300), RefusedMalformed},
		{"HTTP", []byte("POST /v1/propose HTTP/1.1\r\n\r\n"), RefusedMalformed},
		{"Raft for another gateway", helloBytes(t, Hello{Cluster: clusterA, Source: gatewayA, Target: other, Purpose: ForRaft}), RefusedTarget},
		{"calls for another gateway", helloBytes(t, Hello{Cluster: clusterA, Source: gatewayA, Target: other, Purpose: ForCalls}), RefusedTarget},
		{"Raft of another cluster", helloBytes(t, Hello{Cluster: clusterB, Source: gatewayA, Target: gatewayB, Purpose: ForRaft}), RefusedCluster},
		{"calls of another cluster", helloBytes(t, Hello{Cluster: clusterB, Source: gatewayA, Target: gatewayB, Purpose: ForCalls}), RefusedCluster},
		{"Raft of no cluster", helloBytes(t, Hello{Source: gatewayA, Target: gatewayB, Purpose: ForRaft}), RefusedCluster},
		{"silence", nil, RefusedTimeout},
		{"half a hello", helloMagic[:], RefusedTimeout},
	} {
		l := patient
		if c.want == RefusedTimeout {
			l = hasty
		}
		before := l.count(c.want)
		answer := knock(t, l.Address, c.send)
		eventually(t, c.name+" counted", func() error {
			if n := l.count(c.want); n != before+1 {
				return fmt.Errorf("%d", n-before)
			}
			return nil
		})
		if c.want == RefusedTimeout {
			if len(answer) > 0 {
				t.Errorf("%s: answered % x", c.name, answer)
			}
			continue
		}
		var refused *RefusedError
		if err := ReadAnswer(bytes.NewReader(answer)); !errors.As(err, &refused) || refused.Reason != c.want {
			t.Errorf("%s: % x (%v), want %v", c.name, answer, err, c.want)
		}
	}
	patient.echo(t) // nothing of that disturbed the port
}

// A gateway that is not a member refuses Raft, and so does a member until Raft runs: it must not vote.
func TestPortRefusesRaftBeforeItRuns(t *testing.T) {
	t.Parallel()
	for _, mine := range []string{"", clusterA} {
		l := openLink(t, func(c *Config) { c.Cluster = func() string { return mine } })
		for _, theirs := range []string{"", clusterA} {
			d := testDialer(t, gatewayA, theirs)
			var refused *RefusedError
			if _, err := d.Dial(t.Context(), l.Target, ForRaft); !errors.As(err, &refused) || refused.Reason != RefusedNotAdmitted {
				t.Errorf("cluster %q to %q: %v", theirs, mine, err)
			}
		}
	}
}

// The port refuses a hello that claims to be too long without waiting for the rest of it.
func TestHelloLengthIsBounded(t *testing.T) {
	t.Parallel()
	l := openLink(t, nil)
	head := append(bytes.Clone(helloMagic[:]), handshakeVersion, byte(ForCalls), 0, 0)
	binary.BigEndian.PutUint16(head[9:], maxHelloBytes+1)
	if answer := knock(t, l.Address, head); !bytes.Equal(answer, answerOf(RefusedMalformed)) {
		t.Errorf("answered % x", answer)
	}
}

// Named calls are for members, whether or not this gateway knows them.
func TestNamedCallsAreForMembers(t *testing.T) {
	t.Parallel()
	l := openLink(t, nil)
	d := testDialer(t, gatewayA, "")
	stranger := NewClient(&d)
	defer stranger.CloseIdle()
	for _, name := range []string{"echo", "no-such"} {
		var refused *CallError
		err := stranger.Call(t.Context(), l.Target, pathCall+name, namedRequest{Wait: time.Second}, &namedReply{})
		if !errors.As(err, &refused) || refused.Code != fsm.CodeNoLeader {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A call that its caller gave up gives back its place.
func TestAbandonedCallsFreeTheirPlaces(t *testing.T) {
	t.Parallel()
	begun := make(chan struct{})
	l := openLink(t, func(c *Config) {
		c.Calls["until-end"] = func(ctx context.Context, _ []byte) ([]byte, error) {
			close(begun)
			<-ctx.Done()
			return nil, ctx.Err()
		}
	})
	d := testDialer(t, gatewayA, clusterA)
	c := NewClient(&d)
	defer c.CloseIdle()
	ctx, giveUp := context.WithCancel(t.Context())
	go func() {
		<-begun
		giveUp()
	}()
	if err := c.Call(ctx, l.Target, pathCall+"until-end", namedRequest{Wait: limit}, &namedReply{}); !errors.Is(err, context.Canceled) {
		t.Errorf("a call without end: %v", err)
	}
	eventually(t, "the place is free", func() error {
		if n := len(l.server.places[KindWork]); n > 0 {
			return fmt.Errorf("%d calls", n)
		}
		return nil
	})
}

// If nothing answers at a gateway's address, Dial still has time for the other address that it may have.
func TestDialTriesTheOtherAddressInTime(t *testing.T) {
	t.Parallel()
	hole, err := net.Listen("tcp", "127.0.0.1:0") // connects, and never says anything
	if err != nil {
		t.Fatal(err)
	}
	defer hole.Close()
	there := openLink(t, nil)
	d := testDialer(t, gatewayA, clusterA)
	d.Timeout = 10 * time.Second
	d.Elsewhere = func(fsm.GatewayID, Purpose) string { return there.Address }
	conn, err := d.Dial(t.Context(), Target{gatewayB, hole.Addr().String()}, ForCalls)
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
}

// slowConn is a connection whose end takes long, as that of TLS to somebody who reads nothing. Close calls closing.
type slowConn struct {
	net.Conn
	closing func()
}

func (c slowConn) Close() error {
	c.closing()
	return c.Conn.Close()
}

// No lock that others need is held while a connection is closed.
func TestSlowEndsHoldNobodyUp(t *testing.T) {
	d := testDialer(t, gatewayA, clusterA)
	for name, end := range map[string]func(*RaftStream){
		"isolate":   func(s *RaftStream) { s.Isolate(true) },
		"close all": func(s *RaftStream) { s.CloseAll() },
	} {
		s := NewRaftStream("a@h:1", &d)
		here, _ := net.Pipe()
		free := false
		_, err := s.track(slowConn{here, func() {
			if free = s.mu.TryLock(); free {
				s.mu.Unlock()
			}
		}})
		if end(s); err != nil || !free {
			t.Errorf("%s: the lock is free: %v, error %v", name, free, err)
		}
	}
	p := newPort(newPipes())
	here, _ := net.Pipe()
	free := false
	c := &peerConn{port: p}
	c.Conn = slowConn{here, sync.OnceFunc(func() {
		if free = p.mu.TryLock(); free {
			p.mu.Unlock()
		}
		go c.Close() // as its owner
	})}
	p.track(c)
	if p.stop(); !free {
		t.Error("port: the lock is held")
	}
}

// Once certificates have changed, further calls go over connections that were made with the new ones. One that was in use at that moment carries no other call.
func TestCallsLeaveOldConnections(t *testing.T) {
	begun, old, next := make(chan struct{}), make(chan struct{}), make(chan struct{})
	l := openLink(t, func(c *Config) {
		for name, goOn := range map[string]chan struct{}{"old": old, "next": next} {
			c.Calls[name] = func(context.Context, []byte) ([]byte, error) {
				begun <- struct{}{}
				<-goOn
				return nil, nil
			}
		}
	})
	var dials atomic.Int64
	from := openLink(t, func(c *Config) {
		c.Self = gatewayA
		c.Via = func(address string) string { dials.Add(1); return address }
	})
	ask := func(name string) {
		if _, err := from.Ask(t.Context(), l.Target, name, nil); err != nil {
			t.Error(err)
		}
	}
	var first, second sync.WaitGroup
	first.Go(func() { ask("old") })
	<-begun
	from.RecheckCertificates()
	second.Go(func() { ask("next") })
	<-begun
	close(old)
	first.Wait()
	ask("echo")
	close(next)
	second.Wait()
	if n := dials.Load(); n != 3 {
		t.Errorf("%d connections for three calls, want 3", n)
	}
}
