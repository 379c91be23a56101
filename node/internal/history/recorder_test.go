package history

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
)

// network has the rpc.Mux of each running gateway.
type network struct{ sync.Map }

func (n *network) Alive(id fsm.GatewayID) bool { _, ok := n.Load(id); return ok }

func (n *network) Ask(ctx context.Context, id fsm.GatewayID, call string, request []byte) ([]byte, error) {
	if mux, ok := n.Load(id); ok {
		return mux.(rpc.Mux)[call](ctx, request)
	}
	return nil, rpc.ErrUnreachable
}

func makeTables(t *testing.T) *fsm.Tables {
	tables, commands := fsm.New(), []fsm.Command{&fsm.Init{Settings: fsm.Settings{
		ClusterID: "c", Secret: make([]byte, 32), Identity: "{client_id}", Unknown: fsm.Policy{Kind: fsm.PolicyRefuse},
	}}}
	for _, id := range ids {
		commands = append(commands, &fsm.PutGateway{Gateway: fsm.Gateway{ID: id, Name: string(id), PeerAddress: "127.0.0.1:7400"}})
	}
	for _, c := range commands {
		data, _ := fsm.Encode(c)
		if res := tables.Apply(&raft.Log{Index: tables.Index() + 1, Data: data}).(fsm.Result); res.Err() != nil {
			t.Fatal(res.Err())
		}
	}
	return tables
}

type process struct {
	*Recorder
	suspended atomic.Bool
	stop      func()
}

func (n *network) startProcess(t *testing.T, id fsm.GatewayID, dir string, alarms []peer.Alarm) *process {
	s, p, mux := newScene(t), &process{}, rpc.Mux{}
	s.alarms[id] = alarms
	p.Recorder = New(Options{
		DataDir: dir, Gateways: &rpc.Gateways{Tables: makeTables(t), Asker: n}, Mux: mux, Logger: slog.New(slog.DiscardHandler),
		ReadView: func() View { return s.makeView(id) }, Active: func() bool { return !p.suspended.Load() },
	})
	n.Store(id, mux)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { p.Run(ctx) })
	running.Go(func() { p.KeepSaved(ctx) })
	p.stop = func() { n.Delete(id); cancel(); running.Wait() }
	t.Cleanup(p.stop)
	synctest.Wait()
	return p
}

func (p *process) expectOne(t *testing.T, state string, start time.Time) client.AlarmHistory {
	t.Helper()
	h := p.ListPastProblems(t.Context(), start, time.Now())
	if len(h.Items) != 1 || h.Items[0].State != state || !h.Items[0].Start.Equal(start) {
		t.Fatalf("want one problem that is %s since %v: %+v", state, start, h)
	}
	return h
}

func TestJournalOutlivesItsGateway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir, start := &network{}, t.TempDir(), time.Now()
		a, b := n.startProcess(t, "a", t.TempDir(), diskFull), n.startProcess(t, "b", dir, nil)
		time.Sleep(copyPause + time.Second)
		b.expectOne(t, client.ProblemActive, start)
		a.stop()
		b.stop()
		n.startProcess(t, "b", dir, nil)
		if h := n.startProcess(t, "c", t.TempDir(), nil).expectOne(t, client.ProblemUnknown, start); len(h.Missing) != 1 {
			t.Errorf("missing: %v", h.Missing)
		}
	})
}

func TestOnlyOneProcessOfAnUpgradeWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir, start := &network{}, t.TempDir(), time.Now()
		old := n.startProcess(t, "a", dir, diskFull)
		old.Flush()
		time.Sleep(2 * time.Second)
		old.suspended.Store(true)
		next := n.startProcess(t, "a", dir, nil)
		time.Sleep(2 * time.Minute)
		next.stop()
		old.stop()
		n.startProcess(t, "a", dir, nil).expectOne(t, client.ProblemEnded, start)
	})
}

func TestBrokenDiskKeepsHistoryInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, dir, start := &network{}, filepath.Join(t.TempDir(), "missing"), time.Now()
		a := n.startProcess(t, "a", dir, diskFull)
		if a.Flush(); len(a.expectOne(t, client.ProblemActive, start).Unsaved) != 1 {
			t.Error("the failed write is not reported")
		}
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if time.Sleep(savePause + time.Second); len(a.expectOne(t, client.ProblemActive, start).Unsaved) != 0 {
			t.Error("the write was not repeated")
		}
		a.stop()

		if err := os.WriteFile(a.locateFile(0), []byte("damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
		a = n.startProcess(t, "a", dir, []peer.Alarm{{Name: "disk_hung", Text: "20 s"}})
		a.expectOne(t, client.ProblemActive, time.Now())
		a.stop()
		if data, _ := os.ReadFile(a.locateFile(0)); string(data) != "damaged" {
			t.Error("the gateway wrote to a disk that hangs")
		}
	})
}
