package peer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

func TestPortBoundsHandshakes(t *testing.T) {
	t.Parallel()
	f := start(t, 1, 0)
	g := f.all[0]
	var silent []net.Conn
	for range 256 + 20 { // more than the port takes
		c, err := net.Dial("tcp", g.Addr())
		if err != nil {
			t.Fatal(err)
		}
		silent = append(silent, c)
	}
	eventually(t, "refusals", func() error {
		if n := value(t, g, "turnout_peer_handshakes_refused_total", map[string]string{"reason": "busy"}); n == 0 {
			return errors.New("none")
		}
		return nil
	})
	for _, c := range silent {
		c.Close()
	}
}

// An empty gateway must not vote: its disk may have been a voter's.
func TestEmptyGatewayDoesNotVote(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	empty := f.add()
	voter := start(t, 1, 0).all[0]
	ctx := within(t, limit)
	for _, cluster := range []string{"", voter.ClusterID()} {
		d := link.Dialer{Life: ctx, Self: voter.ID(), Timeout: limit, Cluster: func() string { return cluster }, Elsewhere: func(fsm.GatewayID, link.Purpose) string { return "" }}
		_, err := d.Dial(ctx, empty.self(), link.ForRaft)
		var refused *link.RefusedError
		if !errors.As(err, &refused) || refused.Reason != link.RefusedNotAdmitted {
			t.Errorf("Raft connection to an empty gateway: %v", err)
		}
	}
	// Raft's own transport cannot ask it either.
	var answer raft.RequestVoteResponse
	err := voter.raft.Load().transport.RequestVote(raft.ServerID(empty.ID()), empty.self().ServerAddress(), &raft.RequestVoteRequest{Term: 99}, &answer)
	if err == nil || answer.Granted {
		t.Errorf("vote: %+v, %v", answer, err)
	}
	// Calls for members are refused too, those that come before membership are not.
	var st statusReply
	if err := voter.link.Call(ctx, empty.self(), pathStatus, struct{}{}, &st); err != nil || st.ID != empty.ID() || st.ClusterID != "" {
		t.Errorf("status: %+v, %v", st, err)
	}
	var w waitReply
	var rpc *link.CallError
	if err := voter.link.Call(ctx, empty.self(), pathWait, waitRequest{Index: 0, Wait: time.Second}, &w); !errors.As(err, &rpc) {
		t.Errorf("wait at an empty gateway: %v", err)
	}
	if err := empty.link.Call(ctx, voter.self(), pathPropose, proposeRequest{Wait: time.Second}, &proposeReply{}); !errors.As(err, &rpc) {
		t.Errorf("write of a gateway that is no member: %v", err)
	}
}

func TestCallsRefuseBadBodies(t *testing.T) {
	t.Parallel()
	f := start(t, 1, 0)
	g := f.all[0]
	ctx := within(t, limit)
	other := link.NewClient(&link.Dialer{
		Life: ctx, Self: g.ID(), Timeout: limit, Cluster: g.ClusterID, Elsewhere: func(fsm.GatewayID, link.Purpose) string { return "" },
	})
	defer other.CloseIdle()
	var rpc *link.CallError
	if err := other.Call(ctx, g.self(), pathPropose, proposeRequest{Entry: make([]byte, maxProposeBody), Wait: time.Second}, &proposeReply{}); !errors.As(err, &rpc) || rpc.Code != fsm.CodeInvalid {
		t.Errorf("huge body: %v", err)
	}
	if err := other.Call(ctx, g.self(), pathWait, "not a request", &waitReply{}); !errors.As(err, &rpc) || rpc.Code != fsm.CodeInvalid {
		t.Errorf("bad body: %v", err)
	}
	if err := other.Call(ctx, g.self(), pathCommit, bootstrapRecord{Cluster: "x"}, &commitReply{}); !errors.As(err, &rpc) || rpc.Code != fsm.CodeInvalid {
		t.Errorf("bad record: %v", err)
	}
	if err := other.Call(ctx, g.self(), pathJoin, joinRequest{ID: fsm.GatewayID(datadir.NewUUID()), Address: "127.0.0.1:1"}, &joinReply{}); !errors.As(err, &rpc) {
		t.Errorf("join for another gateway: %v", err)
	}
	if err := other.Call(ctx, g.self(), pathPropose, proposeRequest{Entry: []byte("??"), Wait: time.Second}, &proposeReply{}); !errors.As(err, &rpc) || rpc.Code != fsm.CodeInvalid {
		t.Errorf("garbage entry: %v", err)
	}
	// Only a member passes on what others asked for.
	stranger := link.NewClient(&link.Dialer{
		Life: ctx, Self: fsm.GatewayID(datadir.NewUUID()), Timeout: limit, Cluster: func() string { return "" }, Elsewhere: func(fsm.GatewayID, link.Purpose) string { return "" },
	})
	defer stranger.CloseIdle()
	join := joinRequest{ID: g.ID(), Address: "127.0.0.1:1", HasData: true}
	if err := stranger.Forward(ctx, g.self(), pathJoin, join, &joinReply{}); !errors.As(err, &rpc) || !strings.Contains(rpc.Message, "another gateway") {
		t.Errorf("forwarded by a stranger: %v", err)
	}
	// The leader knows its own address better than anybody else.
	if err := other.Forward(ctx, g.self(), pathJoin, join, &joinReply{}); !errors.As(err, &rpc) || rpc.Code != fsm.CodeInvalid {
		t.Errorf("another address for the leader: %v", err)
	}
	if s := g.Status(); len(s.Servers) != 1 || s.Servers[0].Address != g.Addr() {
		t.Errorf("configuration %+v", s.Servers)
	}
}

// A body beyond its bound is refused by what it says and by what it is, without being kept.
func TestHugeCallBodies(t *testing.T) {
	t.Parallel()
	f := start(t, 1, 0)
	g := f.all[0]
	d := &link.Dialer{
		Life: t.Context(), Self: fsm.GatewayID(datadir.NewUUID()), Timeout: 10 * time.Second, Cluster: g.ClusterID,
		Elsewhere: func(fsm.GatewayID, link.Purpose) string { return "" },
	}
	for _, c := range []struct {
		path  string
		limit int
	}{
		{pathStatus, link.DefaultMaxBody}, {pathJoin, link.DefaultMaxBody}, {pathPrepare, link.DefaultMaxBody}, {pathCommit, link.DefaultMaxBody}, {pathWait, link.DefaultMaxBody},
		{pathPropose, maxProposeBody}, {"/v1/call/any", MaxCallRequest + 1024},
	} {
		for _, length := range []string{"Content-Length: 1099511627776", "Transfer-Encoding: chunked"} {
			conn, err := d.Dial(t.Context(), g.self(), link.ForCalls)
			if err != nil {
				t.Fatal(err)
			}
			conn.SetDeadline(time.Now().Add(limit))
			var sent sync.WaitGroup
			taken := 0
			sent.Go(func() {
				fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: peer\r\n%s\r\n\r\n", c.path, length)
				piece := bytes.Repeat([]byte{0x5a}, 64<<10)
				if strings.HasPrefix(length, "Transfer") {
					piece = append(append([]byte("10000\r\n"), piece...), "\r\n"...)
				}
				for taken < 1<<30 {
					n, err := conn.Write(piece)
					taken += n
					if err != nil {
						return
					}
				}
			})
			answer := make([]byte, 12)
			if _, err := io.ReadFull(conn, answer); err != nil {
				t.Errorf("%s, %s: %v", c.path, length, err)
			} else if !bytes.HasPrefix(answer, []byte("HTTP/1.1 4")) && !bytes.HasPrefix(answer, []byte("HTTP/1.1 5")) {
				t.Errorf("%s, %s: %q", c.path, length, answer)
			}
			conn.Close()
			sent.Wait()
			// What net/http and the sockets take beyond the bound is a few megabytes.
			if most := c.limit + 16<<20; taken > most {
				t.Errorf("%s, %s: %d bytes were taken, bound %d", c.path, length, taken, c.limit)
			}
		}
	}
	// A request line and headers without an end.
	conn, err := d.Dial(t.Context(), g.self(), link.ForCalls)
	if err != nil {
		t.Fatal(err)
	}
	conn.SetDeadline(time.Now().Add(limit))
	var sent sync.WaitGroup
	sent.Go(func() {
		io.WriteString(conn, "POST /v1/status HTTP/1.1\r\nX: ")
		for {
			if _, err := conn.Write(bytes.Repeat([]byte{'x'}, 4096)); err != nil {
				return
			}
		}
	})
	answer := make([]byte, 12)
	if _, err := io.ReadFull(conn, answer); err != nil || string(answer[9:]) != fmt.Sprint(http.StatusRequestHeaderFieldsTooLarge) {
		t.Errorf("endless headers: %q, %v", answer, err)
	}
	conn.Close()
	sent.Wait()
	mustPropose(t, g, block("d"))
}

// A gateway that was away gets its entries when it is back.
func TestFollowerComesBack(t *testing.T) {
	t.Parallel()
	f := start(t, 3, 0)
	l := leader(t, f.all...)
	away := f.except(l)[0]
	away.stop()
	eventually(t, "the leader waits for it", func() error {
		l = leader(t, f.except(away)...)
		if !l.raft.Load().transport.Waiting(raft.ServerID(away.id)) {
			return errors.New("it does not")
		}
		return nil
	})
	for i := range 30 {
		mustPropose(t, l, block(fmt.Sprint("d", i)))
	}
	away.open()
	f.ready()
	sameTables(t, f.all...)
}
