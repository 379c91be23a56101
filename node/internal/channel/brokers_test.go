package channel

import (
	"net/http"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

func TestDeleteSession(t *testing.T) {
	const id = "plant 1/m\xff?"
	var method, path string
	status, body := 204, ""
	url := fake(t, func(w http.ResponseWriter, r *http.Request) {
		method, path = r.Method, r.URL.EscapedPath()
		reply(status, body)(w, r)
	})
	c := New(Options{Guard: loopback(t), Logger: quiet(), Metrics: newTestMetrics(), Now: nil})
	t.Cleanup(c.Close)
	cluster := &fsm.Cluster{Name: "west", Spec: fsm.DefaultSpec()}
	cluster.Spec.ManagementURLs = []string{"http://" + refusing(t), url}
	if existed, err := c.SessionDeleter(cluster).DeleteSession(t.Context(), id); err != nil || !existed {
		t.Errorf("%v, %v", existed, err)
	}
	if want := "/api/v5/clients/plant%201%2Fm%FF%3F"; method != "DELETE" || path != want {
		t.Errorf("%s %s, want %s", method, path, want)
	}
	status, body = 404, `{"code":"CLIENTID_NOT_FOUND","message":"Client ID not found"}`
	if existed, err := c.SessionDeleter(cluster).DeleteSession(t.Context(), id); err != nil || existed {
		t.Errorf("no session: %v, %v", existed, err)
	}
	status, body = 404, `{"code":"NOT_FOUND","message":"Request Path Not Found"}`
	if _, err := c.SessionDeleter(cluster).DeleteSession(t.Context(), id); driver.ClassOf(err) != driver.ClassBadAnswer {
		t.Errorf("another API: %v", err)
	}
	status = 403
	if _, err := c.SessionDeleter(cluster).DeleteSession(t.Context(), id); driver.ClassOf(err) != driver.ClassUnauthorized {
		t.Errorf("a key that may only read: %v", err)
	}
}
