package fleet

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// hall is the entrance of one gateway in memory.
type hall struct {
	mu       sync.Mutex
	sessions []proxy.SessionInfo // by id
	modes    map[uint64]fsm.CloseMode
	reasons  map[uint64]proxy.CloseReason
	largest  int // page that was asked for
	failures []proxy.NodeFailure

	connections *connlog.Log
}

func (h *hall) NodeFailures() []proxy.NodeFailure { return h.failures }

func (h *hall) ListSessions(f proxy.SessionFilter, after uint64, limit int) ([]proxy.SessionInfo, uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.largest = max(h.largest, limit)
	var page []proxy.SessionInfo
	for _, s := range h.sessions {
		if s.ID <= after || f.Key != "" && s.Key != f.Key || f.Cluster != 0 && s.Cluster != f.Cluster || f.Node != 0 && s.Node != f.Node {
			continue
		}
		if len(page) == limit {
			return page, page[limit-1].ID
		}
		page = append(page, s)
	}
	return page, 0
}

func (h *hall) Connections() *connlog.Log { return h.connections }

func (h *hall) SessionCounts() map[proxy.Place]int {
	out := map[proxy.Place]int{}
	for _, s := range h.sessions {
		out[proxy.Place{Cluster: s.Cluster, Node: s.Node}]++
	}
	return out
}

func (h *hall) CloseSession(id uint64, mode fsm.CloseMode, why proxy.CloseReason) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := len(h.sessions)
	h.sessions = slices.DeleteFunc(h.sessions, func(s proxy.SessionInfo) bool { return s.ID == id })
	if len(h.sessions) < n {
		h.modes[id], h.reasons[id] = mode, why
	}
	return len(h.sessions) < n
}

// add enters a session of a device; the clock of its beginning is in seconds.
func (h *hall) add(key, clientID string, cluster fsm.ClusterID, since int) {
	h.sessions = append(h.sessions, proxy.SessionInfo{
		ID: uint64(len(h.sessions) + 1), Key: fsm.DeviceKey(key), ClientID: clientID, Cluster: cluster, Node: fsm.NodeID(10 * cluster), Listener: "mqtt",
		Remote: netip.MustParseAddrPort("10.0.0.1:5000"), Since: time.Unix(int64(since), 0), Version: 5, FromDevice: 1, ToDevice: 2,
	})
}

func newHall() *hall {
	return &hall{modes: map[uint64]fsm.CloseMode{}, reasons: map[uint64]proxy.CloseReason{}}
}

// town is a fleet of gateways in memory: their calls, without the wire between them.
type town struct {
	tables *fsm.Tables
	halls  map[fsm.GatewayID]*hall
	calls  map[fsm.GatewayID]map[string]peer.Call
	parts  map[fsm.GatewayID]*Fleet
	dead   map[fsm.GatewayID]error // answers nothing but this; nil: does not answer
	asked  map[fsm.GatewayID]int
	drains []fsm.GatewayID
	mu     sync.Mutex
}

func newTown(t *testing.T, ids ...fsm.GatewayID) *town {
	w := &town{
		tables: fsm.New(), halls: map[fsm.GatewayID]*hall{}, calls: map[fsm.GatewayID]map[string]peer.Call{}, parts: map[fsm.GatewayID]*Fleet{},
		dead: map[fsm.GatewayID]error{}, asked: map[fsm.GatewayID]int{},
	}
	commands := []fsm.Command{&fsm.Init{Settings: fsm.Settings{
		ClusterID: "c", Secret: make([]byte, 32), Identity: "{client_id}", Unknown: fsm.Policy{Kind: fsm.PolicyRefuse},
	}}}
	spec := fsm.DefaultSpec()
	spec.Driver, spec.Addresses = fsm.DriverStatic, map[fsm.NodeName]string{"n": "127.0.0.1:1883"}
	for _, name := range []fsm.ClusterName{"one", "two"} { // with the ids 1 and 2
		commands = append(commands, &fsm.PutCluster{Name: name, Spec: spec})
	}
	for _, id := range ids {
		commands = append(commands, &fsm.PutGateway{Gateway: fsm.Gateway{ID: id, Name: string(id), PeerAddress: "127.0.0.1:7400"}})
		f := New(w.tables, func() { w.drains = append(w.drains, id) })
		w.halls[id] = newHall()
		f.Connect(street{w}, w.halls[id])
		w.parts[id], w.calls[id] = f, f.Calls()
	}
	for _, c := range commands {
		w.apply(t, c)
	}
	return w
}

// apply changes the tables.
func (w *town) apply(t *testing.T, c fsm.Command) {
	t.Helper()
	b, err := fsm.Encode(c)
	if err != nil {
		t.Fatal(err)
	}
	if res := w.tables.Apply(&raft.Log{Index: w.tables.Index() + 1, Type: raft.LogCommand, Data: b}).(fsm.Result); res.Err() != nil {
		t.Fatal(res.Err())
	}
}

// of is what the gateway's API asks.
func (w *town) of(id fsm.GatewayID) *Fleet { return w.parts[id] }

// setDead has a gateway answer nothing but an error, nil for answers as usual.
func (w *town) setDead(id fsm.GatewayID, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if delete(w.dead, id); err != nil {
		w.dead[id] = err
	}
}

// street is the way to the gateways of the town.
type street struct{ *town }

func (s street) Ask(ctx context.Context, id fsm.GatewayID, call string, request []byte) ([]byte, error) {
	s.mu.Lock()
	s.asked[id]++
	err, dead := s.dead[id]
	f := s.calls[id][call]
	s.mu.Unlock()
	switch {
	case dead && err == nil:
		<-ctx.Done()
		return nil, ctx.Err()
	case dead:
		return nil, err
	case f == nil:
		return nil, fsm.NewError(fsm.CodeNotFound, "id", "no such gateway")
	case len(request) > peer.MaxCallRequest:
		return nil, errors.New("too large")
	}
	b, err := f(ctx, request)
	if len(b) > peer.MaxCallReply {
		return nil, errors.New("too large")
	}
	return b, err
}

// keys lists the keys of sessions.
func keys(items []client.Session) []string {
	out := []string{}
	for _, s := range items {
		out = append(out, s.Key)
	}
	return out
}

// all follows the cursor to the end.
func all(t *testing.T, f *Fleet, q api.SessionQuery) (found []string, pages int, missing []string) {
	t.Helper()
	for {
		p, err := f.ListSessions(t.Context(), q)
		if err != nil {
			t.Fatal(err)
		}
		pages++
		found = append(found, keys(p.Items)...)
		missing = append(missing, p.Missing...)
		if len(p.Items) > q.Limit || p.Partial != (len(p.Missing) > 0) {
			t.Fatalf("a page of %d, missing %q, partial %t", len(p.Items), p.Missing, p.Partial)
		}
		if p.NextCursor == "" {
			return found, pages, missing
		}
		if p.NextCursor == q.Cursor || pages > 1000 {
			t.Fatalf("the cursor stands at %q", p.NextCursor)
		}
		q.Cursor = p.NextCursor
	}
}

func TestListFleet(t *testing.T) {
	w := newTown(t, "a", "b", "c", "d") // d has none
	var want []string
	for i, id := range []fsm.GatewayID{"a", "b", "c"} {
		for n := range 7 {
			key := fmt.Sprintf("%s%d", id, n)
			w.halls[id].add(key, key, fsm.ClusterID(1+n%2), i)
			want = append(want, key)
		}
	}
	for limit := 1; limit <= 25; limit++ {
		if got, _, missing := all(t, w.of("b"), api.SessionQuery{Limit: limit}); !slices.Equal(got, want) || len(missing) > 0 {
			t.Errorf("limit %d: %q, missing %q", limit, got, missing)
		}
	}
	for _, tc := range []struct {
		q      api.SessionQuery
		atOnce bool // even if it is not for a device
		want   []string
	}{
		{api.SessionQuery{Gateway: "b", Limit: 3}, false, want[7:14]},
		{api.SessionQuery{Gateway: "d", Limit: 3}, false, nil},
		{api.SessionQuery{Cluster: 2, Limit: 2}, false, []string{"a1", "a3", "a5", "b1", "b3", "b5", "c1", "c3", "c5"}},
		{api.SessionQuery{Node: 20, Gateway: "c", Limit: 100}, false, []string{"c1", "c3", "c5"}},
		{api.SessionQuery{Key: "b4", Gateway: "b", Limit: 2}, false, []string{"b4"}},
		{api.SessionQuery{Key: "b4", Limit: 2}, false, []string{"b4"}},
		{api.SessionQuery{Key: "none", Limit: 2}, false, nil},
		{api.SessionQuery{Limit: 1}, true, want},
		{api.SessionQuery{Limit: 7}, true, want},
		{api.SessionQuery{Limit: 9}, true, want},
	} {
		q := tc.q
		var got []string
		if tc.atOnce {
			first := pager{limit: q.Limit}
			w.of("a").listAtOnce(t.Context(), q, &first)
			p := first.page(w.tables.Topology())
			got, q.Cursor = keys(p.Items), p.NextCursor
		}
		if !tc.atOnce || q.Cursor != "" {
			rest, _, _ := all(t, w.of("a"), q)
			got = append(got, rest...)
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%+v: %q, want %q", tc.q, got, tc.want)
		}
	}
	page, err := w.of("a").ListSessions(t.Context(), api.SessionQuery{Gateway: "c", Limit: 1})
	if err != nil {
		t.Fatal(err)
	}
	same := client.Session{
		ID: sessionID{"c", w.parts["c"].epoch, 1}.String(), Key: "c0", ClientID: "c0", Cluster: "one", Node: &client.NodeRef{ID: 10, Gone: true},
		Gateway: "c", GatewayName: "c", Listener: "mqtt", Remote: "10.0.0.1:5000", Since: time.Unix(2, 0).UTC(), Protocol: "5.0", FromDevice: 1, ToDevice: 2,
	}
	if diff := cmp.Diff(same, page.Items[0]); diff != "" {
		t.Error(diff)
	}

	// A gateway that was started anew has new sessions, all of which come behind an old cursor.
	old := cursor(sessionID{"b", w.parts["b"].epoch, 5})
	w.parts["b"].epoch += 2
	if got, _, _ := all(t, w.of("a"), api.SessionQuery{Limit: 4, Cursor: old}); !slices.Equal(got, want[7:]) {
		t.Errorf("behind the cursor of before a restart: %q", got)
	}
	// The gateway of a cursor may be off the roster.
	if got, _, _ := all(t, w.of("a"), api.SessionQuery{Limit: 4, Cursor: cursor(sessionID{"bb", 1, 5})}); !slices.Equal(got, want[14:]) {
		t.Errorf("behind a gateway that is gone: %q", got)
	}
	for _, bad := range []string{"!", "Z3ctYg", old + "="} {
		if _, err := w.of("a").ListSessions(t.Context(), api.SessionQuery{Limit: 4, Cursor: bad}); !errors.Is(err, fsm.ErrInvalid) {
			t.Errorf("cursor %q: %v", bad, err)
		}
	}
}

// TestSessionJSON shows what no gateway knows any more without a name.
func TestSessionJSON(t *testing.T) {
	w := newTown(t, "a")
	s := session{ID: 1, Cluster: 999, Node: 999, Protocol: 3}
	want := client.Session{ID: "gw-z.0.1", Node: &client.NodeRef{ID: 999, Gone: true}, Gateway: "gw-z", Protocol: "3.1", Since: time.Unix(0, 0).UTC()}
	if diff := cmp.Diff(want, s.json(w.tables.Topology(), sessionID{"gw-z", 0, 1})); diff != "" {
		t.Error(diff)
	}
	s = session{ID: 0x2a, Remote: netip.MustParseAddrPort("[2001:db8::1]:51000"), Protocol: 4}
	if got := s.json(w.tables.Topology(), sessionID{"gw-b", 0x5f, 0x2a}); got.ID != "gw-b.5f.2a" || got.Remote != "[2001:db8::1]:51000" || got.Protocol != "3.1.1" || got.Node != nil {
		t.Errorf("%+v", got)
	}
}

// TestListWithoutAll: whoever does not answer is named, the others are listed, and every page comes to its end.
func TestListWithoutAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b", "c", "d", "e")
		for id, h := range w.halls {
			h.add("of-"+string(id), "x", 1, 0)
		}
		w.dead["b"], w.dead["c"], w.dead["d"] = peer.ErrUnreachable, nil, nil
		p := pager{limit: 10}
		w.of("a").listAtOnce(t.Context(), api.SessionQuery{Limit: 10}, &p)
		page := p.page(w.tables.Topology())
		if got := keys(page.Items); !slices.Equal(got, []string{"of-a", "of-e"}) || !slices.Equal(page.Missing, []string{"b", "c", "d"}) || !page.Partial {
			t.Errorf("at once: %q, missing %q", got, page.Missing)
		}
		got, pages, missing := all(t, w.of("a"), api.SessionQuery{Limit: 10})
		if !slices.Equal(got, []string{"of-a", "of-e"}) || !slices.Equal(missing, []string{"b", "c", "d"}) || pages != 3 {
			t.Errorf("in turn: %q, missing %q, in %d pages", got, missing, pages)
		}
		// A device is looked for on all gateways at once: one page, although three of them do not answer.
		got, pages, missing = all(t, w.of("a"), api.SessionQuery{Key: "of-e", Limit: 10})
		if !slices.Equal(got, []string{"of-e"}) || !slices.Equal(missing, []string{"b", "c", "d"}) || pages != 1 {
			t.Errorf("one device: %q, missing %q, in %d pages", got, missing, pages)
		}
		if r, err := w.of("a").CloseSessions(t.Context(), api.CloseSessions{Key: "of-e", Mode: fsm.ClosePlain}); err != nil || r.Closed != 1 || len(r.Missing) != 3 {
			t.Errorf("close: %+v, %v", r, err)
		}
		if r := w.of("a").FindDuplicates(t.Context(), api.DuplicateQuery{Mode: fsm.ClosePlain, Limit: 10}); len(r.Missing) != 3 {
			t.Errorf("duplicates: %+v", r)
		}
		for id, want := range map[fsm.GatewayID]error{"b": api.ErrUnreachable, "c": context.DeadlineExceeded, "nobody": fsm.ErrNotFound} {
			if _, err := w.of("a").CloseSessions(t.Context(), api.CloseSessions{ID: sessionID{gateway: id, number: 1}.String(), Mode: fsm.ClosePlain}); !errors.Is(err, want) {
				t.Errorf("close on %s: %v", id, err)
			}
			if err := w.of("a").Drain(t.Context(), id); !errors.Is(err, want) {
				t.Errorf("drain %s: %v", id, err)
			}
		}
	})
}

// TestAnswersFit: client identifiers of 64 KiB do not burst an answer, and nothing is lost between the pages.
func TestAnswersFit(t *testing.T) {
	w := newTown(t, "a", "b")
	var want []string
	for n := range 40 {
		key := fmt.Sprintf("%02d", n)
		w.halls["b"].add(key, key+strings.Repeat("x", 65_000), 1, 0)
		w.halls["a"].add(key, key+strings.Repeat("x", 65_000), 2, 1)
		want = append(want, key)
	}
	if got, pages, missing := all(t, w.of("a"), api.SessionQuery{Limit: 1000, Gateway: "b"}); !slices.Equal(got, want) || pages < 4 || len(missing) > 0 {
		t.Errorf("%q in %d pages, missing %q", got, pages, missing)
	}
	r := w.of("a").FindDuplicates(t.Context(), api.DuplicateQuery{DryRun: true, Mode: fsm.ClosePlain, Limit: 1000})
	if len(r.Pairs) != 40 || r.More || len(r.Missing) > 0 {
		t.Errorf("%d pairs, more %t, missing %q", len(r.Pairs), r.More, r.Missing)
	}
	if w.halls["b"].largest > scanStep {
		t.Errorf("%d sessions were asked for at once", w.halls["b"].largest)
	}
}

func TestCloseInTheFleet(t *testing.T) {
	w := newTown(t, "a", "b", "c")
	for n := range maxPage + 5 {
		w.halls["b"].add("shared", fmt.Sprint(n), 1, 0)
	}
	w.halls["c"].add("shared", "c", 2, 0)
	w.halls["c"].add("other", "c", 2, 0)
	f := w.of("a")
	r, err := f.CloseSessions(t.Context(), api.CloseSessions{Key: "shared", Mode: fsm.CloseDisconnect})
	if err != nil || r.Closed != maxPage+1 || !r.More || len(r.Missing) > 0 {
		t.Errorf("%+v, %v", r, err)
	}
	r, err = f.CloseSessions(t.Context(), api.CloseSessions{Key: "shared", Mode: fsm.CloseDisconnect})
	if err != nil || r.Closed != 5 || r.More {
		t.Errorf("the rest: %+v, %v", r, err)
	}
	if w.halls["c"].modes[1] != fsm.CloseDisconnect || len(w.halls["c"].sessions) != 1 {
		t.Errorf("closed %v", w.halls["c"].modes)
	}
	page, err := f.ListSessions(t.Context(), api.SessionQuery{Key: "other", Limit: 1})
	if err != nil {
		t.Fatal(err)
	}
	id := page.Items[0].ID
	at, ok := parseSessionID(id)
	if !ok {
		t.Fatalf("the id %q cannot be parsed", id)
	}
	wrong := map[string]string{
		"before a restart": sessionID{at.gateway, at.epoch + 2, at.number}.String(), "another one": sessionID{at.gateway, at.epoch, 1}.String(),
		"another gateway": sessionID{"a", at.epoch, at.number}.String(),
	}
	for _, id := range []string{"x", "a.b", "gw-b.5f.0", "gw-b.5f.2A", "gw-b.5f.02a", ".5f.2a", "gw-b.5f.", "gw-b.100000000.1", "gw-b.1.10000000000000000", strings.Repeat("g", 65) + ".1.1", "gw-b.+1.1"} {
		wrong[id] = id
	}
	for name, id := range wrong {
		if _, err := f.CloseSessions(t.Context(), api.CloseSessions{ID: id, Mode: fsm.ClosePlain}); !errors.Is(err, fsm.ErrNotFound) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := f.CloseSessions(t.Context(), api.CloseSessions{ID: id}); !errors.Is(err, fsm.ErrInvalid) {
		t.Errorf("without a mode: %v", err)
	}
	if r, err := f.CloseSessions(t.Context(), api.CloseSessions{ID: id, Mode: fsm.ClosePlain}); err != nil || r.Closed != 1 || w.halls["c"].modes[2] != fsm.ClosePlain {
		t.Errorf("%+v, %v, modes %v", r, err, w.halls["c"].modes)
	}
	if err := f.Drain(t.Context(), "c"); err != nil || !slices.Equal(w.drains, []fsm.GatewayID{"c"}) {
		t.Errorf("drain: %v, %q", err, w.drains)
	}
}

// TestCallsRefuseGarbage sends what is no request to each call.
func TestCallsRefuseGarbage(t *testing.T) {
	w := newTown(t, "a")
	for name, f := range w.calls["a"] {
		for _, b := range []string{"", "\xff", "hello", "\x9f\xff", "\x1b\xff\xff\xff\xff\xff\xff\xff\xff", "\xa1\x02\xbb"} {
			if _, err := f(t.Context(), []byte(b)); !errors.Is(err, fsm.ErrInvalid) {
				t.Errorf("%s of %q: %v", name, b, err)
			}
		}
	}
	if len(w.drains) > 0 {
		t.Error("garbage drained the gateway")
	}
}

// FuzzSessionCalls feeds the calls with anything; they may refuse it, and must stay within their bounds.
func FuzzSessionCalls(f *testing.F) {
	for _, r := range []any{
		listRequest{Key: []byte("k"), Epoch: 1, After: 1 << 63, Limit: -5}, listRequest{Salt: []byte{1}, Parts: 3, Part: 7},
		listRequest{Salt: []byte{1}, Hashes: []uint64{1, 2}}, closeRequest{IDs: []uint64{1, 2, 3}, Mode: fsm.ClosePlain}, closeRequest{Key: []byte("k"), Mode: 9},
	} {
		b, err := rpc.CBOR.Marshal(r)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	fleet := New(fsm.New(), func() {})
	f.Fuzz(func(t *testing.T, b []byte) {
		h := newHall()
		for n := range 20 {
			h.add("k", fmt.Sprint(n), 1, n)
		}
		fleet.Connect(nil, h)
		for _, call := range fleet.Calls() {
			if reply, err := call(t.Context(), b); err == nil && len(reply) > peer.MaxCallReply {
				t.Errorf("a reply of %d bytes", len(reply))
			}
		}
	})
}
