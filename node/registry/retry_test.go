package registry

import (
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy"
)

// flakyRegistry returns a question, with a fallback that is recorded, for a registry whose first requests fail.
func flakyRegistry(t *testing.T, failures int64, fail http.HandlerFunc) (*world, proxy.Question) {
	w := newWorld(t, nil, nil)
	var firstID atomic.Value
	w.handler = func(out http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if id := r.Header.Get("Webhook-Id"); !firstID.CompareAndSwap(nil, id) && firstID.Load() != id {
			t.Errorf("a retry has the new id %s", id)
		}
		if w.asked.Add(1) <= failures {
			fail(out, r)
			return
		}
		_, _ = io.WriteString(out, `{"cluster": "east"}`)
	}
	q := w.question("meter")
	q.Policy.Fallback = fsm.PolicyWeighted
	return w, q
}

func TestTransientFailuresAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		respond := func(status int, header ...string) http.HandlerFunc {
			return func(w http.ResponseWriter, _ *http.Request) {
				if len(header) > 0 {
					w.Header().Set(header[0], header[1])
				}
				w.WriteHeader(status)
			}
		}
		for name, c := range map[string]struct {
			fail    http.HandlerFunc
			retried bool
		}{
			"closed":          {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, true},
			"body cut short":  {respond(200, "Content-Length", "19"), true},
			"idle timeout":    {respond(408), true},
			"unavailable":     {respond(503), true},
			"back in an hour": {respond(429, "Retry-After", "3600"), false},
			"wrong secret":    {respond(401), false},
			"empty answer":    {respond(200), false},
		} {
			w, q := flakyRegistry(t, 3, c.fail)
			if a := <-w.start(q); (a.Cluster == "east") != c.retried || (w.asked.Load() > 1) != c.retried {
				t.Errorf("%s: %+v after %d requests", name, a, w.asked.Load())
			}
		}
	})
}

func TestRetriesEndWithTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, q := flakyRegistry(t, 1<<62, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(503) })
		q.Deadline = time.Now().Add(100 * time.Millisecond)
		if a := <-w.start(q); a.Cluster != "" || a.Text == "" {
			t.Errorf("answer %+v", a)
		}
	})
}

// The registry closes each connection of a full pool just when it is used again.
func TestClosedIdleConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pool = 2 * maxAttemptsLater
		w := newWorld(t, nil, nil)
		var used sync.Map
		full := make(chan struct{})
		w.handler = func(out http.ResponseWriter, r *http.Request) {
			if _, again := used.LoadOrStore(r.RemoteAddr, true); again {
				panic(http.ErrAbortHandler)
			}
			if w.asked.Add(1) == pool {
				close(full)
			}
			<-full
			_, _ = io.WriteString(out, `{"cluster": "east"}`)
		}
		var asking sync.WaitGroup
		for i := range pool {
			asking.Go(func() { w.ask(fmt.Sprint(i)) })
		}
		asking.Wait()
		if a := w.ask("next"); a.Cluster != "east" {
			t.Errorf("answer %+v", a)
		}
	})
}

func TestPastOutageSkipsNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		goOn := make(chan struct{})
		w := newWorld(t, nil, func(request) (int, string) {
			<-goOn
			return http.StatusOK, `{"cluster": "east"}`
		})
		for range maxFailures {
			w.recordOutcome(time.Now().Add(-time.Minute), errTimeout)
		}
		first, second := w.start(w.question("a")), w.start(w.question("b"))
		close(goOn)
		if a, b := <-first, <-second; a.Cluster != "east" || b.Cluster != "east" {
			t.Errorf("answers %+v and %+v", a, b)
		}
	})
}
