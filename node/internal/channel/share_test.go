package channel

import (
	"errors"
	"net/http"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

func TestCountDrops(t *testing.T) {
	status, body := 200, `{"connected":true,"mqueue_dropped":468,"send_msg":1032}`
	url := fake(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/api/v5/clients/share" {
			t.Errorf("path %s", r.URL.Path)
		}
		reply(status, body)(w, r)
	})
	c := New(Options{Guard: loopback(t), Logger: quiet(), Metrics: newTestMetrics()})
	t.Cleanup(c.Close)
	managed := &fsm.Cluster{Name: "west", Spec: fsm.DefaultSpec(), Nodes: []fsm.Node{{ID: 1, Address: "a:1"}}}
	static := new(*managed)
	managed.Spec.ManagementURLs = []string{url}
	static.Spec.Driver, static.Spec.Channel.Kind, static.Spec.Channel.URL = fsm.DriverStatic, fsm.DriverEMQX, url
	for _, cluster := range []*fsm.Cluster{managed, static} {
		if dropped, sent, err := c.CountDrops(t.Context(), cluster, "share"); dropped != 468 || sent != 1032 || err != nil {
			t.Errorf("driver %s: %d, %d, %v", cluster.Spec.Driver, dropped, sent, err)
		}
	}
	static.Nodes = []fsm.Node{{ID: 1, Address: "a:1"}, {ID: 2, Address: "b:1"}}
	if _, _, err := c.CountDrops(t.Context(), static, "share"); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("independent nodes: %v", err)
	}
	for status, body = range map[int]string{200: `{"connected":true}`, 404: `{"code":"CLIENTID_NOT_FOUND"}`, 403: ""} {
		if _, _, err := c.CountDrops(t.Context(), managed, "share"); err == nil {
			t.Errorf("%d %s counts as no drops", status, body)
		}
	}
}
