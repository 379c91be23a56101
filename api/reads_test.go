package api_test

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// freshness counts barriers and fails them when it is told to.
type freshness struct {
	mu       sync.Mutex
	barriers int
	fail     error
	contact  time.Duration
	before   func() // runs in a barrier
}

func (f *freshness) Barrier(context.Context) (uint64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.barriers++
	if f.before != nil {
		f.before()
	}
	return 1, f.fail
}

func (f *freshness) LeaderContact() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.contact
}

// Every read of the tables takes a consistency and says how new its answer is, also when the answer is that there is nothing.
func TestReadsSayHowNewTheyAre(t *testing.T) {
	g := newRig(t)
	g.west(t)
	g.must(t, &fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: "d", Blocked: ptr(true)}}})
	g.freshness.contact = 1234 * time.Millisecond
	paths := []string{
		"/v1/clusters", "/v1/clusters/west", "/v1/clusters/none", "/v1/clusters/west/nodes", "/v1/clusters/west/nodes/w1", "/v1/devices", "/v1/devices/d",
		"/v1/devices/none", "/v1/devices/d/route", "/v1/devices:export", "/v1/policy", "/v1/settings", "/v1/gateways", "/v1/snapshot",
	}
	for _, path := range paths {
		for _, query := range []string{"", "?consistency=local", "?consistency=strong"} {
			before := g.freshness.barriers
			status, h, body := g.do(t, call{method: "GET", path: path + query})
			want := 200
			if strings.HasSuffix(path, "/none") {
				want = 404
			}
			index, err := strconv.ParseUint(h.Get("Turnout-Index"), 10, 64)
			if status != want || h.Get("Turnout-Leader-Contact") != "1.234" || err != nil || index == 0 {
				t.Errorf("%s%s: %d, contact %q, index %q %s", path, query, status, h.Get("Turnout-Leader-Contact"), h.Get("Turnout-Index"), body)
			}
			if got := g.freshness.barriers - before; (got == 1) != strings.HasSuffix(query, "strong") || got > 1 {
				t.Errorf("%s%s: %d barriers", path, query, got)
			}
		}
		for _, query := range []string{"?consistency=", "?consistency=Strong", "?consistency=strong&consistency=local", "?consistency=MARKER"} {
			if status, _, body := g.do(t, call{method: "GET", path: path + query}); status != 400 || strings.Contains(body, "MARKER") {
				t.Errorf("%s%s: %d %s", path, query, status, body)
			}
		}
	}
	g.freshness.contact = -1
	if _, h, _ := g.do(t, call{method: "GET", path: "/v1/clusters"}); len(h.Values("Turnout-Leader-Contact")) > 0 {
		t.Errorf("contact %q with a leader that was never heard", h.Get("Turnout-Leader-Contact"))
	}
	if status, _, _ := g.do(t, call{method: "GET", path: "/v1/status?consistency=strong"}); status != 422 {
		t.Errorf("a consistency where none is taken: %d", status)
	}
}

// A strong read answers with what is there after the barrier, or not at all.
func TestStrongReads(t *testing.T) {
	g := newRig(t)
	g.freshness.before = func() { // what another gateway acknowledged meanwhile
		g.must(t, &fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: "late", Blocked: ptr(true)}}})
	}
	if status, _, body := g.do(t, call{method: "GET", path: "/v1/devices/late?consistency=strong"}); status != 200 {
		t.Errorf("%d %s", status, body)
	}
	g.freshness.before = nil
	for _, code := range []fsm.Code{fsm.CodeNoLeader, fsm.CodeTimeout} {
		g.freshness.fail = fsm.NewError(code, "", "MARKER")
		status, h, body := g.do(t, call{method: "GET", path: "/v1/devices/late?consistency=strong"})
		if status != 503 || !strings.Contains(body, `"no_leader"`) || h.Get("Retry-After") == "" || strings.Contains(body, "MARKER") {
			t.Errorf("%s: %d %s", code, status, body)
		}
		if status, _, _ := g.do(t, call{method: "GET", path: "/v1/devices/late"}); status != 200 {
			t.Errorf("a local read without a leader: %d", status)
		}
	}
}

// A strong read needs its token before it costs the leader anything.
func TestStrongReadsNeedAToken(t *testing.T) {
	g := newRig(t, withTokens(t))
	if status, _, _ := g.do(t, call{method: "GET", path: "/v1/devices?consistency=strong"}); status != http.StatusUnauthorized || g.freshness.barriers > 0 {
		t.Errorf("%d after %d barriers", status, g.freshness.barriers)
	}
}

func TestConsistencyIsDocumented(t *testing.T) {
	_, _, body := newRig(t).do(t, call{method: "GET", path: "/openapi.json"})
	var doc struct {
		Paths map[string]map[string]struct {
			Parameters []struct{ Name, In string }
			Responses  map[string]struct{ Headers map[string]any }
		}
	}
	if err := json.Unmarshal([]byte(body), &doc); err != nil {
		t.Fatal(err)
	}
	found := 0
	for path, ops := range doc.Paths {
		op := ops["get"]
		for _, p := range op.Parameters {
			if p.Name != "consistency" || p.In != "query" {
				continue
			}
			found++
			if h := op.Responses["200"].Headers; h["Turnout-Index"] == nil || h["Turnout-Leader-Contact"] == nil {
				t.Errorf("%s: headers %v", path, h)
			}
		}
	}
	if found != 30 {
		t.Errorf("%d operations take a consistency", found)
	}
}
