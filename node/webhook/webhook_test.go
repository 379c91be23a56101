package webhook

import (
	"bufio"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

const secret = "0123456789abcdef0123"

// deviceEvent is an event about a device.
type deviceEvent struct {
	cloudEvent
	Data eventData `json:"data"`
}

// receiver takes events as the documentation says.
type receiver struct {
	mu       sync.Mutex
	status   int            // 0: 200
	seen     map[string]int // ids
	last     []deviceEvent
	requests int
}

func newReceiver() *receiver { return &receiver{seen: map[string]int{}} }

// receiverURL is never dialled: requests reach a receiver through memory, so that the tests run on a simulated clock.
const receiverURL = "http://127.0.0.1/?token=hidden"

// dial returns a connection on which the receiver answers one request.
func (r *receiver) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		if q, err := http.ReadRequest(bufio.NewReader(far)); err == nil {
			answer := httptest.NewRecorder()
			answer.Header().Set("Connection", "close")
			r.ServeHTTP(answer, q)
			_ = answer.Result().Write(far)
		}
	}()
	return near, nil
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	body, err := io.ReadAll(q.Body)
	m := hmac.New(sha256.New, []byte(secret))
	fmt.Fprintf(m, "%s.%s.%s", q.Header.Get("Webhook-Id"), q.Header.Get("Webhook-Timestamp"), body)
	var batch []deviceEvent
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requests++
	switch {
	case err != nil || q.Header.Get("Webhook-Signature") != "v1,"+base64.StdEncoding.EncodeToString(m.Sum(nil)):
		w.WriteHeader(http.StatusUnauthorized)
	case r.status != 0:
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(r.status)
	case json.Unmarshal(body, &batch) != nil || !strings.HasPrefix(q.Header.Get("Content-Type"), "application/cloudevents-batch+json"):
		w.WriteHeader(http.StatusBadRequest)
	default:
		for _, e := range batch {
			r.seen[e.ID]++
			r.last = append(r.last, e)
		}
	}
}

func (r *receiver) answer(status int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status = status
}

func (r *receiver) count() (requests, events int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.requests, len(r.last)
}

// sessions are the devices that have one.
type sessions map[proxy.DeviceHash]bool

func (s sessions) HasSession(d proxy.DeviceHash) bool { return s[d] }

// newWebhook returns a webhook with small batches, and what it last said in its alarm.
func newWebhook(t *testing.T, r *receiver, change func(*Options)) (*Webhook, func() string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte(secret+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := DefaultConfig()
	c.URL, c.SecretFile, c.BatchSize, c.BatchInterval = receiverURL, file, 100, 100*time.Millisecond
	var mu sync.Mutex
	alarm := ""
	o := Options{
		Config: c, Name: "gw-1", Gateway: func() string { return "1-1" }, Logger: slog.New(slog.DiscardHandler),
		Alarm: func(text string) { mu.Lock(); defer mu.Unlock(); alarm = text },
		Pass:  func(context.Context, []byte) error { return nil }, SayFarewell: func(context.Context) {}, Fleet: &fleet{},
	}
	if change != nil {
		change(&o)
	}
	if err := o.Config.Validate(); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second) // or all webhooks of a test would give their events the same ids
	w, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	w.sender.Dial = r.dial
	if err := w.Reload(); err != nil {
		t.Fatal(err)
	}
	w.Connect(sessions{})
	return w, func() string { mu.Lock(); defer mu.Unlock(); return alarm }
}

func run(t *testing.T, w *Webhook) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); w.Run(ctx) }()
	stop = sync.OnceFunc(func() { cancel(); <-ended })
	t.Cleanup(stop)
	return stop
}

var eventually = await.True // waits for a condition

func entry(what connlog.Event, device, node string) connlog.Entry {
	return connlog.Entry{Event: what, Key: device, ClientID: device, Cluster: "west", Node: node, Reason: "accepted", Last: time.Unix(1000, 0), Begun: 1}
}

// TestOutage: after an outage of the receiver every event arrives once, or is counted as dropped.
func TestOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReceiver()
		r.answer(http.StatusTemporaryRedirect) // is not followed
		w, alarm := newWebhook(t, r, func(o *Options) { o.Config.Buffer = 5000 })
		run(t, w)
		const devices = 7000
		for i := range devices / 10 {
			var batch []connlog.Entry
			for j := range 10 {
				batch = append(batch, entry(connlog.Connected, fmt.Sprint(i, "-", j), "w1"))
			}
			w.NoteConnections(batch, 0)
		}
		eventually(t, "an attempt and the alarm", func() bool { n, _ := r.count(); return n > 1 && alarm() != "" })
		if text := alarm(); !strings.Contains(text, "2000 events") || strings.Contains(text, "hidden") {
			t.Errorf("alarm %q", text)
		}
		r.answer(0)
		eventually(t, "the events", func() bool { _, n := r.count(); return n >= devices-2000 })
		r.mu.Lock()
		defer r.mu.Unlock()
		if len(r.seen) != devices-2000 || len(r.last) != devices-2000 {
			t.Errorf("%d events with %d ids", len(r.last), len(r.seen))
		}
		want := deviceEvent{
			cloudEvent: cloudEvent{
				SpecVersion: "1.0", ID: r.last[0].ID, Source: "/turnout/gateways/1-1", Type: "turnout.device.online", Subject: r.last[0].Subject, Time: time.Unix(1000, 0).UTC(),
				ContentType: "application/json",
			},
			Data: eventData{Device: r.last[0].Subject, ClientID: r.last[0].Subject, Cluster: "west", Node: "w1", Gateway: "1-1", GatewayName: "gw-1", Reason: "accepted"},
		}
		if d := cmp.Diff(want, r.last[0], cmp.AllowUnexported(deviceEvent{})); d != "" {
			t.Error(d)
		}
	})
}

// TestRefusedBatch is dropped, because the receiver would refuse it again.
func TestRefusedBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReceiver()
		r.answer(http.StatusUnprocessableEntity)
		w, alarm := newWebhook(t, r, nil)
		stop := run(t, w)
		w.NoteConnections([]connlog.Entry{entry(connlog.Connected, "a", "w1")}, 0)
		eventually(t, "the alarm", func() bool { return strings.Contains(alarm(), "1 events") })
		r.answer(0)
		w.NoteConnections([]connlog.Entry{entry(connlog.Connected, "b", "w1")}, 0)
		stop() // sends what is left
		if r.last[0].Subject != "b" || len(r.last) != 1 {
			t.Errorf("got %+v", r.last)
		}
	})
}

func TestConfig(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"webhook.url":            func(c *Config) { c.URL = "ftp://x" },
		"webhook.secret_file":    func(c *Config) { c.URL = "https://x" },
		"webhook.batch_size":     func(c *Config) { c.BatchSize = 0 },
		"webhook.batch_interval": func(c *Config) { c.BatchInterval = 0 },
		"webhook.buffer":         func(c *Config) { c.Buffer = 1 },
		"webhook.offline_after":  func(c *Config) { c.OfflineAfter = 0 },
	} {
		c := DefaultConfig()
		change(&c)
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), want+": must") {
			t.Errorf("%s: %v", want, err)
		}
	}
	if err := CheckFiles(Config{URL: "https://x", SecretFile: "/does/not/exist", CAFile: os.DevNull}); err == nil || strings.Count(err.Error(), "webhook.") != 2 {
		t.Errorf("missing files: %v", err)
	}
}
