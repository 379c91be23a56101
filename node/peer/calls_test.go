package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// callFleet starts gateways that know some calls; each answers echo with its name in front.
func callFleet(t *testing.T, n int) *fleet {
	f, _ := countedCallFleet(t, n)
	return f
}

// countedCallFleet also returns how many calls until-end are in progress.
func countedCallFleet(t *testing.T, n int) (*fleet, *atomic.Int32) {
	var endless atomic.Int32
	f := newFleet(t, n)
	f.adjust = func(o *Options) {
		name := o.Name
		o.Calls = map[string]Call{
			"echo":   func(_ context.Context, b []byte) ([]byte, error) { return append([]byte(name+":"), b...), nil },
			"refuse": func(context.Context, []byte) ([]byte, error) { return nil, fsm.NewError(fsm.CodeInUse, "", "not now") },
			"break":  func(context.Context, []byte) ([]byte, error) { return nil, errors.New("broken") },
			"large":  func(context.Context, []byte) ([]byte, error) { return make([]byte, MaxCallReply), nil },
			"larger": func(context.Context, []byte) ([]byte, error) { return make([]byte, MaxCallReply+1), nil },
			"until-end": func(ctx context.Context, _ []byte) ([]byte, error) {
				endless.Add(1)
				defer endless.Add(-1)
				<-ctx.Done()
				return nil, ctx.Err()
			},
		}
	}
	for range n {
		f.add()
	}
	f.ready()
	for _, g := range f.all {
		eventually(t, "the whole roster", func() error {
			if rows := g.tables.Topology().Gateways; len(rows) != n {
				return fmt.Errorf("%d rows", len(rows))
			}
			return nil
		})
	}
	return f, &endless
}

func TestAsk(t *testing.T) {
	f, endless := countedCallFleet(t, 3)
	a := f.all[0]
	ctx := within(t, limit)
	for _, to := range f.all { // itself too
		b, err := a.Ask(ctx, to.ID(), "echo", []byte("hello"))
		if want := to.opts.Name + ":hello"; err != nil || string(b) != want {
			t.Errorf("echo: %q, %v, want %q", b, err, want)
		}
		if b, err := a.Ask(ctx, to.ID(), "large", bytes.Repeat([]byte{7}, MaxCallRequest)); err != nil || len(b) != MaxCallReply {
			t.Errorf("largest request and reply: %d bytes, %v", len(b), err)
		}
		for _, tc := range []struct {
			name    string
			request []byte
			want    error
			says    string
		}{
			{"refuse", nil, fsm.ErrInUse, "not now"},
			{"break", nil, nil, "broken"},
			{"no-such", nil, fsm.ErrUnsupported, "does not know the call no-such"},
			{"../status", nil, fsm.ErrUnsupported, "does not know"},
			{"", nil, fsm.ErrUnsupported, "does not know"},
			{"echo", make([]byte, MaxCallRequest+1), fsm.ErrInvalid, "over 65536 bytes"},
			{"larger", nil, fsm.ErrUnknown, "over 1048576 bytes"},
		} {
			_, err := a.Ask(ctx, to.ID(), tc.name, tc.request)
			if err == nil || tc.want != nil && !errors.Is(err, tc.want) || !strings.Contains(err.Error(), tc.says) {
				t.Errorf("%s of %s: %v, want %v", tc.name, to.opts.Name, err, tc.says)
			}
		}
	}
	if _, err := a.Ask(ctx, fsm.GatewayID(datadir.NewUUID()), "echo", nil); !errors.Is(err, fsm.ErrNotFound) {
		t.Errorf("a gateway that is not in the roster: %v", err)
	}

	b, c := f.all[1], f.all[2]
	c.stop()
	eventually(t, "a gateway that is gone cannot be reached", func() error {
		_, err := a.Ask(ctx, c.ID(), "echo", nil)
		switch {
		case errors.Is(err, ErrUnreachable):
			return nil
		case !errors.Is(err, fsm.ErrUnknown): // on a connection that was idle; each is good for one such answer
			t.Errorf("on a connection to a gateway that is gone: %v", err)
		}
		return err
	})
	replies := a.AskAll(ctx, "echo", []byte("x"))
	if len(replies) != 3 {
		t.Fatalf("%d replies", len(replies))
	}
	for i, r := range replies {
		if row := a.tables.Topology().Gateways[i]; r.ID != row.ID || (r.ID == c.ID()) != (r.Err != nil) || r.Err == nil && string(r.Body) != row.Name+":x" {
			t.Errorf("reply %d: %s %q %v", i, r.ID, r.Body, r.Err)
		}
	}
	// The caller's deadline ends the wait, and the work at the other side, whose answer to that may come first.
	eventually(t, "a call without end", func() error {
		short, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		_, err := a.Ask(short, b.ID(), "until-end", nil)
		if errors.Is(err, ErrUnreachable) { // a busy machine had not sent it by then
			return err
		}
		if !errors.Is(err, fsm.ErrUnknown) {
			t.Errorf("a call without end: %v", err)
		}
		return nil
	})
	eventually(t, "the other side's call ended", func() error {
		if n := endless.Load(); n > 0 {
			return fmt.Errorf("%d calls", n)
		}
		return nil
	})
}

// TestAskOtherReleases asks gateways that do not answer as this release does.
func TestAskOtherReleases(t *testing.T) {
	g := callFleet(t, 1).all[0]
	for name, tc := range map[string]struct {
		answer string
		want   error
	}{
		"without calls": {"HTTP/1.1 404 Not Found\r\nConnection: close\r\n\r\n404 page not found\n", fsm.ErrUnsupported},
		"broken":        {"HTTP/1.1 500 Internal Server Error\r\nConnection: close\r\n\r\n", fsm.ErrUnknown},
		"hangs up":      {"", fsm.ErrUnknown},
	} {
		other := fakeLeader(t, func(c net.Conn) {
			link.WriteAnswer(c, link.Accepted)
			c.Read(make([]byte, 4096))
			io.WriteString(c, tc.answer)
		})
		mustPropose(t, g, &fsm.PutGateway{Gateway: fsm.Gateway{ID: other.ID, Name: "other", PeerAddress: other.Address}})
		if _, err := g.Ask(within(t, limit), other.ID, "echo", nil); !errors.Is(err, tc.want) {
			t.Errorf("%s: %v, want %v", name, err, tc.want)
		}
	}
}

func TestCallNames(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1)
	for _, calls := range []map[string]Call{
		{"": func(context.Context, []byte) ([]byte, error) { return nil, nil }},
		{"Echo": func(context.Context, []byte) ([]byte, error) { return nil, nil }},
		{"a/b": func(context.Context, []byte) ([]byte, error) { return nil, nil }},
		{"echo": nil},
	} {
		o := f.prepare().opts
		o.Tables, o.Calls = fsm.New(), calls
		if _, err := New(o); err == nil || !strings.Contains(err.Error(), "calls") {
			t.Errorf("%v: %v", calls, err)
		}
	}
}

// TestDrainingIsSeen checks that the others hear of it, and that it is forgotten with the process.
func TestDrainingIsSeen(t *testing.T) {
	t.Parallel()
	f := start(t, 3, 0)
	a, b := f.all[0], f.all[1]
	seen := func(by, of *gateway) bool {
		for _, m := range by.Status().Members {
			if m.ID == of.ID() {
				return m.Alive && m.Draining
			}
		}
		return false
	}
	want := func(by *gateway, draining bool) {
		t.Helper()
		eventually(t, "draining seen", func() error {
			if seen(by, a) != draining {
				return fmt.Errorf("draining: %t", seen(by, a))
			}
			return nil
		})
	}
	a.SetDraining()
	a.SetDraining()
	want(b, true)
	want(a, true)
	if seen(a, b) {
		t.Error("the other one drains as well")
	}
	a.stop()
	a.open()
	want(b, false)
}

// TestStatusDuringStart: other gateways ask a gateway that starts again, before Open has returned.
func TestStatusDuringStart(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1)
	var starting atomic.Pointer[Peer]
	f.adjust = func(o *Options) {
		o.Calls = map[string]Call{"status": func(context.Context, []byte) ([]byte, error) { return []byte(starting.Load().Status().Name), nil }}
	}
	g := f.add()
	f.ready()
	cluster := g.ClusterID()
	g.stop()
	g.before = func(p *Peer) { starting.Store(p) }
	client := link.NewClient(&link.Dialer{
		Life: t.Context(), Self: g.ID(), Timeout: limit, Cluster: func() string { return cluster }, Elsewhere: func(fsm.GatewayID, link.Purpose) string { return "" },
	})
	defer client.CloseIdle()
	at := link.Target{ID: g.ID(), Address: g.Addr()}
	asked := make(chan struct{})
	go func() {
		defer close(asked)
		request := map[int]time.Duration{2: limit}
		for client.Call(t.Context(), at, "/v1/call/status", request, &map[int][]byte{}) != nil && t.Context().Err() == nil {
		}
	}()
	g.open()
	<-asked
}
