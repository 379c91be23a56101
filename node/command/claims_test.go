package command

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
)

// testFleet is gateways on a simulated network and clock, with one broker that counts messages.
type testFleet struct {
	gateways    []*testGateway
	sent, calls atomic.Int64
}

type testGateway struct {
	*idClaims
	fleet *testFleet
	id    fsm.GatewayID
	fault atomic.Value // "", "stopped", "frozen" or "released"
}

func (g *testGateway) ID() fsm.GatewayID { return g.id }

func (g *testGateway) Ask(ctx context.Context, id fsm.GatewayID, _ string, request []byte) ([]byte, error) {
	g.fleet.calls.Add(1)
	time.Sleep(rand.N(5 * time.Millisecond))
	other := g.fleet.gateways[id[0]-'a']
	switch other.fault.Load() {
	case "stopped":
		return nil, peer.ErrUnreachable
	case "released":
		return nil, fsm.ErrUnsupported
	case "frozen":
		<-ctx.Done()
		return nil, fsm.ErrUnknown
	}
	answer, err := other.local.Answer(ctx, request)
	if len(request) > peer.MaxCallRequest || len(answer) > peer.MaxCallReply {
		panic("the call is too large")
	}
	return answer, err
}

func withFleet(t *testing.T, size int, test func(*testing.T, *testFleet)) {
	synctest.Test(t, func(t *testing.T) {
		f, running := &testFleet{}, new(sync.WaitGroup)
		t.Cleanup(running.Wait)
		var roster []fsm.Gateway
		for i := range size {
			g := &testGateway{fleet: f, id: fsm.GatewayID(rune('a' + i))}
			g.idClaims = &idClaims{
				life: t.Context(), running: running, network: g, local: NewKeeper(),
				links: map[fsm.GatewayID]*keeperLink{}, roster: func() []fsm.Gateway { return roster },
			}
			f.gateways, roster = append(f.gateways, g), append(roster, fsm.Gateway{ID: g.id})
		}
		test(t, f)
	})
}

// sendCommand has the device answer with the payload.
func (g *testGateway) sendCommand(cmd api.Command) client.CommandResult {
	return g.sendOnce(g.life, "valve", cmd, func() client.CommandResult {
		g.fleet.sent.Add(1)
		time.Sleep(time.Second)
		return client.CommandResult{Outcome: "accepted", Reply: &client.CommandReply{Payload: new(string(cmd.Payload))}}
	})
}

func (f *testFleet) wantSent(t *testing.T, want int64) {
	t.Helper()
	if got := f.sent.Load(); got != want {
		t.Fatalf("the broker got %d messages, want %d", got, want)
	}
}

func TestRacingTriesSendOnce(t *testing.T) {
	for _, fault := range []string{"", "stopped", "frozen", "released"} {
		for _, size := range []int{2, 3, 7} {
			withFleet(t, size, func(t *testing.T, f *testFleet) {
				f.gateways[0].fault.Store(fault)
				var tries sync.WaitGroup
				for i := range 120 {
					tries.Go(func() {
						r := f.gateways[1+i%(size-1)].sendCommand(api.Command{ID: fmt.Sprint(i / 6)})
						if r.Outcome != "accepted" || r.Reply == nil {
							t.Errorf("%d gateways, one %q: %+v", size, fault, r)
						}
					})
				}
				tries.Wait()
				f.wantSent(t, 20)
			})
		}
	}
}

func TestIDsSurviveTwoRestarts(t *testing.T) {
	withFleet(t, 5, func(t *testing.T, f *testFleet) {
		for _, through := range []int{0, 1, 4} {
			for i := range 30 {
				r := f.gateways[through].sendCommand(api.Command{ID: fmt.Sprint(i)})
				if r.Outcome != "accepted" || r.Repeated != (through > 0) {
					t.Errorf("%+v", r)
				}
			}
			f.gateways[0].local, f.gateways[1].local = NewKeeper(), NewKeeper()
		}
		f.wantSent(t, 30)
	})
}

func TestGatewayDiesWhileSending(t *testing.T) {
	withFleet(t, 3, func(t *testing.T, f *testFleet) {
		cmd := api.Command{ID: "a"}
		f.gateways[0].sendOnce(t.Context(), "valve", cmd, func() (never client.CommandResult) {
			f.gateways[0].fault.Store("stopped")
			if r := f.gateways[1].sendCommand(cmd); r.Outcome != "unknown" || !r.Repeated {
				t.Errorf("%+v", r)
			}
			return never
		})
		f.wantSent(t, 0)
	})
}

func TestLifeOfAnID(t *testing.T) {
	withFleet(t, 3, func(t *testing.T, f *testFleet) {
		a, b, cmd := f.gateways[0], f.gateways[1], api.Command{ID: "a"}
		a.sendOnce(t.Context(), "valve", cmd, func() client.CommandResult { return rejectCommand("no") })
		b.sendCommand(cmd)
		f.wantSent(t, 1)
		for _, other := range []api.Command{{Payload: []byte("other")}, {Retain: true}, {Subtopic: "config"}} {
			if other.ID = "a"; a.sendCommand(other).Outcome != "rejected" {
				t.Errorf("the ID also served %+v", other)
			}
		}
		time.Sleep(retention)
		a.sendCommand(cmd)
		f.wantSent(t, 1)
		time.Sleep(generationTime)
		a.sendCommand(cmd)
		f.wantSent(t, 2)

		a.sendCommand(api.Command{ID: "generated", IDSource: api.IDOfGateway})
		b.sendCommand(api.Command{ID: "generated"})
		f.wantSent(t, 3)
	})
}

func TestCutOffGatewaySaysSo(t *testing.T) {
	withFleet(t, 3, func(t *testing.T, f *testFleet) {
		a := f.gateways[0]
		f.gateways[1].fault.Store("frozen")
		f.gateways[2].fault.Store("frozen")
		a.sendCommand(api.Command{ID: "a"})
		begun := time.Now()
		if r := a.sendCommand(api.Command{ID: "b"}); r.Detail != detailUnchecked || time.Since(begun) > time.Second {
			t.Errorf("%+v after %v of simulated time", r, time.Since(begun))
		}
		f.gateways[1].fault.Store("")
		time.Sleep(2 * keeperWait)
		if r := a.sendCommand(api.Command{ID: "c"}); r.Detail != "" {
			t.Errorf("with a majority: %+v", r)
		}
		f.gateways[1].sendCommand(api.Command{ID: "b"})
		f.wantSent(t, 3)
	})
}

func TestFullKeeperForgetsNothing(t *testing.T) {
	withFleet(t, 1, func(t *testing.T, f *testFleet) {
		g := f.gateways[0]
		g.local.capacity = 10
		for i := range 20 {
			g.sendCommand(api.Command{ID: fmt.Sprint("batch", i), IDSource: api.IDOfBatch})
			g.sendCommand(api.Command{ID: fmt.Sprint("generated", i), IDSource: api.IDOfGateway})
		}
		for i := range 20 {
			if r := g.sendCommand(api.Command{ID: fmt.Sprint(i % 10)}); (r.Outcome == "rejected") != (i%10 >= 5) {
				t.Errorf("try %d: %+v", i, r)
			}
		}
		f.wantSent(t, 45)
	})
}

func TestManyCommandsShareCalls(t *testing.T) {
	withFleet(t, 2, func(t *testing.T, f *testFleet) {
		for _, g := range f.gateways {
			var tries sync.WaitGroup
			for i := range 600 {
				tries.Go(func() {
					reply := strings.Repeat("x", 8*i)
					r := g.sendCommand(api.Command{ID: fmt.Sprint(i), Payload: []byte(reply)})
					if r.Reply == nil && (len(reply) < 4000 || r.NoReply == "") || r.Reply != nil && *r.Reply.Payload != reply {
						t.Errorf("a reply of %d bytes: %+v", len(reply), r)
					}
				})
			}
			tries.Wait()
		}
		f.wantSent(t, 600)
		if calls := f.calls.Load(); calls > 200 {
			t.Errorf("%d calls", calls)
		}
	})
}
