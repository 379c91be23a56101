//go:build integration && linux

package upgrading

import (
	"crypto/tls"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

var sessions = flag.Int("sessions", 9000, "sessions in all: a multiple of 3, at least 300")

func TestUpgradesDisconnectNobody(t *testing.T) {
	w := newWorld(t)
	devices := w.connectDevices(*sessions, w.gateways...)
	const busy = 30 // one for each gateway, transport and MQTT version; their messages meet every hand-over
	stopBusy, stopOthers := w.startTraffic(devices[:busy], 1000), w.startTraffic(devices[busy:], 1000)
	for round := range 10 {
		for _, g := range w.gateways {
			u := w.upgrade(g, w.gateways[round%3])
			w.expectConnected(devices)
			w.expectNoEvents()
			if u.Kept != *sessions/3 || len(u.NotKept) > 0 {
				t.Fatalf("upgrade %d of %s: %+v", round+1, g.name, u)
			}
			t.Logf("upgrade %d of %s took %s", round+1, g.name, u.Ended.Sub(u.Started))
		}
		for _, g := range w.gateways {
			w.awaitProcesses(g, g.program)
		}
	}
	w.awaitFleet()
	stopBusy()
	stopOthers()
	w.finishTraffic(devices)
	logs := w.expectOneConnect(devices)
	paths, messages := map[string]int{}, 0
	for _, d := range devices {
		paths[fmt.Sprint(d.transport.name, " to broker ", logs[d.id].broker)]++
		messages += logs[d.id].publishes
	}
	t.Logf("%d messages; sessions: %v", messages, paths)
	if len(paths) != len(transports)*len(w.brokers) {
		t.Error("not every transport was tried with every broker")
	}

	// The judges must notice a real disconnect. Its events also come after any that the upgrades caused.
	dropped := devices[:busy]
	for _, d := range dropped {
		d.conn.Close()
	}
	w.awaitEvents("device.offline", dropped)
	w.expectNoEvents()
	w.await("the wills of dropped devices", func() error {
		logs := w.readBrokerLogs()
		for _, d := range dropped {
			if logs[d.id].wills != 1 {
				return fmt.Errorf("%s: %+v", d.id, logs[d.id])
			}
		}
		return nil
	})
}

// expectOneConnect checks that the brokers logged one CONNECT, no will and each message once for every device.
func (w *world) expectOneConnect(devices []*device) map[string]logged {
	w.t.Helper()
	logs := w.readBrokerLogs()
	for _, d := range devices {
		if l := logs[d.id]; l.connects != 1 || l.wills != 0 || int64(l.publishes) != d.sent.Load() {
			w.t.Fatalf("%s sent %d messages, and the brokers logged %+v", d.id, d.sent.Load(), l)
		}
	}
	return logs
}

// Devices that come or go in the middle of an upgrade are served at the first attempt, and reported once.
func TestDevicesComeAndGoDuringUpgrades(t *testing.T) {
	w := newWorld(t)
	g := w.gateways[0]
	devices := w.connectDevices(300, g)
	left := 0
	stop := w.repeat(func() {
		if t.Failed() {
			return
		}
		d, err := w.connectDevice(g, transports[len(devices)%len(transports)], len(devices))
		if err != nil {
			t.Error(err)
			return
		}
		devices = append(devices, d)
		devices[left].conn.Close()
		left++
	})
	for i := range 6 {
		w.upgrade(g, w.gateways[i%3])
	}
	stop()
	w.finishTraffic(devices[left:])
	w.expectOneConnect(devices[left:])
	w.awaitEvents("device.online", devices[300:])
	w.awaitEvents("device.offline", devices[:left])
	w.expectNoEvents()
}

// What the command line predicts and reports is what happens to the devices.
func TestUpgradeCommandTellsTheTruth(t *testing.T) {
	w := newWorld(t)
	g, other := w.gateways[0], w.gateways[1]
	kept := w.connectDevices(10, g)
	unmovable, err := w.connectDevice(g, transport{"standard", listenerWithoutHandOver, tls.VersionTLS13}, 1)
	w.must(err)
	expectCounts := func(n int, others []client.SessionGroup) {
		t.Helper()
		if n != len(kept) || len(others) != 1 || others[0].Sessions != 1 || !strings.Contains(others[0].Reason, "hand_over") {
			t.Errorf("kept %d, not kept %+v", n, others)
		}
	}
	res, err := w.runUpgrade(g, other, "--dry-run")
	w.must(err)
	expectCounts(res.Plan.Kept, res.Plan.NotKept)

	w.must(os.Remove(g.program))
	for _, flag := range []string{"--dry-run", "--dry-run=false", "--status"} {
		if _, err := w.runUpgrade(g, other, flag); err == nil || !strings.Contains(err.Error(), "no such file") {
			t.Errorf("%s without a program: %v", flag, err)
		}
	}
	w.finishTraffic(append(kept, unmovable))

	w.install(g)
	w.kill(w.gateways[2])
	if res, err = w.runUpgrade(g, other, "--dry-run"); err != nil || !strings.Contains(res.Warning, "quorum") {
		t.Errorf("dry run with a dead voter: %+v, %v", res, err)
	}
	u := w.upgrade(g, g)
	expectCounts(u.Kept, u.NotKept)
	await.True(t, "the end of the session that cannot move", unmovable.hasEnded)
	w.finishTraffic(kept)
	w.expectOneConnect(kept)
	w.await("the quorum to return", func() error {
		_, err := g.api.PutDevice(w.ctx, "late", client.DevicePut{Cluster: "plain"}, client.WriteOptions{})
		return err
	})
}
