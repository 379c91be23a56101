package tickets

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

const lifetime = 20 * time.Minute

// network connects the gateways a, b and c, and records what passes.
type network struct {
	t       *testing.T
	running sync.Map // of rpc.Mux
	mu      sync.Mutex
	traffic []byte
}

type port struct {
	*network
	unreachable []fsm.GatewayID
}

func (p port) Ask(ctx context.Context, id fsm.GatewayID, call string, request []byte) ([]byte, error) {
	mux, ok := p.running.Load(id)
	if !ok || slices.Contains(p.unreachable, id) {
		return nil, rpc.ErrUnreachable
	}
	answer := mux.(rpc.Mux)[call]
	if answer == nil {
		return nil, fsm.ErrUnsupported
	}
	reply, err := answer(ctx, request)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.traffic = append(append(p.traffic, request...), reply...)
	return reply, err
}

func (n *network) startGateway(id fsm.GatewayID, lifetime time.Duration, unreachable ...fsm.GatewayID) *Keys {
	e := &Exchange{
		Keys: NewKeys(lifetime), Asker: port{n, unreachable}, Self: func() fsm.GatewayID { return id },
		Roster:      func() []fsm.GatewayID { return []fsm.GatewayID{"a", "b", "c"} },
		AwaitChange: func(ctx context.Context) { <-ctx.Done() },
	}
	mux := rpc.Mux{}
	if err := e.Register(mux, prometheus.NewRegistry()); err != nil {
		n.t.Fatal(err)
	}
	n.running.Store(id, mux)
	go e.Run(n.t.Context())
	synctest.Wait()
	return e.Keys
}

func issueTicket(k *Keys) []byte {
	ticket, _ := k.Seal([]byte("listener"), []byte("the state"))
	return ticket
}

func canOpen(k *Keys, ticket []byte) bool {
	state, _ := k.Open([]byte("listener"), ticket)
	return string(state) == "the state"
}

func TestKeysAreSharedRotatedAndForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{t: t}
		off, a, b := n.startGateway("c", 0), n.startGateway("a", lifetime), n.startGateway("b", lifetime)
		time.Sleep(lifetime/4 - time.Second)
		first := issueTicket(a)
		time.Sleep(2 * time.Second)
		if next := issueTicket(a); bytes.Equal(next[:idBytes], first[:idBytes]) || !canOpen(b, next) || !canOpen(a, issueTicket(b)) {
			t.Error("the keys were not replaced, or not shared")
		}
		time.Sleep(lifetime - 2*time.Second)
		if !canOpen(a, first) || !canOpen(b, first) {
			t.Error("a key ended before its last ticket")
		}
		time.Sleep(3 * repairInterval)
		if canOpen(a, first) || canOpen(b, first) || len(off.Export()) > 0 {
			t.Error("a gateway has a key that it does not need")
		}
		synctest.Wait()
		for _, k := range a.all {
			if bytes.Contains(n.traffic, k.Secret[:]) {
				t.Error("a key crossed the network in clear")
			}
		}
	})
}

func TestKeysGoAroundAPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{t: t}
		c := n.startGateway("c", 24*time.Hour, "a")
		n.startGateway("b", 24*time.Hour)
		time.Sleep(time.Second)
		ticket := issueTicket(n.startGateway("a", 24*time.Hour, "c"))
		for i := 0; !canOpen(c, ticket); i++ {
			if time.Sleep(repairInterval); i == 60 {
				t.Fatal("the key did not arrive")
			}
		}
	})
}

func TestOnlyIntactTicketsOpen(t *testing.T) {
	k := NewKeys(lifetime)
	ticket := issueTicket(k)
	if state, _ := k.Open([]byte("another"), ticket); state != nil || bytes.Contains(ticket, []byte("the state")) {
		t.Error("the ticket is readable without its binding")
	}
	for i := range ticket {
		changed := bytes.Clone(ticket)
		if changed[i]++; canOpen(k, changed) || canOpen(k, ticket[:i]) {
			t.Errorf("opened despite damage at byte %d", i)
		}
	}
}

func TestKeysAreBounded(t *testing.T) {
	k := NewKeys(lifetime)
	var many []byte
	for range maxKeys + 1 {
		many = append(many, NewKeys(2*lifetime).Export()...)
	}
	if k.Import(many); len(k.listIDs()) != maxKeys || !canOpen(k, issueTicket(k)) {
		t.Errorf("%d keys, or the own one is gone", len(k.listIDs()))
	}
}
