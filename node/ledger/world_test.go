package ledger

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/retained"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

var (
	west, east = fsm.Place{Cluster: 1, Node: 1}, fsm.Place{Cluster: 2, Node: 2}
	pump       = fsm.SessionOwner{Key: "pump", ClientID: "pump"}
)

const prefix = "devices/pump/"

// values are retained messages by their topics below prefix.
type values = map[string]string

// world has the ledger of one gateway, the fence of another, and two brokers in memory. Its time is simulated.
type world struct {
	*Ledger
	*tables.Tables
	t            *testing.T
	fence        *Fence
	cutOff, gone atomic.Bool // the other gateway does not answer; the device has left
	recording    atomic.Bool // bindings wait to be written
	arriving     atomic.Bool // a carry has yet to switch
	calls        atomic.Int32
	listed       *driver.Subscribed
	dropsUntil   time.Time // the brokers acknowledge the writes of a copy without storing them
	records      sync.Map  // the payloads of the gateways' own retained messages, by recordKey

	mu     sync.Mutex
	stored map[fsm.Place]values
	delay  map[fsm.Place]time.Duration // of the answers

	published []string // by copies, as topic=payload
}

func simulate(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.Close()
		test(w)
	})
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, stored: map[fsm.Place]values{west: {}, east: {}}, delay: map[fsm.Place]time.Duration{}}
	w.Tables = tables.New(t, fsm.Policy{Kind: fsm.PolicyWeighted})
	for _, name := range []fsm.ClusterName{"west", "east"} {
		w.AddCluster(name, 1, tables.Up("n", string(name)+":1883"))
		spec := w.Topology().Cluster(name).Spec
		spec.CarrySessions, spec.Channel.Kind = true, fsm.ChannelMQTT
		w.Write(&fsm.PutCluster{Name: name, Spec: spec})
	}
	w.Bind(pump.Key, "west", "n")
	w.fence = NewFence(w.Tables.Tables)
	w.Ledger = New(Options{
		Tables: w.Tables.Tables, Peer: w, Retained: w, Lister: func(*fsm.Cluster) driver.SubscriptionLister { return w },
		Recording: func(time.Time) bool { return w.recording.Load() },
		Connected: func(fsm.DeviceKey, fsm.Place) bool { return !w.gone.Load() },
		Arriving:  func(fsm.SessionOwner, fsm.Place) bool { return w.arriving.Load() },
		Logger:    slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	return w
}

func (w *world) AskAll(ctx context.Context, _ string, request []byte) []peer.Reply {
	if w.calls.Add(1); w.cutOff.Load() {
		<-ctx.Done()
		return []peer.Reply{{Err: ctx.Err()}}
	}
	body, err := w.fence.Answer(ctx, request)
	return []peer.Reply{{Body: body, Err: err}}
}

func (w *world) ListSubscriptions(context.Context, string) (*driver.Subscribed, error) {
	return w.listed, nil
}

func (w *world) Exchange(ctx context.Context, at fsm.Place, r retained.Request) (retained.Listing, error) {
	l := retained.Listing{Messages: map[string]retained.Message{}}
	w.mu.Lock()
	delay := w.delay[at]
	w.mu.Unlock()
	if delay == down {
		<-ctx.Done()
		return l, ctx.Err()
	}
	for _, m := range r.Publish {
		if time.Now().Before(w.dropsUntil) {
			break
		}
		if topic, ofDevice := strings.CutPrefix(m.Topic, prefix); ofDevice {
			w.store(at, values{topic: m.Payload})
			w.mu.Lock()
			w.published = append(w.published, topic+"="+m.Payload)
			w.mu.Unlock()
		} else {
			w.records.Store(recordKey{at, m.Topic}, m.Payload)
		}
	}
	list := func(topic, payload string) {
		matches := func(filter string) bool { return packet.Matches(filter, topic) }
		if payload != "" && slices.ContainsFunc(r.Filters, matches) {
			l.Messages[topic] = retained.Message{Topic: topic, Payload: payload}
		}
	}
	for key, payload := range w.records.Range {
		if key := key.(recordKey); key.at == at {
			list(key.topic, payload.(string))
		}
	}
	w.mu.Lock()
	for topic, payload := range w.stored[at] {
		list(prefix+topic, payload)
	}
	w.mu.Unlock()
	sleep.For(ctx, delay)
	return l, ctx.Err()
}

type recordKey struct {
	at    fsm.Place
	topic string
}

func (w *world) store(at fsm.Place, v values) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.Copy(w.stored[at], v)
	maps.DeleteFunc(w.stored[at], func(_, payload string) bool { return payload == "" })
}

func (w *world) slowDown(at fsm.Place, delay time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.delay[at] = delay
}

// publish sends retained messages through the other gateway.
func (w *world) publish(v values) {
	at, done, err := w.fence.BeginPublish(w.t.Context(), pump.Key, true)
	if err != nil {
		w.t.Error(err)
		return
	}
	w.store(at, v)
	for topic, payload := range v {
		w.NoteRetained(w.t.Context(), pump, at, prefix+topic, []byte(payload))
	}
	done()
}

func connectAt(at fsm.Place) fsm.SessionChange {
	return fsm.SessionChange{Owner: pump, At: at, Connect: true}
}

// arrive does what the data path does when a place has accepted the device.
func (w *world) arrive(at fsm.Place) {
	w.t.Helper()
	began := time.Now()
	if w.Prepare(w.t.Context(), pump, at); time.Since(began) > prepareWait {
		w.t.Errorf("the device waited %v", time.Since(began))
	}
	if err := w.Switch(w.t.Context(), connectAt(at)); (err != nil) != w.cutOff.Load() {
		w.t.Fatalf("switch: %v", err)
	}
}

func (w *world) settle() fsm.StoredSession {
	time.Sleep(time.Minute)
	return w.StoredSession(pump.Key, fsm.Tenant{})
}

// wantRetained checks the broker of the session, and the outcome of the last copy.
func (w *world) wantRetained(outcome fsm.RetainedOutcome, want values) {
	w.t.Helper()
	s := w.settle()
	w.mu.Lock()
	defer w.mu.Unlock()
	if got := s.Left[len(s.Left)-1].Retained; got != outcome || !maps.Equal(w.stored[s.At], want) {
		w.t.Fatalf("%v with %v, want %v with %v", got, w.stored[s.At], outcome, want)
	}
}
