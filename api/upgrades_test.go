package api_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

type upgrader struct {
	started int
	err     error
}

func (u *upgrader) StartUpgrade(ctx context.Context, id fsm.GatewayID) (client.Upgrade, error) {
	u.started++
	return u.LastUpgrade(ctx, id)
}

func (u *upgrader) LastUpgrade(_ context.Context, id fsm.GatewayID) (client.Upgrade, error) {
	return client.Upgrade{ID: "of-" + string(id), State: client.UpgradeRunning}, u.err
}

func (u *upgrader) PlanUpgrade(context.Context, fsm.GatewayID) (client.UpgradePlan, error) {
	return client.UpgradePlan{Kept: 7}, u.err
}

func TestUpgradeRequests(t *testing.T) {
	const path = "/v1/gateways/gw-a/upgrade"
	u := &upgrader{}
	g := newRig(t, withTokens(t), func(o *api.Options) { o.Upgrader = u })
	for _, tc := range []struct {
		name, method, query, body string
		err                       error
		status, started           int
		answer, audit             string
	}{
		{"start", "POST", "", "", nil, 202, 1, `"id":"of-gw-a"`, "outcome=started"},
		{"dry run", "POST", "?dry_run=true", "", nil, 200, 0, `"kept":7`, "outcome=dry_run"},
		{"the only voter", "POST", "?dry_run=true", "", nil, 200, 0, "suspends the quorum", `subject="\"gw-a\""`},
		{"status", "GET", "", "", nil, 200, 0, `"state":"running"`, ""},
		{"program in the query", "POST", "?program=other", "", nil, 422, 0, "", "who=ops"},
		{"program in the body", "POST", "", `{"program":"other"}`, nil, 400, 0, "", "who=ops"},
		{"refused", "POST", "", "", fsm.NewError(fsm.CodeConflict, "", "it drains"), 409, 1, "it drains", "code=conflict"},
		{"older release", "POST", "", "", fsm.ErrUnsupported, 501, 1, "drain it", ""},
		{"unreachable", "POST", "", "", api.ErrUnreachable, 503, 1, "nothing was changed", ""},
		{"answer lost", "POST", "", "", fsm.ErrUnknown, 504, 1, "may or may not have started", ""},
		{"status lost", "GET", "", "", fsm.ErrUnknown, 503, 0, "cannot be reached", ""},
	} {
		*u = upgrader{err: tc.err}
		logged := len(g.log.String())
		status, _, body := g.do(t, call{method: tc.method, path: path + tc.query, body: tc.body, token: adminToken})
		if status != tc.status || u.started != tc.started || !strings.Contains(body, tc.answer) {
			t.Errorf("%s: %d started, answer %d %s", tc.name, u.started, status, body)
		}
		if line := g.log.String()[logged:]; !strings.Contains(line, tc.audit) {
			t.Errorf("%s: the audit line lacks %s: %s", tc.name, tc.audit, line)
		}
	}
}

func TestUpgradeWithoutAQuorumWarnsOfSharedTopics(t *testing.T) {
	g := newRig(t, withTokens(t), func(o *api.Options) { o.Upgrader = &upgrader{} })
	for _, step := range []struct {
		change fsm.Command
		warns  bool
	}{
		{&fsm.RaiseFeatures{Level: fsm.Level7}, false},
		{&fsm.PutSharedTopic{Filter: "groups/#"}, true},
		{&fsm.RemoveGateway{ID: "gw-c"}, true},
		{&fsm.RemoveGateway{ID: "gw-b"}, false},
	} {
		g.must(t, step.change)
		_, _, body := g.do(t, call{method: "POST", path: "/v1/gateways/gw-a/upgrade?dry_run=true", token: adminToken})
		if strings.Contains(body, "shared topic") != step.warns {
			t.Errorf("after %T: %s", step.change, body)
		}
	}
}

func TestAwaitUpgradeGivesUp(t *testing.T) {
	g := newRig(t, func(o *api.Options) { o.Upgrader = &upgrader{err: api.ErrUnreachable} })
	_, err := g.client(t, "").AwaitUpgrade(t.Context(), "gw-b", "of-gw-b", time.Millisecond)
	if !errors.Is(err, client.ErrUpgradeUnknown) || !strings.Contains(err.Error(), "cannot be reached") {
		t.Errorf("got %v", err)
	}
}

func TestUpgradeWarning(t *testing.T) {
	for _, tc := range []struct {
		name, id string
		third    client.Gateway
		silent   []string
		warns    bool
	}{
		{"all well", "a", client.Gateway{Liveness: "alive"}, nil, false},
		{"a voter is dead", "a", client.Gateway{Liveness: "dead"}, nil, true},
		{"a voter drains", "a", client.Gateway{Liveness: "alive", Draining: true}, nil, true},
		{"a voter has just died", "a", client.Gateway{Liveness: "alive"}, []string{"c"}, true},
		{"the gateway has no vote", "d", client.Gateway{Liveness: "dead"}, []string{"b"}, false},
	} {
		tc.third.ID, tc.third.Role = "c", "voter"
		all := []client.Gateway{
			{ID: "a", Role: "voter", Liveness: "alive"}, {ID: "b", Role: "voter", Liveness: "alive"}, tc.third,
			{ID: "d", Role: "nonvoter", Liveness: "alive"},
		}
		if got := client.UpgradeWarning(all, tc.silent, tc.id); (got != "") != tc.warns {
			t.Errorf("%s: %q", tc.name, got)
		}
	}
}
