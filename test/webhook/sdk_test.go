// Package webhook tests a gateway against receivers made of the official Go SDKs of Standard Webhooks and CloudEvents.
package webhook

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	cloudevents "github.com/cloudevents/sdk-go/v2"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
	"github.com/turnout-mqtt/turnout/test/harness/fleet"
)

var secret = "whsec_" + base64.StdEncoding.EncodeToString([]byte("the key that only these tests use"))

// receiver is both a registry and a receiver of events. It takes bodies of up to 2 KiB, and is busy at first.
type receiver struct {
	t        *testing.T
	standard bool
	verifier *standardwebhooks.Webhook

	mu       sync.Mutex
	bodies   map[string]string // by Webhook-Id
	online   map[string]int
	busy     bool
	tooLarge int
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	body, err := io.ReadAll(q.Body)
	if err != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.verifier.Verify(body, q.Header); err != nil {
		r.t.Errorf("%s: %v", q.URL, err)
	}
	id := q.Header.Get(standardwebhooks.HeaderWebhookID)
	if old, seen := r.bodies[id]; seen && old != string(body) {
		r.t.Errorf("two bodies have the id %s", id)
	}
	r.bodies[id] = string(body)
	switch {
	case q.URL.Path == "/registry":
		fmt.Fprint(w, `{"cluster": "west"}`)
	case r.busy:
		w.WriteHeader(http.StatusTooManyRequests)
	case len(body) > 2<<10:
		r.tooLarge++
		w.WriteHeader(http.StatusRequestEntityTooLarge)
	default:
		q.Body = io.NopCloser(bytes.NewReader(body))
		r.applyEvents(q)
	}
}

func (r *receiver) applyEvents(q *http.Request) {
	events, err := cloudevents.NewEventsFromHTTPRequest(q)
	if err != nil || r.standard && !cloudevents.IsHTTPBatch(q.Header) {
		r.t.Errorf("%s is no batch: %v", q.Header.Get("Content-Type"), err)
	}
	for _, e := range events {
		var data struct{ Device string }
		if err := errors.Join(e.Validate(), e.DataAs(&data)); err != nil {
			r.t.Errorf("%s: %v", e, err)
		}
		if e.Type() == "turnout.device.online" {
			r.online[data.Device]++
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startGateway returns a gateway with one broker, which sends its questions and events to url.
func startGateway(t *testing.T, url string, standard bool) *fleet.Gateway {
	file := filepath.Join(t.TempDir(), "secret")
	check(t, os.WriteFile(file, []byte(secret+"\n"), 0o600))
	brokers, err := harness.NewCluster(harness.ClusterOptions{Name: "west", Nodes: 1})
	check(t, err)
	check(t, brokers.Start())
	t.Cleanup(func() { _ = brokers.Close() })
	f, err := fleet.New(fleet.Options{Gateways: 1, Dir: t.TempDir(), Configure: func(_ int, c *node.Config) {
		c.Webhook.URL, c.Webhook.SecretFile, c.Webhook.Standard = url, file, standard
		c.Registry.SecretFile, c.Registry.Standard, c.ConnectTimeout = file, standard, 2*time.Minute
		if warnings := c.Warnings(); standard && len(warnings) != 0 || !standard && len(warnings) != 2 {
			t.Errorf("warnings: %q", warnings)
		}
	}})
	check(t, err)
	t.Cleanup(func() { check(t, f.Close(context.Background())) })
	check(t, f.Start(t.Context()))
	g, spec := f.Gateways()[0], client.ClusterSpec{Driver: "static", Addresses: brokers.Overrides()}
	_, err = g.API().PutCluster(t.Context(), "west", spec, client.WriteOptions{})
	check(t, err)
	await.Nil(t, "the policy", func() error {
		policy := client.PolicyPut{Policy: "ask", URL: url + "/registry", TimeoutMS: 60_000}
		_, err := g.API().PutPolicy(t.Context(), policy, client.WriteOptions{WaitAll: true})
		return err
	})
	return g
}

func TestOfficialSDKs(t *testing.T) {
	for _, standard := range []bool{true, false} {
		t.Run(fmt.Sprint("standard=", standard), func(t *testing.T) {
			t.Parallel()
			verifier, err := standardwebhooks.NewWebhook(secret)
			if !standard {
				verifier, err = standardwebhooks.NewWebhookRaw([]byte(secret))
			}
			check(t, err)
			r := &receiver{
				t: t, standard: standard, verifier: verifier, busy: true,
				bodies: map[string]string{}, online: map[string]int{},
			}
			server := httptest.NewServer(r)
			t.Cleanup(server.Close)
			g := startGateway(t, server.URL, standard)
			want := map[string]int{" ": 1, `Zähler "7"/<a>`: 1}
			for i := range 40 {
				want[fmt.Sprint("meter-", i)] = 1
			}
			for id := range want {
				await.Nil(t, "a session", func() error {
					d, err := harness.ConnectDevice(t.Context(), harness.DeviceOptions{Address: g.MQTT(), ClientID: id})
					if err == nil {
						t.Cleanup(d.Kill)
					}
					return err
				})
			}
			await.True(t, "each event once, in smaller batches", func() bool {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.busy = false
				return r.tooLarge > 0 && maps.Equal(r.online, want)
			})
		})
	}
}
