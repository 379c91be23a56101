package test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestRegistryLeadsNewDevices: a program of the operator says where new devices belong, and known devices do not need it.
func TestRegistryLeadsNewDevices(t *testing.T) {
	t.Parallel()
	var asked atomic.Int64
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		var q struct {
			Device string `json:"device"`
		}
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil || r.Header.Get("Webhook-Signature") == "" {
			t.Errorf("the registry got a request that it cannot read: %v", err)
		}
		answer := `{"cluster": "east"}`
		if strings.HasPrefix(q.Device, "stolen-") {
			answer = `{"refuse": true, "text": "reported as stolen"}`
		}
		_, _ = w.Write([]byte(answer))
	}))
	t.Cleanup(registry.Close)
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("a secret for the tests"), 0o600); err != nil {
		t.Fatal(err)
	}
	// A registry that is slow because the machine is busy has its time: half of ConnectTimeout at most.
	w := newWorld(t, 2, func(_ int, c *node.Config) { c.Registry.SecretFile, c.ConnectTimeout = secret, 2*time.Minute })
	west, east := w.addSite("west", 1, nil), w.addSite("east", 1, nil)
	w.raised()
	w.everywhereWritten("ask the registry", func(c *client.Client) (client.WriteResult, error) {
		return c.PutPolicy(w.ctx, client.PolicyPut{Policy: "ask", URL: registry.URL, TimeoutMS: 60_000}, client.WriteOptions{WaitAll: true})
	})
	w.assign("known", "west")
	w.visit("known")
	west.home(t, "known")
	if n := asked.Load(); n > 0 {
		t.Errorf("the registry was asked %d times about a device that is known", n)
	}
	w.visit("new")
	w.waitBound(map[string]string{"new": east.home(t, "new")})
	if _, err := w.connect(harness.DeviceOptions{ClientID: "stolen-1", CleanStart: true}); err == nil {
		t.Error("a device that the registry refuses has a session")
	}
	w.eventually("reason of the refusal", func() (bool, string) {
		log, err := w.operator().Connections(w.ctx, client.ConnectionQuery{Device: "stolen-1"})
		if err != nil || len(log.Items) == 0 {
			return false, fmt.Sprint(err)
		}
		return log.Items[0].Reason == "registry_refused" && strings.HasSuffix(log.Items[0].Cause, "reported as stolen"), fmt.Sprint(log.Items)
	})
	before := asked.Load()
	registry.Close()
	w.visit("new")
	if n := asked.Load(); n != before {
		t.Errorf("a recorded device was asked about")
	}
}

// TestNewDevicesGoWhereFewAre: gateways learn from each other how many sessions each cluster has.
func TestNewDevicesGoWhereFewAre(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2, nil)
	w.addSite("west", 1, nil)
	east := w.addSite("east", 1, nil)
	w.raised()
	for i := range 20 {
		id := fmt.Sprintf("old-%d", i)
		w.assign(id, "west")
		if _, err := w.connect(harness.DeviceOptions{Address: w.fleet.Gateways()[0].MQTT(), ClientID: id, CleanStart: true}); err != nil {
			t.Fatal(err)
		}
	}
	w.everywhereWritten("choose the least loaded cluster", func(c *client.Client) (client.WriteResult, error) {
		return c.PutPolicy(w.ctx, client.PolicyPut{Policy: "least_loaded"}, client.WriteOptions{WaitAll: true})
	})
	other := w.fleet.Gateways()[1]
	w.eventually("the other gateway knows the sessions", func() (bool, string) {
		e, err := other.API().Explain(w.ctx, "new-0", client.ExplainQuery{})
		return err == nil && e.Cluster == "east" && strings.Contains(e.Detail, "fewest connections"), fmt.Sprint(e.Detail, err)
	})
	for i := range 5 {
		id := fmt.Sprintf("new-%d", i)
		if _, err := w.connect(harness.DeviceOptions{Address: other.MQTT(), ClientID: id, CleanStart: true}); err != nil {
			t.Fatal(err)
		}
		east.home(t, id)
	}
}
