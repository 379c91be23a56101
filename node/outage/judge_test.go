package outage

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/health"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// world has a judge, the monitors of three gateways and a cluster of one node, on the clock of synctest.
type world struct {
	silent atomic.Bool // the last gateway runs and does not answer

	*tables.Tables
	t        *testing.T
	cluster  fsm.ClusterID
	node     fsm.NodeID
	monitors [3]*health.Monitor
	trackers [3]*health.Tracker
	resign   context.CancelFunc

	upgrading atomic.Bool

	mu           sync.Mutex
	probeResults [3]cause.Reason
	probes       [3]int
	sessions     int // all at the last gateway
	alarms       map[string]string
}

func runWorld(t *testing.T, name string, story func(*world)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { story(newWorld(t)) }) })
}

func newWorld(t *testing.T) *world {
	w := &world{Tables: tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse}), t: t, alarms: map[string]string{}}
	w.AddCluster("west", 1, tables.Up("w1", "127.0.0.1:1"))
	w.cluster, w.node = w.Topology().Cluster("west").ID, w.FindNode("west", "w1").ID
	for i := range w.monitors {
		check := func(ctx context.Context, _ *fsm.Cluster, _ fsm.Node) (why cause.Cause, unclear bool) {
			w.withLock(func() { why.Reason = w.probeResults[i]; w.probes[i]++ })
			if why.Reason == cause.Timeout {
				select {
				case <-ctx.Done():
				case <-time.After(10 * time.Second):
				}
			}
			return why, why.Reason == cause.Closed || why.Reason == cause.CannotServe
		}
		w.trackers[i] = health.NewTracker(time.Now)
		w.monitors[i] = health.NewMonitor(w.Tables.Tables, w.trackers[i], check, func() (counts map[fsm.NodeID]int) {
			if i == len(w.monitors)-1 {
				w.withLock(func() { counts = map[fsm.NodeID]int{w.node: w.sessions} })
			}
			return counts
		})
		go w.monitors[i].Run(t.Context())
	}
	w.elect(0)
	w.expectState("", fsm.NodeUp)
	return w
}

// elect makes a gateway the leader.
func (w *world) elect(gateway int) {
	if w.resign != nil {
		w.resign()
		synctest.Wait()
	}
	j := Judge{
		Upgrading: w.upgrading.Load,
		Tables:    w.Tables.Tables, Propose: w.Propose, AskSelf: w.monitors[gateway].Answer, Logger: slog.New(slog.DiscardHandler),
		SetAlarm: func(name, text string) { w.withLock(func() { w.alarms[name] = text }) },
		AskAll: func(_ context.Context, q health.Question) (reports []health.Report) {
			for _, m := range w.monitors {
				reports = append(reports, m.Answer(q))
			}
			if w.silent.Load() {
				reports[len(reports)-1] = health.Report{Silent: true}
			}
			return reports
		},
	}
	var term context.Context
	term, w.resign = context.WithCancel(w.t.Context())
	go j.Lead(term)
}

func (w *world) withLock(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) setProbeResult(r cause.Reason) {
	w.withLock(func() { w.probeResults = [3]cause.Reason{r, r, r} })
}

func (w *world) setSessions(n int) {
	w.withLock(func() { w.sessions = n })
	time.Sleep(2 * time.Second)
}

// noteDevices gives the devices from..to an outcome. Refused devices try every gateway.
func (w *world) noteDevices(from, to int, o health.Outcome, known bool) {
	for i := from; i < to; i++ {
		switch device := rand.NewPCG(uint64(i), 1).Uint64(); o {
		case health.Accepted:
			w.monitors[2].NoteAccepted(w.cluster, w.node, device)
		case health.Lost:
			w.monitors[2].NoteLost(w.cluster, device)
		case health.Refused:
			for _, m := range w.monitors {
				m.NoteRefused(w.cluster, device, known)
			}
		}
	}
}

func (w *world) failDevice(device uint64, r cause.Reason) {
	w.trackers[1].RecordCause(w.node, device, device, "any", r != cause.Refused, func() cause.Cause { return cause.Cause{Reason: r} })
}

// expectState looks after the 30 s that an alarm may take, and returns the alarm's text.
func (w *world) expectState(alarm string, state fsm.NodeState) string {
	w.t.Helper()
	time.Sleep(30 * time.Second)
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.alarms, func(_, text string) bool { return text == "" })
	got := w.FindNode("west", "w1").State
	if strings.Join(slices.Sorted(maps.Keys(w.alarms)), " ") != alarm || got != state {
		w.t.Fatalf("node %s, alarms %v; want %s, %q", got, w.alarms, state, alarm)
	}
	return w.alarms[alarm]
}

func (w *world) expectFailures(gateway, n int) {
	w.t.Helper()
	if got := w.monitors[gateway].Failures(); len(got) != n {
		w.t.Fatalf("gateway %d reports %+v, want %d failures", gateway, got, n)
	}
}

func TestNodeStates(t *testing.T) {
	for _, r := range []cause.Reason{cause.Refused, cause.Timeout, cause.CertificateExpired} {
		runWorld(t, string(r), func(w *world) {
			w.setProbeResult(r)
			w.expectState("cluster_down", fsm.NodeDown)
			w.expectFailures(2, 1)
			w.setProbeResult("")
			w.expectState("", fsm.NodeUp)
			w.expectFailures(2, 0)
		})
	}
	for _, r := range []cause.Reason{cause.Closed, cause.CannotServe} {
		runWorld(t, "strangers are refused with "+string(r), func(w *world) {
			w.setProbeResult(r)
			w.expectState("", fsm.NodeUp)
			w.expectFailures(0, 0)
			for device := range uint64(health.MaxDoubts) {
				w.failDevice(device, r)
			}
			w.expectState("cluster_down", fsm.NodeDown)
			w.trackers[1].Succeeded(w.node)
			w.expectState("", fsm.NodeUp)
		})
	}
	runWorld(t, "only the leader is cut off", func(w *world) {
		w.withLock(func() { w.probeResults[0] = cause.NoRoute })
		w.expectState("", fsm.NodeUp)
		w.expectFailures(0, 1)
	})
	runWorld(t, "only the leader probes a working node", func(w *world) {
		w.withLock(func() {
			if w.probes[0] == 0 || w.probes[1]+w.probes[2] > 0 {
				w.t.Errorf("probes by gateway: %v", w.probes)
			}
		})
	})
	runWorld(t, "one device in a retry loop", func(w *world) {
		for range 100 {
			w.failDevice(1, cause.Closed)
			w.noteDevices(0, 1, health.Refused, true)
			w.expectFailures(1, 0)
			time.Sleep(300 * time.Millisecond)
		}
		w.expectState("", fsm.NodeUp)
	})
	runWorld(t, "a probe ends an old failure", func(w *world) {
		w.failDevice(1, cause.Refused)
		w.expectFailures(1, 1)
		w.expectState("", fsm.NodeUp)
		w.expectFailures(1, 0)
	})
	runWorld(t, "a discovered node keeps its state", func(w *world) {
		w.EditSpec(func(s *fsm.ClusterSpec) {
			s.Driver, s.ManagementURLs, s.Credential = fsm.DriverEMQX, []string{"http://127.0.0.1:1"}, "env:KEY"
		})
		w.expectState("", fsm.NodeUp)
		w.setProbeResult(cause.Refused)
		w.failDevice(1, cause.Refused)
		w.expectState("cluster_down", fsm.NodeUp)
		w.setProbeResult("")
		w.expectState("", fsm.NodeUp)
	})
}

func TestAlarmOutlastsItsLeader(t *testing.T) {
	runWorld(t, "refusing", func(w *world) {
		w.noteDevices(0, 50, health.Refused, true)
		w.expectState("cluster_refusing", fsm.NodeUp)
		w.elect(1)
		for second := range 20 {
			time.Sleep(time.Second)
			w.withLock(func() {
				if w.alarms["cluster_refusing"] == "" {
					w.t.Errorf("the alarm is off %d s after the election", second+1)
				}
			})
		}
		w.noteDevices(0, 50, health.Accepted, true)
		w.withLock(func() { w.sessions = 50 })
		w.elect(2)
		w.expectState("", fsm.NodeUp)
	})
}

func TestDeviceAlarms(t *testing.T) {
	for _, n := range []int{10, 200, 50_000} {
		for name, tc := range map[string]struct {
			outcome health.Outcome
			percent int
			known   bool
			alarm   string
		}{
			"most are refused":        {health.Refused, 70, true, "cluster_refusing"},
			"refused without records": {health.Refused, 100, false, "cluster_refusing"},
			"a minority is refused":   {health.Refused, 40, true, ""},
			"most are lost":           {health.Lost, 70, true, "sessions_lost"},
			"a minority is lost":      {health.Lost, 40, true, ""},
			"all are closed by order": {0, 100, true, ""},
		} {
			runWorld(t, fmt.Sprint(name, " of ", n), func(w *world) {
				w.noteDevices(0, n, health.Accepted, true)
				w.setSessions(n)
				hit := n * tc.percent / 100
				w.noteDevices(0, hit, tc.outcome, tc.known)
				w.setSessions(n - hit)
				text := w.expectState(tc.alarm, fsm.NodeUp)
				if tc.alarm == "cluster_refusing" && n < 1000 && !strings.Contains(text, fmt.Sprintf(": %d refused", hit)) {
					w.t.Errorf("%d devices are refused: %s", hit, text)
				}
				w.noteDevices(0, n, health.Accepted, true)
				w.setSessions(n)
				w.expectState("", fsm.NodeUp)
			})
		}
	}
	runWorld(t, "strangers guess passwords", func(w *world) {
		w.noteDevices(0, 5000, health.Refused, false)
		w.expectState("", fsm.NodeUp)
	})
	runWorld(t, "devices connect briefly and vanish", func(w *world) {
		w.setSessions(4)
		w.noteDevices(0, 500, health.Lost, true)
		w.noteDevices(500, 530, health.Refused, true)
		w.expectState("", fsm.NodeUp)
		w.noteDevices(0, 50, health.Refused, true)
		w.expectState("cluster_refusing", fsm.NodeUp)
		time.Sleep(health.Memory)
		w.expectState("", fsm.NodeUp)
	})
}

func TestSilentGatewayDelaysTheVerdict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.silent.Store(true)
		w.setProbeResult(cause.Refused)
		time.Sleep(silentGrace - time.Second)
		if w.Topology().ClusterByID(w.cluster).Nodes[0].State != fsm.NodeUp {
			t.Error("the node is down before all gateways have voted")
		}
		time.Sleep(time.Minute)
		w.withLock(func() {
			if text := w.alarms[peer.AlarmClusterDown]; !strings.Contains(text, "not all gateways answered") {
				t.Errorf("alarm: %q", text)
			}
		})
	})
}
