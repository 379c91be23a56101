package api_test

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// sessions plays the fleet: it answers from its fields and keeps what it was asked.
type sessions struct {
	mu         sync.Mutex
	page       client.SessionPage
	closed     client.ClosedSessions
	duplicates client.Duplicates
	counts     client.SessionCounts
	err        error // of all but the duplicates

	query   api.SessionQuery
	order   api.CloseSessions
	search  api.DuplicateQuery
	drained []fsm.GatewayID
}

func (s *sessions) ListSessions(_ context.Context, q api.SessionQuery) (client.SessionPage, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.query = q
	return s.page, s.err
}

func (s *sessions) CloseSessions(_ context.Context, o api.CloseSessions) (client.ClosedSessions, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.order = o
	return s.closed, s.err
}

func (s *sessions) CountSessions(context.Context) client.SessionCounts { return s.counts }

func (s *sessions) FindDuplicates(_ context.Context, q api.DuplicateQuery) client.Duplicates {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.search = q
	s.duplicates.DryRun = q.DryRun
	return s.duplicates
}

func (s *sessions) Drain(_ context.Context, id fsm.GatewayID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drained = append(s.drained, id)
	return s.err
}

var aSession = client.Session{
	ID: "gw-b.5f.2a", Key: "d/1", ClientID: "d\xff1", Cluster: "west", Node: &client.NodeRef{ID: 1, Name: "w1"}, Gateway: "gw-b", GatewayName: "gw-b",
	Listener: "mqtt", Remote: "[2001:db8::1]:51000", Since: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC), Protocol: "3.1.1", FromDevice: 7, ToDevice: 9,
}

// rigWithSession is a rig whose fleet has one session, in west.
func rigWithSession(t *testing.T, change ...func(*api.Options)) *rig {
	g := newRig(t, change...)
	g.west(t)
	g.sessions.page = client.SessionPage{Items: []client.Session{aSession}}
	return g
}

func TestCountSessions(t *testing.T) {
	g := newRig(t)
	g.sessions.counts = client.SessionCounts{
		Sessions: 3, Gateways: []client.GatewaySessions{{ID: "gw-b", Sessions: 3}}, Nodes: []client.NodeSessions{{Cluster: "west", Node: "w1", Sessions: 3}},
		Coverage: client.Coverage{Partial: true, Missing: []string{"gw-c"}},
	}
	got, err := g.client(t, "reader").SessionCounts(t.Context())
	if diff := cmp.Diff(g.sessions.counts, got); err != nil || diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
}

func TestListSessions(t *testing.T) {
	g, ctx := rigWithSession(t), t.Context()
	c := g.client(t, "")
	west := g.tables.Topology().Cluster("west")
	g.sessions.page.NextCursor = "c-1"
	g.sessions.page.Coverage = client.Coverage{Partial: true, Missing: []string{"gw-a"}}

	page, err := c.SessionPage(ctx, client.SessionQuery{})
	want := g.sessions.page
	want.Items = []client.Session{aSession}
	want.Items[0].ClientID = "d\ufffd1" // JSON has only UTF-8
	if diff := cmp.Diff(want, ok(t, page, err)); diff != "" {
		t.Fatal(diff)
	}
	if diff := cmp.Diff(api.SessionQuery{Limit: 100}, g.sessions.query); diff != "" {
		t.Error(diff)
	}
	// The cursor comes back as it was given.
	_, err = c.SessionPage(ctx, client.SessionQuery{Cluster: "west", Node: "w1", Gateway: "gw-c", Device: "d/1", Limit: 1000, Cursor: page.NextCursor})
	ok(t, 0, err)
	full := api.SessionQuery{Key: "d/1", Cluster: west.ID, Node: west.Nodes[0].ID, Gateway: "gw-c", Cursor: "c-1", Limit: 1000}
	if diff := cmp.Diff(full, g.sessions.query); diff != "" {
		t.Error(diff)
	}
	page, err = c.DeviceSessions(ctx, "d/1")
	if diff := cmp.Diff(want, ok(t, page, err)); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff(api.SessionQuery{Key: "d/1", Limit: 1000}, g.sessions.query); diff != "" {
		t.Error(diff)
	}
	g.sessions.page = client.SessionPage{Items: []client.Session{}}
	if _, _, body := g.do(t, call{method: "GET", path: "/v1/devices/d1/session"}); body != "{\"items\":[],\"partial\":false}\n" {
		t.Errorf("no session: %s", body)
	}

	for query, at := range map[string]string{
		"cluster=north": "query.cluster", "node=w1": "query.node", "cluster=west&node=w9": "query.node", "gateway=gw-z": "query.gateway",
		"limit=0": "query.limit", "limit=1001": "query.limit",
		"device=" + strings.Repeat("x", 257): "query.device", "device=%ff": "query.device", "mode=close": "query.mode",
	} {
		if status, _, body := g.do(t, call{method: "GET", path: "/v1/sessions?" + query}); status != 422 || !strings.Contains(body, at) {
			t.Errorf("%s: %d %s", query, status, body)
		}
	}
}

// TestBadCursor: the error of the fleet names the parameter.
func TestBadCursor(t *testing.T) {
	g := newRig(t)
	g.sessions.err = fsm.NewError(fsm.CodeInvalid, "cursor", "must be the next_cursor of a page")
	_, err := g.client(t, "").SessionPage(t.Context(), client.SessionQuery{Cursor: "Z3ctYg"})
	wantProblem(t, err, 422, "invalid", "query.cursor")
}

func TestCloseSessions(t *testing.T) {
	g, ctx := rigWithSession(t, withTokens(t)), t.Context()
	c := g.client(t, operateToken)
	g.sessions.closed = client.ClosedSessions{Closed: 3, More: true, Coverage: client.Coverage{Partial: true, Missing: []string{"gw-c"}}}
	res, err := c.CloseDeviceSessions(ctx, "d/1", "")
	if diff := cmp.Diff(g.sessions.closed, ok(t, res, err)); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff(api.CloseSessions{Key: "d/1", Mode: fsm.ClosePlain}, g.sessions.order); diff != "" {
		t.Error(diff)
	}
	for _, part := range []string{"who=fleet", "method=DELETE", "route=/v1/devices/{key}/session", `d/1`, "closed=3", "code=ok"} {
		if !strings.Contains(g.log.String(), part) {
			t.Errorf("the audit line lacks %s", part)
		}
	}
	res, err = c.CloseSession(ctx, aSession.ID, "disconnect")
	ok(t, res, err)
	if diff := cmp.Diff(api.CloseSessions{ID: aSession.ID, Mode: fsm.CloseDisconnect}, g.sessions.order); diff != "" {
		t.Error(diff)
	}
	if !strings.Contains(g.log.String(), "gw-b.5f.2a") {
		t.Error("the audit line does not name the session")
	}
	g.sessions.order = api.CloseSessions{}
	_, err = c.CloseSession(ctx, aSession.ID, "next_connect")
	wantProblem(t, err, 422, "invalid", "query.mode")
	if g.sessions.order != (api.CloseSessions{}) {
		t.Errorf("a bad request closed %+v", g.sessions.order)
	}
	for _, tc := range []struct {
		err    error
		status int
		code   string
	}{
		{api.ErrUnreachable, 503, client.CodeUnreachable},
		{fsm.NewError(fsm.CodeNotFound, "session", "no such session"), 404, client.CodeNotFound},
		{fsm.NewError(fsm.CodeUnknown, "", "no answer"), 504, client.CodeUnknown},
		{fsm.NewError(fsm.CodeUnsupported, "", "too old"), 501, client.CodeUnsupported},
		{context.DeadlineExceeded, 504, client.CodeUnknown},
	} {
		g.sessions.err = tc.err
		_, err := c.CloseSession(ctx, aSession.ID, "")
		at := ""
		if tc.status == 404 {
			at = "path.session"
		}
		wantProblem(t, err, tc.status, tc.code, at)
		_, err = c.DrainGateway(ctx, "gw-b")
		wantProblem(t, err, tc.status, tc.code, "")
	}
}

func TestDuplicates(t *testing.T) {
	g, ctx := rigWithSession(t), t.Context()
	c := g.client(t, "")
	older := aSession
	older.ID = "gw-b.5f.7"
	g.sessions.duplicates = client.Duplicates{
		Pairs: []client.Duplicate{{Newer: aSession, Older: older, Closed: true}, {Newer: aSession, Older: older}}, Closed: 1, More: true,
		Coverage: client.Coverage{Partial: true, Missing: []string{"gw-c"}},
	}
	res, err := c.Duplicates(ctx, client.DuplicatesRequest{})
	if ok(t, res, err); !res.DryRun || len(res.Pairs) != 2 || res.Closed != 1 || !res.More || !res.Partial || res.Pairs[0].Older.ID != "gw-b.5f.7" {
		t.Errorf("unexpected %+v", res)
	}
	if diff := cmp.Diff(api.DuplicateQuery{DryRun: true, Mode: fsm.ClosePlain, Limit: 100}, g.sessions.search); diff != "" {
		t.Error(diff)
	}
	res, err = c.Duplicates(ctx, client.DuplicatesRequest{DryRun: ptr(false), Mode: "disconnect", Limit: 1000})
	ok(t, res, err)
	if diff := cmp.Diff(api.DuplicateQuery{Mode: fsm.CloseDisconnect, Limit: 1000}, g.sessions.search); diff != "" || res.DryRun {
		t.Error(diff)
	}
	g.sessions.search = api.DuplicateQuery{}
	for body, status := range map[string]int{`{"limit":1001}`: 422, `{"limit":-1}`: 422, `{"mode":"next_connect"}`: 422, `{"dry_run":"no"}`: 422, `{"all":true}`: 422, ``: 400} {
		h := http.Header{"Content-Type": {"application/json"}}
		if got, _, text := g.do(t, call{method: "POST", path: "/v1/sessions:close-duplicates", body: body, header: h}); got != status {
			t.Errorf("%s: %d %s", body, got, text)
		}
	}
	if g.sessions.search != (api.DuplicateQuery{}) {
		t.Error("a bad request was searched for")
	}
}

// TestClosingIsStopped throws the stop switch: who asks for the end of sessions is told so, and what only looks goes on.
func TestClosingIsStopped(t *testing.T) {
	g, ctx := rigWithSession(t), t.Context()
	c := g.client(t, "")
	stop := func(stopped bool) {
		t.Helper()
		ok(t, 0, errOf(c.PatchSettings(ctx, client.SettingsPatch{Closing: &client.ClosingPatch{Stopped: &stopped}}, client.WriteOptions{})))
	}
	asks := map[string]func() error{
		"device":     func() error { return errOf(c.CloseDeviceSessions(ctx, "d/1", "")) },
		"session":    func() error { return errOf(c.CloseSession(ctx, aSession.ID, "disconnect")) },
		"duplicates": func() error { return errOf(c.Duplicates(ctx, client.DuplicatesRequest{DryRun: ptr(false)})) },
	}
	stop(true)
	for name, ask := range asks {
		err := ask()
		wantProblem(t, err, 409, client.CodeClosingStopped, "")
		if !strings.Contains(err.Error(), "settings set --resume-closing") {
			t.Errorf("%s: %v does not say how to go on", name, err)
		}
	}
	if g.sessions.order != (api.CloseSessions{}) || g.sessions.search != (api.DuplicateQuery{}) {
		t.Errorf("asked the gateways for %+v and %+v", g.sessions.order, g.sessions.search)
	}
	ok(t, 0, errOf(c.Duplicates(ctx, client.DuplicatesRequest{})))
	stop(false)
	for _, ask := range asks {
		ok(t, 0, ask())
	}
}

func TestDrainGateway(t *testing.T) {
	g, ctx := newRig(t), t.Context()
	c := g.client(t, "")
	res, err := c.DrainGateway(ctx, "gw-b")
	const warning = "no other gateway runs: the quorum is lost, and all devices will be offline"
	if diff := cmp.Diff(client.DrainResult{Gateway: "gw-b", State: "draining", Warning: warning}, ok(t, res, err)); diff != "" {
		t.Error(diff)
	}
	if status, _, body := g.do(t, call{method: "POST", path: "/v1/gateways/gw-b/drain"}); status != http.StatusAccepted {
		t.Errorf("%d %s", status, body)
	}
	_, err = c.DrainGateway(ctx, "gw-z")
	wantProblem(t, err, 404, "not_found", "path.gateway")
	if diff := cmp.Diff([]fsm.GatewayID{"gw-b", "gw-b"}, g.sessions.drained); diff != "" {
		t.Error(diff)
	}
}
