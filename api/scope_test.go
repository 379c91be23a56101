package api_test

import (
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/go-chi/chi/v5"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

const westToken = "west-5c1d0e77"

func writeLimitedToken(t *testing.T, clusters string) string {
	return writeFile(t, "tokens.yaml", "- name: support\n  role: admin\n  sha256: "+client.HashToken(westToken)+"\n  clusters: "+clusters)
}

// newLimitedRig has the device "ours" in west, "theirs" in east, and an admin's token for west.
func newLimitedRig(t *testing.T) *rig {
	g := newRig(t, func(o *api.Options) { o.Config.TokensFile = writeLimitedToken(t, "[west]") })
	g.west(t)
	g.must(t, &fsm.PutCluster{Name: "east", Spec: g.tables.Topology().Cluster("west").Spec})
	g.must(t, &fsm.PutDevices{Changes: []fsm.DeviceChange{
		{Key: "ours", Cluster: new(fsm.ClusterName("west"))}, {Key: "theirs", Cluster: new(fsm.ClusterName("east"))},
	}})
	return g
}

// TestLimitedTokenOnEveryRoute walks the router, so it also finds routes that the OpenAPI document lacks.
func TestLimitedTokenOnEveryRoute(t *testing.T) {
	g := newLimitedRig(t)
	public := strings.Fields("/ /console /console/* /healthz /readyz /openapi.json /sign-on /sign-on/start /sign-on/finish")
	allowed := strings.Fields(`get-token list-devices get-device patch-device explain-route send-command trace-device
		list-sessions find-session close-device-session find-presence list-connections`)
	doc, parameter := g.document(t), regexp.MustCompile(`{\w+}`)
	err := chi.Walk(g.Handler().(chi.Routes), func(method, route string, _ http.Handler, _ ...func(http.Handler) http.Handler) error {
		open := slices.Contains(public, route) || slices.Contains(allowed, doc.Paths[route][strings.ToLower(method)].OperationID)
		for _, method := range []string{method, strings.Replace(method, "GET", "HEAD", 1)} {
			status, _, body := g.do(t, call{method: method, path: parameter.ReplaceAllString(route, "west"), token: westToken})
			if (status != 403) != open || status == 401 || status == 500 {
				t.Errorf("%s %s: %d %s", method, route, status, body)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestForeignDeviceLooksMissing(t *testing.T) {
	g := newLimitedRig(t)
	requestID := regexp.MustCompile(`"request_id":"\w+"`)
	for _, c := range [][3]string{
		{"GET", "/v1/devices/KEY"}, {"GET", "/v1/devices/KEY/route"}, {"GET", "/v1/devices/ours/route?client_id=KEY"},
		{"GET", "/v1/devices?prefix=KEY"}, {"GET", "/v1/devices?prefix=KEY&order=desc"}, {"GET", "/v1/devices?cluster=CLUSTER"},
		{"GET", "/v1/sessions?cluster=CLUSTER"}, {"GET", "/v1/sessions?cursor=CLUSTER:"}, {"GET", "/v1/connections?cluster=CLUSTER"},
		{"PATCH", "/v1/devices/KEY", `{"blocked":true}`}, {"PATCH", "/v1/devices/KEY?dry_run=true", `{"blocked":true}`},
		{"POST", "/v1/devices/KEY/commands", `{"payload":"open"}`},
	} {
		ask := func(key, cluster string) string {
			path := strings.NewReplacer("KEY", key, "CLUSTER", cluster).Replace(c[1])
			_, h, body := g.do(t, call{method: c[0], path: path, body: c[2], token: westToken})
			return h.Get("ETag") + strings.ReplaceAll(requestID.ReplaceAllString(body, ""), key, "KEY")
		}
		if foreign, missing := ask("theirs", "east"), ask("nobody", "north"); foreign != missing {
			t.Errorf("%v:\nforeign %s\nmissing %s", c, foreign, missing)
		}
	}
	if d, _ := g.tables.Device("theirs"); d.Blocked || g.commander.to.Key != "" {
		t.Errorf("record %+v, command to %q", d, g.commander.to.Key)
	}
}

func TestLimitedWrites(t *testing.T) {
	g := newLimitedRig(t)
	for _, c := range []struct {
		method, path, body string
		want               int
	}{
		{"PATCH", "", `{"blocked":true}`, 200}, {"PATCH", "", `{"blocked":false,"cluster":"east"}`, 403}, {"PATCH", "", `{"pin":"w1"}`, 403},
		{"POST", "/commands", `{"payload":"a"}`, 200}, {"POST", "/commands", `{"payload":"a","subtopic":"other/commands"}`, 403},
	} {
		if status, _, body := g.do(t, call{method: c.method, path: "/v1/devices/ours" + c.path, body: c.body, token: westToken}); status != c.want {
			t.Errorf("%+v: %d %s", c, status, body)
		}
	}
	if g.commander.to.Limit == nil {
		t.Error("the command has no limit")
	}
}

func TestBlockWarnsWhileClosingIsStopped(t *testing.T) {
	g := newLimitedRig(t)
	g.must(t, &fsm.PutSettings{Closing: &fsm.ClosingChange{Stopped: new(true)}})
	block := call{method: "PATCH", path: "/v1/devices/ours", body: `{"blocked":true,"close":{"mode":"disconnect"}}`, token: westToken}
	if status, _, body := g.do(t, block); status != 200 || !strings.Contains(body, "closing_stopped") {
		t.Errorf("%d %s", status, body)
	}
}

func TestEmptyLimitIsAnError(t *testing.T) {
	for _, clusters := range []string{"", "[]", "null", `[""]`, `["*"]`, "[null]"} {
		if api.CheckFiles(api.Config{TokensFile: writeLimitedToken(t, clusters)}) == nil {
			t.Errorf("a token took clusters: %s", clusters)
		}
		text := signOnSettings + "  clusters: " + clusters
		if api.CheckFiles(api.Config{SignOnFile: writeFile(t, "sign-on.yaml", text)}) == nil {
			t.Errorf("a group took clusters: %s", clusters)
		}
	}
	if err := api.CheckFiles(api.Config{SignOnFile: writeFile(t, "sign-on.yaml", signOnSettings)}); err != nil {
		t.Error(err)
	}
}

const signOnSettings = `issuer: https://localhost
client_id: turnout
redirect_urls: [https://localhost/console/signed-on]
session_key: key-for-tests-0123456789abcdef0123456789
session_lifetime: 1h
groups:
- name: support
  role: read
`

func TestLimitedPagesSkipForeignClusters(t *testing.T) {
	g := rigWithSession(t, func(o *api.Options) { o.Config.TokensFile = writeLimitedToken(t, "[west, east]") })
	for _, name := range []fsm.ClusterName{"east", "north"} {
		g.must(t, &fsm.PutCluster{Name: name, Spec: g.tables.Topology().Cluster("west").Spec})
	}
	for _, c := range []struct{ cursor, fleetNext, wantAsked, wantNext string }{
		{"", "7", "east:", "east:7"}, {"east:7", "", "east:7", "west:"}, {"west:", "", "west:", ""},
	} {
		g.sessions.page.NextCursor = c.fleetNext
		_, _, body := g.do(t, call{method: "GET", path: "/v1/sessions?limit=1&cursor=" + c.cursor, token: westToken})
		var page client.SessionPage
		err := json.Unmarshal([]byte(body), &page)
		asked := string(g.tables.Topology().ClusterByID(g.sessions.query.Cluster).Name) + ":" + g.sessions.query.Cursor
		if err != nil || asked != c.wantAsked || page.NextCursor != c.wantNext {
			t.Errorf("%+v: asked %s, got %s", c, asked, body)
		}
	}
}
