package locate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// gateway has real tables, sessions and strays.
type gateway struct {
	*tables.Tables
	sessions        *session.Table
	strays          *Strays
	cut, lost, aged atomic.Bool // it does not answer; gossip misses it; it is of an older release
}

// world is three gateways, of which the first one routes. The device "a" is recorded at west/w1.
type world struct {
	testing.TB
	gateways [3]*gateway
	router   *Router
	lists    []fsm.ClusterName
	asked    atomic.Int64 // questions for sessions
	clock    session.Moment
}

func newWorld(t testing.TB) *world {
	w := &world{TB: t, lists: []fsm.ClusterName{"*"}}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for i := range w.gateways {
		g := &gateway{Tables: tables.WithBudget(t, 0, 0, 3), sessions: session.NewTable(nil)}
		g.AddCluster("east", 1, tables.Up("e1", "h:4"))
		g.Assign("a", "west")
		g.Bind("a", "west", "w1")
		g.strays = NewStrays(g.Tables.Tables)
		g.sessions.NoteAdopted, w.gateways[i] = g.strays.NoteSession, g
		running.Go(func() { g.strays.Run(t.Context(), g.sessions) })
	}
	own := w.gateways[0]
	w.router = NewRouter(Options{
		Tables: own.Tables.Tables, Strays: own.strays, Network: w, LocateAt: w.locateAt, Explain: w.explain,
		PredictHomes: w.predictHomes,
	})
	t.Cleanup(w.router.Close)
	w.expect("devices/a/cmd", "west/w1")
	time.Sleep(time.Second)
	return w
}

func play(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) { test(newWorld(t)) })
}

func (w *world) find(id fsm.GatewayID) *gateway { return w.gateways[id[len(id)-1]-'0'] }
func (w *world) ID() fsm.GatewayID              { return "id-000" }
func (w *world) Alive(id fsm.GatewayID) bool    { return !w.find(id).lost.Load() }
func (w *world) Cooling(fsm.NodeID) bool        { return false }

func (w *world) Ask(ctx context.Context, id fsm.GatewayID, _ string, request []byte) ([]byte, error) {
	g := w.find(id)
	answer, err := g.strays.Answer(ctx, request)
	switch {
	case g.aged.Load():
		return nil, fsm.ErrUnsupported
	case g.cut.Load():
		<-ctx.Done()
		return nil, errors.New("no answer")
	}
	return answer, err
}

func (w *world) locateAt(_ context.Context, key fsm.DeviceKey, ids []fsm.GatewayID) (at []fleet.Location, _ bool) {
	var found []*session.Session
	reached := slices.DeleteFunc(slices.Clone(ids), func(id fsm.GatewayID) bool { return w.find(id).cut.Load() })
	for _, id := range reached {
		w.asked.Add(1)
		page, _ := w.find(id).sessions.List(session.Filter{Key: key}, 0, 10)
		found = append(found, page...)
	}
	slices.SortFunc(found, func(a, b *session.Session) int { return int(b.Begun - a.Begun) })
	for _, s := range found {
		at = append(at, fleet.Location{Cluster: s.Place.Cluster, Node: s.Place.Node, ClientID: s.ClientID(), Will: s.Will})
	}
	return at, len(reached) == len(ids)
}

func (w *world) buildView() *route.View {
	view, _ := route.NextView(nil, w.gateways[0].Topology())
	if rules, _ := view.CompileRules(); rules != nil {
		view = view.WithRules(rules)
	}
	view, _ = view.WithRings(view.BuildRings(8))
	return view
}

func (w *world) predictHomes(key fsm.DeviceKey) ([][]fsm.Place, error) {
	return w.buildView().PredictHomes(key), nil
}

func (w *world) explain(ask route.ExplainRequest) route.Explanation {
	return route.Explain(w.buildView(), ask, route.Gateway{
		Device: w.gateways[0].Device, Health: w, Limit: 3,
		MayPlace: func() bool { return true }, Full: func(*fsm.Cluster) bool { return false },
	})
}

func (w *world) writeAll(write func(*gateway)) {
	for _, g := range w.gateways {
		write(g)
	}
}

// connect begins a session at "cluster/node", and leaves time for one network hop.
func (w *world) connect(through int, key fsm.DeviceKey, clientID, at string) *session.Session {
	g := w.gateways[through]
	cluster, name, _ := strings.Cut(at, "/")
	node := g.FindNode(fsm.ClusterName(cluster), fsm.NodeName(name)).ID
	place := session.Place{Cluster: g.Topology().ClusterOfNode(node).ID, Node: node}
	w.clock++
	defer time.Sleep(2 * pollPause)
	return g.sessions.Adopt(session.Info{Key: key, ClientID: clientID, Place: place, Begun: w.clock, Will: 7}, relay.Pair{})
}

// expect takes the names of legs, or an error.
func (w *world) expect(topic string, want any) {
	w.Helper()
	ctx, cancel := context.WithTimeout(w.Context(), time.Second)
	defer cancel()
	legs, _, err := w.router.Route(ctx, topic, false, w.lists)
	var names []string
	for _, leg := range legs {
		names = append(names, w.gateways[0].Topology().LegName(leg))
	}
	if strings.Join(names, " ") != want && fmt.Sprint(err) != fmt.Sprint(want) {
		w.Errorf("%s goes to %v (%v), want %v", topic, names, err, want)
	}
}

func (w *world) expectFromMemory(topic, want string) {
	w.Helper()
	before := w.asked.Load()
	if w.expect(topic, want); w.asked.Load() != before {
		w.Errorf("gateways were asked about %s", topic)
	}
}

func TestMessagesFollowAFallback(t *testing.T) {
	for through := range 3 {
		play(t, func(w *world) {
			w.expectFromMemory("devices/a/cmd", "west/w1")
			stray := w.connect(through, "a", "a", "west/w2")
			w.expect("devices/a/cmd", "west/w2")
			time.Sleep(3 * idleTime) // all filters are dropped
			w.expect("devices/a/cmd", "west/w2")
			time.Sleep(3 * time.Second)
			w.expect("devices/a/cmd", "west/w2")
			w.connect(2, "a", "a", "west/w1") // before the old connection has ended
			w.expect("devices/a/cmd", "west/w1")
			stray.NodeClosed(0)
			time.Sleep(3 * time.Second)
			w.expectFromMemory("devices/a/cmd", "west/w1")
			w.connect(through, "a", "twin", "west/w3")
			w.expect("devices/a/cmd", "west/w3 west/w1")
		})
	}
}

func moveToEast(g *gateway) {
	g.Assign("a", "east")
	g.Bind("a", "east", "e1")
}

func TestSessionOutlivesItsRecord(t *testing.T) {
	play(t, func(w *world) {
		s := w.connect(1, "a", "a", "west/w1")
		w.writeAll(moveToEast)
		w.expect("devices/a/cmd", "west/w1")
		time.Sleep(3 * time.Second)
		w.expect("devices/a/cmd", "west/w1")
		s.NodeClosed(0)
		w.expect("devices/a/cmd", "east/e1")
	})
}

func TestLaggingTablesMisleadNobody(t *testing.T) {
	play(t, func(w *world) {
		moveToEast(w.gateways[1])
		s := w.connect(1, "a", "a", "east/e1")
		w.expect("devices/a/cmd", "east/e1")
		time.Sleep(3 * time.Second)
		w.expect("devices/a/cmd", "east/e1")
		s.NodeClosed(0)
		w.expect("devices/a/cmd", fsm.ErrPlaceUncertain)
		time.AfterFunc(time.Second/2, func() { moveToEast(w.gateways[0]) })
		w.expect("devices/a/cmd", "east/e1")
	})
}

func TestMessagesFollowAStandby(t *testing.T) {
	play(t, func(w *world) {
		switchTo := func(on bool) {
			w.writeAll(func(g *gateway) {
				g.EditSpec(func(s *fsm.ClusterSpec) { s.Standby = "east" })
				g.Write(&fsm.SwitchStandby{Cluster: "west", On: on, IfVersion: g.Topology().Cluster("west").Version})
			})
			time.Sleep(3 * time.Second)
		}
		switchTo(true)
		w.expect("devices/a/cmd", "east/e1")
		w.connect(1, "a", "a", "east/e1")
		switchTo(false)
		w.expect("devices/a/cmd", "east/e1")
		w.lists = []fsm.ClusterName{"west"}
		w.expect("devices/a/cmd", fsm.ErrUnlistedCluster)
	})
}

func TestSilentGateways(t *testing.T) {
	play(t, func(w *world) {
		set := func(flag *atomic.Bool) { flag.Store(true); time.Sleep(2 * lease) }
		w.connect(2, "stray", "stray", "east/e1")
		set(&w.gateways[2].cut)
		w.expect("devices/a/cmd", fsm.ErrPlaceUncertain)
		s := w.connect(1, "a", "a", "west/w1")
		w.expect("devices/a/cmd", "west/w1")
		s.NodeClosed(0)
		set(&w.gateways[2].lost)
		w.expectFromMemory("devices/a/cmd", "west/w1")
		w.expect("devices/stray/cmd", fsm.ErrPlaceUncertain)
		set(&w.gateways[1].cut)
		set(&w.gateways[1].lost)
		w.expect("devices/a/cmd", fsm.ErrPlaceUncertain) // this is the minority
	})
}

func TestOlderReleaseIsAlwaysAsked(t *testing.T) {
	play(t, func(w *world) {
		w.gateways[1].aged.Store(true)
		time.Sleep(lease)
		w.connect(1, "a", "a", "west/w2")
		w.expect("devices/a/cmd", "west/w2")
	})
}

func TestTopicsAndUnrecordedDevices(t *testing.T) {
	play(t, func(w *world) {
		set := func(c fsm.PutSettings) { w.writeAll(func(g *gateway) { g.Write(&c) }) }
		w.connect(1, "hall/7", "hall/7", "east/e1")
		w.connect(1, "a/cmd", "a/cmd", "east/e1")
		w.expect("devices/hall/7/cmd", "east/e1")
		w.expect("devices/a/cmd", "west/w1")
		w.expect("news", fsm.ErrOtherTopic)
		set(fsm.PutSettings{OtherTopics: &fsm.OtherTopics{Kind: fsm.OtherTopicsCluster, Cluster: "east"}})
		w.expect("news", "east/e1")
		set(fsm.PutSettings{OtherTopics: &fsm.OtherTopics{Kind: fsm.OtherTopicsAll}})
		w.expect("news", "east/e1 west/w1 west/w2 west/w3")
		set(fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"}})
		set(fsm.PutSettings{OtherTopics: &fsm.OtherTopics{}})
		w.writeAll(func(g *gateway) {
			g.EditSpec(func(s *fsm.ClusterSpec) { s.NotSticky, s.Channel.Topic = true, "to-{key}" })
		})
		w.expect("to-nobody", "west")
	})
}

func BenchmarkRoute(b *testing.B) {
	w := newWorld(b)
	for b.Loop() {
		if _, _, err := w.router.Route(b.Context(), "devices/a/cmd", false, w.lists); err != nil {
			b.Fatal(err)
		}
	}
}
