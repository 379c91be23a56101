package sharing

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// wiredPeer calls the other carriers directly.
type wiredPeer struct {
	Peer
	id  fsm.GatewayID
	all map[fsm.GatewayID]*Carrier

	reaches *atomic.Bool
}

func (p wiredPeer) ID() fsm.GatewayID      { return p.id }
func (wiredPeer) Alive(fsm.GatewayID) bool { return true }
func (wiredPeer) Detached() bool           { return false }
func (wiredPeer) SetAlarm(_, _ string)     {}

func (p wiredPeer) Ask(ctx context.Context, id fsm.GatewayID, call string, request []byte) ([]byte, error) {
	return p.all[id].Calls()[call](ctx, request)
}

// startCarriers returns two carriers of one topic, in the order of its ranking.
func startCarriers(t *testing.T) (first, second *Carrier) {
	rows := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	rows.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
	rows.Write(&fsm.PutSharedTopic{Filter: "groups/#"})
	server, err := application.New(application.Options{
		Tables: rows.Tables, Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		t.Fatal(err)
	}
	open := func(topic *fsm.SharedTopic) *application.Share {
		return server.OpenShare(topic, application.ShareOptions{})
	}
	all, ids := map[fsm.GatewayID]*Carrier{}, rankGateways([]fsm.GatewayID{"a", "b"}, rows.Topology().SharedTopics[0].ID)
	for _, id := range ids {
		rows.Write(&fsm.PutGateway{Gateway: fsm.Gateway{ID: id, Name: string(id), PeerAddress: "127.0.0.1:7400"}})
		p := wiredPeer{id: id, all: all, reaches: new(atomic.Bool)}
		reaches := func(context.Context, *fsm.SharedTopic) bool { return p.reaches.Load() }
		all[id] = &Carrier{Tables: rows.Tables, Peer: p, Open: open, Reaches: reaches}
		all[id].ListReordered = func(uint64) ([]fsm.DeviceKey, bool) { return nil, false }
	}
	for _, id := range ids {
		go all[id].Run(t.Context())
		time.Sleep(checkInterval / 3) // so they never check at the same moment
	}
	return all[ids[0]], all[ids[1]]
}

func TestHandOverNeverLeavesATopicAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := startCarriers(t)
		watch := func(what string, want *Carrier) {
			t.Helper()
			for range 200 {
				time.Sleep(handOverTime / 100)
				synctest.Wait()
				if n := len(first.listShares()) + len(second.listShares()); n != 1 {
					t.Fatalf("%s: %d gateways carry the topic", what, n)
				}
			}
			if len(want.listShares()) != 1 {
				t.Fatalf("%s: the wrong gateway carries the topic", what)
			}
		}
		go func() { first.HandOver(t.Context()); first.Pause() }()
		watch("hand-over", second)
		second.HandOver(t.Context())
		watch("no gateway is willing", second)
		first.Resume()
		watch("failed upgrade", first)
	})
}
