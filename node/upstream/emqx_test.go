package upstream

import (
	"context"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// nodes5 is an answer of EMQX 5.8: two cores, a replicant and a stopped core, which carries three keys alone.
const nodes5 = `[
 {"node":"emqx@emqx-0.iot.svc.cluster.local","node_status":"running","role":"core","connections":18412,"live_connections":17790,
  "cluster_sessions":53120,"load1":1.37,"memory_total":"15.52G","uptime":86423110,"version":"5.8.9","edition":"Opensource"},
 {"node":"emqx@10.20.7.32","node_status":"running","role":"core","load1":"0.42","uptime":"12"},
 {"node":"emqx@repl-0.iot.svc.cluster.local","node_status":"running","role":"replicant","something_new":{"a":[1]}},
 {"node":"emqx@emqx-1.iot.svc.cluster.local","node_status":"stopped","role":"core"}]`

func TestEMQXMembers(t *testing.T) {
	good := fake(t, func(w http.ResponseWriter, r *http.Request) {
		key, secret, _ := r.BasicAuth()
		if r.Method != http.MethodGet || r.URL.Path != "/api/v5/nodes" || r.Header.Get("Accept") != "application/json" || key != "key" || secret != "s3cret" {
			w.WriteHeader(http.StatusTeapot)
			return
		}
		reply(200, nodes5)(w, r)
	})
	otherPath := fake(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/behind/proxy/nodes" {
			reply(200, nodes5)(w, r)
		}
	})
	html404 := fake(t, reply(404, "<html><body>s3cret-body</body></html>"))
	wrongKey := fake(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("WWW-Authenticate", `Basic Realm="emqx-dashboard"`)
		reply(401, `{"code":"BAD_API_KEY_OR_SECRET","message":"s3cret-body"}`)(w, r)
	})
	noHeader := fake(t, reply(401, `{"code":"AUTHORIZATION_HEADER_ERROR","message":"s3cret-body"}`))
	weakRole := fake(t, reply(403, `{"code":"UNAUTHORIZED_ROLE","message":"s3cret-body"}`))
	starting := fake(t, reply(503, ""))
	crash := fake(t, reply(500, `{"code":"INTERNAL_ERROR","message":"s3cret-body"}`))
	garbage := fake(t, reply(200, "\x00\x01s3cret-body"))
	empty := fake(t, reply(200, "[]"))
	oversize := fake(t, reply(200, "["+strings.Repeat(" ", driver.MaxBodyBytes)+"]"))
	redirect := fake(t, func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, good+"/api/v5/nodes", http.StatusFound)
	})
	truncated := fake(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "1000")
		_, _ = w.Write([]byte("[{"))
	})
	metadata := newServer(t, network.Listen("tcp", netip.MustParseAddrPort("169.254.169.254:80")), reply(200, nodes5))
	metadata.Start()
	gone := "http://" + refusing()

	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte("key:s3cret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		name  string
		urls  []string
		ref   string
		class driver.Class
	}{
		{"good", []string{good}, "", ""},
		{"another path", []string{otherPath + "/behind/proxy"}, "", ""},
		{"first URL is gone", []string{gone, good}, "", ""},
		{"first URL starts up", []string{starting, good}, "", ""},
		{"first URL answers nonsense", []string{garbage, empty, html404, good}, "", ""},
		{"first URL refuses the key", []string{wrongKey, good}, "", ""},
		{"all but the last refuse", []string{wrongKey, weakRole, gone, starting, good}, "", ""},
		{"wrong key", []string{wrongKey}, "", driver.ClassUnauthorized},
		{"wrong key everywhere", []string{wrongKey, wrongKey}, "", driver.ClassUnauthorized},
		{"a refused key is told first", []string{gone, wrongKey, starting}, "", driver.ClassUnauthorized},
		{"header error", []string{noHeader}, "", driver.ClassUnauthorized},
		{"weak role", []string{weakRole}, "", driver.ClassUnauthorized},
		{"HTML 404", []string{html404}, "", driver.ClassBadAnswer},
		{"503", []string{starting}, "", driver.ClassServerError},
		{"500", []string{crash}, "", driver.ClassServerError},
		{"garbage", []string{garbage}, "", driver.ClassBadAnswer},
		{"empty", []string{empty}, "", driver.ClassBadAnswer},
		{"oversize", []string{oversize}, "", driver.ClassBadAnswer},
		{"redirect", []string{redirect}, "", driver.ClassBadAnswer},
		{"cut short", []string{truncated}, "", driver.ClassBadAnswer},
		{"gone", []string{gone}, "", driver.ClassUnreachable},
		{"the worst is told", []string{gone, starting, html404}, "", driver.ClassBadAnswer},
		{"metadata service", []string{"http://169.254.169.254/latest"}, "", driver.ClassRefusedAddress},
		{"no credential", []string{good}, "env:TURNOUT_TEST_NONE", driver.ClassNoCredential},
	}
	h := driver.NewHTTPClient(loopback(t))
	t.Cleanup(h.Close)
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Setenv("HTTP_PROXY", gone)
			spec := emqxSpec(tt.urls...)
			spec.Credential = "file:" + key
			if tt.ref != "" {
				spec.Credential = tt.ref
			}
			members, err := newDriver(spec, h).Members(t.Context(), nil)
			if driver.ClassOf(err) != tt.class || (len(members) == 4) != (tt.class == "") {
				t.Fatalf("got %v, %v, want class %q", members, err, tt.class)
			}
			if err != nil && (strings.Contains(err.Error(), "s3cret") || strings.Contains(err.Error(), "http://")) {
				t.Errorf("error tells too much: %v", err)
			}
		})
	}
}

// If the caller's time ends while the first URL hangs, the poll fails.
func TestEMQXMembersHanging(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hanging := fake(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		h := driver.NewHTTPClient(loopback(t))
		t.Cleanup(h.Close)
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err := newDriver(emqxSpec(hanging, fake(t, reply(200, nodes5))), h).Members(ctx, nil)
		if driver.ClassOf(err) != driver.ClassUnreachable {
			t.Fatalf("got %v", err)
		}
	})
}

func TestStaticMembers(t *testing.T) {
	spec := fsm.DefaultSpec()
	spec.Driver = fsm.DriverStatic
	spec.Addresses = map[fsm.NodeName]string{"b": "10.0.0.2:1883", "a": "10.0.0.1:1883"}
	got, err := newDriver(spec, nil).Members(t.Context(), nil)
	want := []driver.Member{{Name: "a", State: fsm.NodeUp, Address: "10.0.0.1:1883"}, {Name: "b", State: fsm.NodeUp, Address: "10.0.0.2:1883"}}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Fatalf("%v, (-want +got):\n%s", err, diff)
	}
	if _, err := newDriver(fsm.ClusterSpec{Driver: fsm.DriverStatic}, nil).Members(t.Context(), nil); driver.ClassOf(err) != driver.ClassBadAnswer {
		t.Fatalf("empty table: got %v", err)
	}
}
