package rebalance

import (
	"flag"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

var sessionsEach = flag.Int("sessions", 8000, "sessions on each full gateway in TestClosesJustTheExcess")

var oneEmpty = []int{400, 400, 400, 0}

func sendBack(from *host) *host { return from }

func TestClosesJustTheExcess(t *testing.T) {
	n := *sessionsEach
	play(t, []int{n, n, n, 0}, func(w *world) {
		w.Write(&fsm.PutSettings{Closing: &fsm.ClosingChange{PerSecond: new(uint32(5000))}})
		w.rebalance()
		share := 3 * n / 4
		w.want(fsm.RebalanceDone, "", 1, share)
		w.wantNear(share, share, share, share)
		w.t.Logf("closed %d of an excess of %d", len(w.closed), share)
	})
}

// No gateway is more than 5 % above its share here.
func TestFillsOneGatewayAmongMany(t *testing.T) {
	play(t, append(slices.Repeat([]int{60}, 29), 0), func(w *world) {
		w.rebalance()
		w.wantNear(slices.Repeat([]int{58}, 30)...)
	})
}

func TestOtherArrivalsDoNotHideReturns(t *testing.T) {
	play(t, oneEmpty, func(w *world) {
		w.choose = func(from *host) *host {
			w.hosts[3].addDevices("new", 1, session.Info{})
			return from
		}
		time.Sleep(time.Minute)
		w.rebalance()
		w.want(fsm.RebalanceStopped, "knows gateway gw-4", 20, 20)
	})
}

func TestRoundRobinNeedsConsent(t *testing.T) {
	play(t, oneEmpty, func(w *world) {
		turn := 0
		w.choose = func(*host) *host { turn++; return w.hosts[turn%4] }
		w.rebalance()
		w.want(fsm.RebalanceStopped, "--rebalance-max-returns", 20, 30)
		clear(w.closed)
		w.set(fsm.RebalanceChange{MaxReturns: new(uint8(90))})
		w.rebalance()
		w.want(fsm.RebalanceDone, "", 900, 1200)
	})
}

func TestWaitsForSlowStart(t *testing.T) {
	play(t, oneEmpty, func(w *world) {
		w.choose = sendBack
		time.AfterFunc(time.Minute, func() { w.lockFor(func() { w.choose = w.chooseEmptiest }) })
		w.rebalance()
		w.want(fsm.RebalanceDone, "", 285, 310)
	})
}

func TestStopsIfDevicesStayAway(t *testing.T) {
	play(t, oneEmpty, func(w *world) {
		w.choose = func(*host) *host { return nil }
		w.rebalance()
		w.want(fsm.RebalanceStopped, "only 0 of 10", 10, 10)
	})
}

func TestCountsDevicesWithChangingIDs(t *testing.T) {
	play(t, []int{60, 0}, func(w *world) {
		w.newKeys, w.choose = true, sendBack
		w.rebalance()
		w.want(fsm.RebalanceStopped, "sends devices back", 30, 30)
		w.choose = w.chooseEmptiest
		w.rebalance()
		w.wantNear(30, 30)
	})
}

func TestChoiceOfDevices(t *testing.T) {
	play(t, []int{10, 0}, func(w *world) {
		h := w.hosts[0]
		h.addDevices("clean", 10, session.Info{KeepAlive: 60, Clean: true})
		h.addDevices("sleeper", 30, session.Info{KeepAlive: 3600})
		h.addDevices("endless", 30, session.Info{})
		h.addDevices("reassigned", 30, session.Info{KeepAlive: 60})
		w.start()
		w.leadFor(0, time.Second)
		for key := range w.closed {
			if !strings.HasPrefix(string(key), "dev") {
				w.t.Errorf("%s was closed before the persistent sessions", key)
			}
		}
		w.leadFor(0, time.Hour)
		w.want(fsm.RebalanceStopped, "excess of 35", 20, 20)
	})
}

func TestWaitsAndOutlivesItsLeader(t *testing.T) {
	play(t, oneEmpty, func(w *world) {
		w.start()
		w.silent = w.hosts[2]
		w.leadFor(0, 10*time.Second)
		w.silent = nil
		w.Write(&fsm.PutSettings{Closing: &fsm.ClosingChange{Stopped: new(true)}})
		w.leadFor(0, 10*time.Second)
		w.want(fsm.RebalanceRunning, "", 0, 0)
		w.Write(&fsm.PutSettings{Closing: &fsm.ClosingChange{Stopped: new(false)}})
		w.leadFor(0, 15*time.Second)
		w.want(fsm.RebalanceRunning, "", 50, 200)
		w.leadFor(1, time.Hour)
		w.want(fsm.RebalanceDone, "", 285, 300)
	})
}

func TestStandingSettingHeedsAnOperatorsStop(t *testing.T) {
	play(t, oneEmpty, func(w *world) {
		w.set(fsm.RebalanceChange{Auto: new(true)})
		w.start()
		time.AfterFunc(time.Second, func() {
			w.Write(&fsm.ChangeRebalance{ID: w.Topology().Rebalance.ID, State: fsm.RebalanceCancelled, Millis: time.Now().UnixMilli()})
			w.set(fsm.RebalanceChange{WarmUp: new(uint16(1))})
		})
		w.leadFor(0, time.Hour)
		w.want(fsm.RebalanceCancelled, "", 10, 10)
	})
}

func TestStandingSettingRestsAfterAFailure(t *testing.T) {
	play(t, oneEmpty, func(w *world) {
		wantAlarm := func(on bool) {
			if (w.alarm != "") != on {
				w.t.Errorf("the alarm is %q", w.alarm)
			}
		}
		w.choose = sendBack
		go w.leadFor(0, 24*time.Hour)
		time.Sleep(time.Hour)
		w.want("", "", 0, 0)
		w.set(fsm.RebalanceChange{Auto: new(true)})
		time.Sleep(time.Hour)
		w.want(fsm.RebalanceStopped, "sends devices back", 20, 20)
		w.lockFor(func() { wantAlarm(true); clear(w.closed); w.choose = w.chooseEmptiest })
		time.Sleep(restAfterStop)
		w.want(fsm.RebalanceDone, "", 285, 300)
		w.lockFor(func() { wantAlarm(false) })
	})
}

func TestShares(t *testing.T) {
	play(t, []int{90, 30, 0}, func(w *world) {
		wantShares := func(want ...int) {
			w.t.Helper()
			var got []int
			for _, g := range w.hosts[0].ReportBalance(w.t.Context(), false).Gateways {
				got = append(got, g.Share)
			}
			if !slices.Equal(got, want) {
				w.t.Errorf("the shares are %v, want %v", got, want)
			}
		}
		w.hosts[0].MaxSessions *= 2
		w.hosts[2].enterZone("b")
		wantShares(60, 60, 0)
		w.set(fsm.RebalanceChange{AcrossZones: new(true)})
		wantShares(40, 40, 40)
		for _, h := range w.hosts {
			h.Sized = true
		}
		wantShares(60, 30, 30)
		w.set(fsm.RebalanceChange{SetExclude: true, Exclude: []string{"gw-3"}})
		wantShares(80, 40)
	})
}
