package registry

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

const secret = "0123456789abcdef0123"

// world is a registry on a server in memory, with the client for it. Create it inside synctest.Test.
type world struct {
	*Registry
	t       *testing.T
	tables  *tables.Tables
	asked   atomic.Int64
	answer  func(request) (int, string)
	handler http.HandlerFunc // serve, unless a test replaces it before its first question
}

func newWorld(t *testing.T, change func(*Config), answer func(request) (int, string)) *world {
	t.Helper()
	w := &world{t: t, tables: tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse}), answer: answer}
	w.tables.AddCluster("east", 1, tables.Up("e1", "h:1"))
	w.handler = w.serve
	server := startServer(t, func(out http.ResponseWriter, r *http.Request) { w.handler(out, r) })
	w.tables.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyAsk, URL: "http://registry.test/turnout", Fallback: fsm.FallbackLater}})
	c := DefaultConfig()
	c.SecretFile = filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(c.SecretFile, []byte(secret+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if change != nil {
		change(&c)
	}
	r, err := New(Options{Config: c, Tables: w.tables.Tables, Name: "gw-1", Dial: server.dial, Alarm: func(string) {}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	w.Registry = r
	return w
}

func (w *world) serve(out http.ResponseWriter, q *http.Request) {
	w.asked.Add(1)
	body, err := io.ReadAll(q.Body)
	m := hmac.New(sha256.New, []byte(secret))
	fmt.Fprintf(m, "%s.%s.%s", q.Header.Get("Webhook-Id"), q.Header.Get("Webhook-Timestamp"), body)
	var r request
	if err != nil || json.Unmarshal(body, &r) != nil || q.Header.Get("Webhook-Signature") != "v1,"+base64.StdEncoding.EncodeToString(m.Sum(nil)) {
		out.WriteHeader(http.StatusUnauthorized)
		return
	}
	status, text := w.answer(r)
	out.WriteHeader(status)
	_, _ = io.WriteString(out, text)
}

func (w *world) question(key string) proxy.Question {
	return proxy.Question{
		Policy: w.tables.Topology().Settings.Unknown, Key: fsm.DeviceKey(key), ClientID: key, Username: "ana", Listener: "mqtt",
		Source: netip.MustParseAddr("10.0.0.9"), Protocol: mqtt.V5, Deadline: time.Now().Add(time.Minute),
	}
}

// start asks about a device and returns where the answer comes.
func (w *world) start(q proxy.Question) <-chan proxy.Answer {
	got := make(chan proxy.Answer, 1)
	w.Ask(q, func(a proxy.Answer) { got <- a })
	return got
}

func (w *world) ask(key string) proxy.Answer { return <-w.start(w.question(key)) }

func TestAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		texts := map[string]string{
			"placed": `{"cluster": "east", "new field": 1}`, "refused": `{"refuse": true, "text": "not\nin stock"}`, "later": `{"later": true}`,
			"nowhere": `{"cluster": "north"}`, "both": `{"cluster": "east", "later": true}`, "nothing": `{}`, "page": `<html>`,
		}
		w := newWorld(t, nil, func(r request) (int, string) {
			if r.Username != "ana" || r.Source != "10.0.0.9" || r.Protocol != "5.0" || r.Listener != "mqtt" || r.GatewayName != "gw-1" || r.ClientID != r.Device {
				t.Errorf("the registry was asked %+v", r)
			}
			if text, ok := texts[r.Device]; ok {
				return http.StatusOK, text
			}
			return http.StatusTemporaryRedirect, ""
		})
		for key, want := range map[string]struct {
			answer proxy.Answer
			kept   bool
		}{
			"placed":  {proxy.Answer{Cluster: "east"}, true},
			"refused": {proxy.Answer{Refusal: route.RegistryRefused, Text: "not in stock"}, true},
			"later":   {proxy.Answer{Refusal: route.RegistryLater}, true},
			"nowhere": {proxy.Answer{Text: `its answer cannot be used: there is no cluster "north"`}, false},
			"both":    {proxy.Answer{Text: "its answer cannot be used: it must have exactly one of cluster, refuse and later"}, false},
			"nothing": {proxy.Answer{Text: "its answer cannot be used: it must have exactly one of cluster, refuse and later"}, false},
			"page":    {proxy.Answer{Text: "its answer cannot be used: it is not a JSON object with cluster, refuse or later"}, false},
			"other":   {proxy.Answer{Text: "it answered with status 307 instead of 200"}, false},
		} {
			if got := w.ask(key); got != want.answer {
				t.Errorf("%s: answer %+v, want %+v", key, got, want.answer)
			}
			q := w.question(key)
			got, kept := w.Cached(q)
			if kept != want.kept || kept && got != want.answer {
				t.Errorf("%s: known %v, %+v", key, kept, got)
			}
			if got := w.Recall(proxy.Question{Policy: q.Policy, Key: q.Key}); kept && got != want.answer {
				t.Errorf("%s: recalled %+v", key, got)
			}
			q.Policy.URL += "/other"
			if _, known := w.Cached(q); known {
				t.Errorf("%s: another registry is taken to have said this", key)
			}
		}
	})
}

// TestAnswersAreBounded keeps answers for a while, those with a cluster for the longest time, and not without limit.
func TestAnswersAreBounded(t *testing.T) {
	var k answers
	key := func(device string) questionKey { return questionKey{"http://r", request{Device: device}} }
	now := time.Unix(1000, 0)
	k.add(now, key("placed"), proxy.Answer{Cluster: "east"})
	k.add(now, key("refused"), proxy.Answer{Refusal: route.RegistryRefused})
	now = now.Add(keepRefused)
	if _, ok := k.get(now, key("refused")); ok {
		t.Error("a refusal is kept for too long")
	}
	if _, ok := k.get(now, key("placed")); !ok {
		t.Error("a cluster is forgotten with the refusals")
	}
	for i := range 3 * maxKept {
		k.add(now, key(fmt.Sprint(i)), proxy.Answer{Cluster: "east"})
	}
	if n := len(k.kept[0]) + len(k.kept[1]); n > 2*maxKept {
		t.Errorf("%d answers are kept", n)
	}
	if _, ok := k.get(now, key(fmt.Sprint(3*maxKept-1))); !ok {
		t.Error("the last answer is not known")
	}
}

// TestFewAtATime asks about many devices, two at a time, and about a device that connects twice only once. One that cannot wait until its turn is not asked about.
func TestFewAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running, most atomic.Int64
		goOn := make(chan struct{})
		w := newWorld(t, func(c *Config) { c.MaxRequests = 2 }, func(request) (int, string) {
			if n := running.Add(1); n > most.Load() {
				most.Store(n)
			}
			<-goOn
			running.Add(-1)
			return http.StatusOK, `{"cluster": "east"}`
		})
		var answers []<-chan proxy.Answer
		for i := range 20 {
			answers = append(answers, w.start(w.question(fmt.Sprint("d", i/2))))
		}
		late := w.question("late")
		late.Deadline = time.Now()
		w.Ask(late, func(proxy.Answer) { t.Error("an answer came for a device that did not wait") })
		synctest.Wait() // every request that may start has reached the server
		close(goOn)
		for _, a := range answers {
			if got := <-a; got.Cluster != "east" {
				t.Errorf("answer %+v", got)
			}
		}
		if w.asked.Load() != 10 || most.Load() > 2 {
			t.Errorf("%d requests for 10 devices, up to %d at a time", w.asked.Load(), most.Load())
		}
	})
}

// TestSecondConnectionWaitsLonger: a device connects again before it was asked about. The answer is for the second connection, though the first one has gone on.
func TestSecondConnectionWaitsLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		goOn := make(chan struct{})
		w := newWorld(t, func(c *Config) { c.MaxRequests = 1 }, func(request) (int, string) {
			<-goOn
			return http.StatusOK, `{"cluster": "east"}`
		})
		w.start(w.question("other"))
		first := w.question("a")
		first.Deadline = time.Now()
		w.start(first)
		second := w.start(w.question("a"))
		close(goOn)
		select {
		case got := <-second:
			if got.Cluster != "east" {
				t.Errorf("answer %+v", got)
			}
		case <-time.After(30 * time.Second):
			t.Error("no answer")
		}
	})
}

// TestNobodyWaitsForASilentRegistry: after some devices waited in vain, one asks and the others do not wait.
func TestNobodyWaitsForASilentRegistry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		goOn := make(chan struct{})
		down := atomic.Bool{}
		down.Store(true)
		w := newWorld(t, nil, func(r request) (int, string) {
			if r.Device == "probe" {
				<-goOn
			}
			if down.Load() {
				return http.StatusBadGateway, ""
			}
			return http.StatusOK, `{"cluster": "east"}`
		})
		for i := range maxFailures {
			if a := w.ask(fmt.Sprint(i)); !strings.Contains(a.Text, "502") {
				t.Fatalf("answer %+v", a)
			}
		}
		if text := w.alarmText(time.Now().Add(alarmAfter)); !strings.Contains(text, "502") {
			t.Errorf("the alarm says %q", text)
		}
		probe := w.start(w.question("probe"))
		if a := w.ask("other"); !strings.Contains(a.Text, "has not answered lately") {
			t.Errorf("answer %+v", a)
		}
		down.Store(false)
		close(goOn)
		if a := <-probe; a.Cluster != "east" {
			t.Errorf("answer %+v", a)
		}
		if a := w.ask("next"); a.Cluster != "east" {
			t.Errorf("answer %+v", a)
		}
		if text := w.alarmText(time.Now().Add(alarmAfter)); text != "" {
			t.Errorf("the alarm still says %q", text)
		}
	})
}

func TestWithoutSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(c *Config) { c.SecretFile = "" }, func(request) (int, string) { return http.StatusOK, `{"cluster": "east"}` })
		if a := w.ask("a"); a.Text != noSecret || w.asked.Load() != 0 {
			t.Errorf("answer %+v", a)
		}
		if text := w.alarmText(time.Now()); text != noSecret {
			t.Errorf("the alarm says %q", text)
		}
		w.tables.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyRefuse}})
		if text := w.alarmText(time.Now()); text != "" {
			t.Errorf("under another policy the alarm says %q", text)
		}
		if _, err := New(Options{Config: Config{SecretFile: "/missing", MaxRequests: 1}, Tables: w.tables.Tables}); err == nil || !strings.Contains(err.Error(), "registry.secret_file") {
			t.Errorf("a missing file gives %v", err)
		}
	})
}

// Two connections with one key share neither a request nor a cached answer if the registry can tell them apart.
func TestAnswersBelongToTheirQuestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, change := range map[string]func(*proxy.Question){
			"client ID":   func(q *proxy.Question) { q.ClientID = "other" },
			"user name":   func(q *proxy.Question) { q.Username = "bob" },
			"certificate": func(q *proxy.Question) { q.CommonName = "other" },
			"server name": func(q *proxy.Question) { q.ServerName = "other" },
			"listener":    func(q *proxy.Question) { q.Listener = "other" },
			"source":      func(q *proxy.Question) { q.Source = q.Source.Next() },
			"protocol":    func(q *proxy.Question) { q.Protocol = mqtt.V311 },
		} {
			goOn := make(chan struct{})
			w := newWorld(t, nil, func(r request) (int, string) {
				<-goOn
				if r == (request{"a", "a", "ana", "", "", "mqtt", "10.0.0.9", "5.0", "gw-1"}) {
					return http.StatusOK, `{"cluster": "east"}`
				}
				return http.StatusOK, `{"refuse": true}`
			})
			own, other := w.question("a"), w.question("a")
			change(&other)
			first, second := w.start(other), w.start(own)
			close(goOn)
			refused, placed := <-first, <-second
			if refused.Refusal != route.RegistryRefused || placed.Cluster != "east" {
				t.Errorf("%s: answers %+v and %+v", name, refused, placed)
			}
			for q, want := range map[*proxy.Question]proxy.Answer{&own: placed, &other: refused} {
				if got, _ := w.Cached(*q); got != want {
					t.Errorf("%s: cached %+v, want %+v", name, got, want)
				}
			}
			if a := w.Recall(other); a != refused {
				t.Errorf("%s: recalled %+v", name, a)
			}
			if a := w.Recall(proxy.Question{Policy: own.Policy, Key: "a"}); a != (proxy.Answer{}) {
				t.Errorf("%s: the key alone recalls %+v", name, a)
			}
		}
	})
}
