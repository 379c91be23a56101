package retained

import (
	"context"
	"fmt"
	"maps"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// The brokers of a world, by the IDs of their clusters and nodes.
const (
	west = iota + 1
	east
	north
)

type values = map[string]string

// world has three brokers and the Store of one gateway. Its time is simulated.
type world struct {
	*tables.Tables
	t       *testing.T
	store   *Store
	brokers map[int]*fakeBroker
}

func simulate(t *testing.T, q quirks, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{Tables: tables.New(t, fsm.Policy{Kind: fsm.PolicyWeighted}), t: t, brokers: map[int]*fakeBroker{}}
		for i, name := range []fsm.ClusterName{"west", "east", "north"} {
			w.AddCluster(name, 1, tables.Up("n", string(name)+":1883"))
			spec := w.Topology().Cluster(name).Spec
			spec.CarrySessions, spec.Channel.Kind = true, fsm.ChannelMQTT
			w.Write(&fsm.PutCluster{Name: name, Spec: spec})
			w.brokers[i+1] = &fakeBroker{quirks: q, values: values{}}
		}
		w.Bind("pump", "west", "n")
		w.store = NewStore(w.Tables.Tables,
			func(_ context.Context, c *fsm.Cluster, _ fsm.Node) (net.Conn, mqtt.Connect, error) {
				return w.brokers[int(c.ID)].dial(t.Context()), mqtt.Connect{ClientID: []byte("gateway")}, nil
			})
		defer w.store.Close()
		test(w)
	})
}

func placeOf(broker int) fsm.Place {
	return fsm.Place{Cluster: fsm.ClusterID(broker), Node: fsm.NodeID(broker)}
}

func (w *world) newCopy(key string, from, to int) *Copy {
	return NewCopy(w.Tables.Tables, fsm.SessionOwner{Key: fsm.DeviceKey(key)}, placeOf(from), placeOf(to), nil)
}

// runCopy repeats a copy while a broker drops writes, as a gateway does.
func (w *world) runCopy(c *Copy) Report {
	r := c.Run(w.t.Context(), w.store)
	for i := 0; r.Dropped && i < 30; i++ {
		time.Sleep(2 * time.Second)
		r = c.Run(w.t.Context(), w.store)
	}
	return r
}

// setValues publishes retained messages of the pump.
func (w *world) setValues(broker int, v values) {
	b := w.brokers[broker]
	b.change(func() {
		for topic, payload := range v {
			if b.values["devices/pump/"+topic] = payload; payload == "" {
				delete(b.values, "devices/pump/"+topic)
			}
		}
	})
}

func (w *world) wantValues(broker int, want values) {
	w.t.Helper()
	got := values{}
	for topic, payload := range w.brokers[broker].listValues("devices/pump/") {
		got[strings.TrimPrefix(topic, "devices/pump/")] = payload
	}
	if !maps.Equal(got, want) {
		w.t.Fatalf("broker %d has %v, want %v", broker, got, want)
	}
}

// movePump copies the pump's values, notes the switch, and checks the outcome and the new broker.
func (w *world) movePump(from, to int, outcome fsm.RetainedOutcome, want values) {
	w.t.Helper()
	r := w.runCopy(w.newCopy("pump", from, to))
	w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{{
		Owner: fsm.SessionOwner{Key: "pump"}, At: placeOf(to), Connect: true, Left: placeOf(from), Retained: r.Outcome,
	}}})
	if w.wantValues(to, want); r.Outcome != outcome {
		w.t.Fatalf("%+v, want %v", r, outcome)
	}
}

func TestOwedValuesAreMarkedAsRetained(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		w.setValues(west, values{"state": "on"})
		c := w.newCopy("pump", west, east)
		w.runCopy(c)
		c.Owe(fsm.OutdatedValues("").With("devices/pump/state", "on"))
		if err := c.SendOwedValues(w.t.Context(), w.store); err != nil {
			w.t.Fatal(err)
		}
		synctest.Wait()
		if got := strings.Join(w.brokers[east].repeats, " "); got != "devices/pump/state" {
			w.t.Fatalf("marked topics: %q", got)
		}
	})
}

func TestPublishWithQoS0IsSentAtOnce(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		for _, payload := range []string{"on", "off"} { // the second finds a connection that awaits nothing
			r := Request{Publish: []Message{{Topic: "devices/pump/state", Payload: payload}}}
			if _, err := w.store.Exchange(w.t.Context(), placeOf(east), r); err != nil {
				w.t.Fatal(err)
			}
			synctest.Wait()
			w.wantValues(east, values{"state": payload})
		}
	})
}

func TestManyCopiesAreComplete(t *testing.T) {
	const devices, topics = 80, 25
	for name, q := range map[string]quirks{"no limit": {}, "queue": {queue: 1000}, "rate": {rate: 300}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, q, func(w *world) {
				for i := range devices * topics {
					w.brokers[west].values[fmt.Sprintf("devices/%d/%d", i%devices, i)] = fmt.Sprint(i)
				}
				var copying sync.WaitGroup
				for i := range devices {
					copying.Go(func() {
						if r := w.runCopy(w.newCopy(fmt.Sprint(i), west, east)); r.Outcome != fsm.RetainedCopied {
							w.t.Errorf("device %d: %+v", i, r)
						}
					})
				}
				copying.Wait()
				got, want := w.brokers[east].listValues("devices/"), w.brokers[west].listValues("devices/")
				if !maps.Equal(got, want) {
					w.t.Errorf("the new broker has %d of %d values", len(got), len(want))
				}
			})
		})
	}
}

func TestConnectionsKeepTheirMarkersApart(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		w.setValues(west, values{"config": "1"})
		other := NewStore(w.Tables.Tables, w.store.dial)
		defer other.Close()
		for _, store := range []*Store{w.store, other, w.store} {
			l, err := store.Exchange(w.t.Context(), placeOf(west), Request{Filters: []string{"devices/pump/#"}})
			if err != nil || len(l.Messages) != 1 {
				w.t.Fatalf("listed %v, %v", l.Messages, err)
			}
		}
		if markers := w.brokers[west].listValues(ownTopics + "end"); len(markers) != 2 {
			w.t.Errorf("two connections have the markers %v", markers)
		}
		time.Sleep(2 * idleTime)
		if markers := w.brokers[west].listValues(ownTopics + "end"); len(markers) != 0 {
			w.t.Errorf("closed connections left %v", markers)
		}
	})
}

func TestDroppedWriteIsNoCopy(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		w.setValues(west, values{"new": "1", "replaced": "2"})
		w.setValues(east, values{"replaced": "1"})
		w.brokers[east].rate = 3 // the markers use it up
		c := w.newCopy("pump", west, east)
		if r := c.Run(w.t.Context(), w.store); r.Outcome != fsm.RetainedFailed || !r.Dropped {
			w.t.Fatalf("%+v", r)
		}
		c.NoteSwitch()
		w.runCopy(c)
		w.wantValues(east, values{"new": "1", "replaced": "2"})
	})
}

func TestHiddenTopicIsNotWrittenAgain(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		w.setValues(west, values{"config": "1"})
		w.brokers[east].hidden = "devices/"
		if r := w.newCopy("pump", west, east).Run(w.t.Context(), w.store); r.Outcome != fsm.RetainedUnlisted || r.Dropped {
			w.t.Fatalf("%+v", r)
		}
	})
}

func TestReturnDeletesOnlyOnProof(t *testing.T) {
	both, one := values{"config": "1", "limit": "1"}, values{"config": "1"}
	for name, afterMove := range map[string]func(*world){
		"deleted": func(w *world) {
			w.setValues(east, values{"limit": ""})
			w.movePump(east, west, fsm.RetainedCopied, one)
		},
		"deleted two moves ago": func(w *world) {
			w.setValues(east, values{"limit": ""})
			w.movePump(east, north, fsm.RetainedCopied, one)
			w.movePump(north, west, fsm.RetainedCopied, one)
		},
		"restarted empty": func(w *world) {
			w.brokers[east].restartEmpty()
			w.setValues(east, values{"config": "2"})
			w.movePump(east, west, fsm.RetainedConflict, values{"config": "2", "limit": "1"})
		},
		"restarted empty two moves ago": func(w *world) {
			w.brokers[east].restartEmpty()
			w.movePump(east, north, fsm.RetainedCopied, values{})
			w.movePump(north, west, fsm.RetainedConflict, both)
		},
		"hidden by an access rule": func(w *world) {
			w.brokers[east].change(func() { w.brokers[east].hidden = "devices/" })
			w.movePump(east, west, fsm.RetainedUnlisted, both)
		},
		"restarted with the state of an earlier stay": func(w *world) {
			w.setValues(east, values{"config": "2"})
			saved := w.brokers[east].listValues("")
			w.movePump(east, west, fsm.RetainedCopied, values{"config": "2", "limit": "1"})
			newer := values{"config": "3", "limit": "1", "added": "1"}
			w.setValues(west, newer)
			w.movePump(west, east, fsm.RetainedCopied, newer)
			w.brokers[east].restartEmpty()
			w.brokers[east].change(func() { w.brokers[east].values = saved })
			w.movePump(east, west, fsm.RetainedConflict, newer)
		},
		"published at the old broker after the move": func(w *world) {
			w.setValues(west, values{"late": "1"})
			w.movePump(east, west, fsm.RetainedConflict, values{"config": "1", "limit": "1", "late": "1"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, quirks{}, func(w *world) {
				w.setValues(west, both)
				w.movePump(west, east, fsm.RetainedCopied, both)
				afterMove(w)
			})
		})
	}
}

func TestSecondRunDeletesOnlyOnProof(t *testing.T) {
	for restart, want := range map[bool]values{false: {}, true: {"config": "1"}} {
		simulate(t, quirks{}, func(w *world) {
			w.setValues(west, values{"config": "1"})
			c := w.newCopy("pump", west, east)
			w.runCopy(c)
			time.Sleep(time.Second)
			if w.setValues(west, values{"config": ""}); restart {
				w.brokers[west].restartEmpty()
			}
			w.runCopy(c)
			w.wantValues(east, want)
		})
	}
}

func TestOnlyCopiesOnSharedTopicsAreMarked(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		w.Write(&fsm.PutSharedTopic{Filter: "devices/+/note"})
		w.setValues(west, values{"note": "1", "config": "2"})
		w.runCopy(w.newCopy("pump", west, east))
		w.wantValues(east, values{"note": "1", "config": "2"})
		w.brokers[east].change(func() {
			if got := fmt.Sprint(w.brokers[east].marked); got != "[devices/pump/note]" {
				w.t.Errorf("marked copies: %s", got)
			}
		})
	})
}
