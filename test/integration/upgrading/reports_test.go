//go:build integration && linux

package upgrading

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// fleets lists the releases of the gateways. Tests upgrade the first gateway and look from the middle one.
// Level 5 has no session directory, and level 6 has one.
var fleets = map[string][]release{
	"one":            {current},
	"three":          {current, current, current},
	"one of level 5": {current, current, level5},
	"two of level 5": {current, level5, level5},
	"two of level 6": {current, level6, level6},
}

// inEachFleet runs a test with the gateway to upgrade, and the one to look from.
func inEachFleet(t *testing.T, test func(w *world, g, via *gateway)) {
	t.Parallel()
	for name, releases := range fleets {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorldOf(t, releases...)
			test(w, w.gateways[0], w.gateways[len(releases)/2])
		})
	}
}

func (w *world) connectNumber(g *gateway, number int) []*device {
	d, err := w.connectDevice(g, transports[0], number)
	w.must(err)
	return []*device{d}
}

// beginUpgrade returns the successor's PID once a phase has begun, and a function that waits for the outcome.
func (w *world) beginUpgrade(g *gateway, phase string) (pid int, expect func(state string)) {
	res, err := g.api.UpgradeGateway(w.ctx, g.id)
	w.must(err)
	line := regexp.MustCompile(res.Upgrade.ID + `\W+phase\W+` + phase + `\W+pid\W+(\d+)`)
	await.True(w.t, "the phase "+phase, func() bool {
		log, _ := os.ReadFile(filepath.Join(w.dir, g.name+".log"))
		if found := line.FindSubmatch(log); found != nil {
			pid, _ = strconv.Atoi(string(found[1]))
		}
		return pid != 0
	})
	return pid, func(state string) {
		if u, err := g.api.AwaitUpgrade(w.ctx, g.id, res.Upgrade.ID, time.Minute); err != nil || u.State != state {
			w.t.Fatalf("%+v, %v", u, err)
		}
		w.awaitProcesses(g, g.program)
	}
}

// splitGateway returns while both processes serve. An unfinished CONNECT delays the commit until expect is called.
func (w *world) splitGateway(g *gateway) (pid int, expect func(state string)) {
	slow, err := w.dial(g, transports[0])
	w.must(err)
	_, err = slow.Write([]byte{connect})
	w.must(err)
	pid, outcome := w.beginUpgrade(g, "sessions")
	return pid, func(state string) { slow.Close(); outcome(state) }
}

// expectOnlyOffline disconnects the devices. Their events come after any that an upgrade has caused.
func (w *world) expectOnlyOffline(devices []*device) {
	w.t.Helper()
	w.finishTraffic(devices)
	w.expectNoEvents()
	for _, d := range devices {
		d.conn.Close()
	}
	w.awaitEvents("device.offline", devices)
	w.expectNoEvents()
}

func (w *world) connectUnmovable(g *gateway) []*device {
	d, err := w.connectDevice(g, transport{"standard", listenerWithoutHandOver, tls.VersionTLS13}, 1)
	w.must(err)
	w.awaitEvents("device.online", []*device{d})
	return []*device{d}
}

func TestQueuedEventsOutliveUpgrades(t *testing.T) {
	inEachFleet(t, func(w *world, g, _ *gateway) {
		kept, unmovable := w.connectDevices(10, g), w.connectUnmovable(g)
		w.webhook.down.Store(true)
		queued := w.connectNumber(g, 100)
		kept[0].conn.Close()
		w.upgrade(g, g)
		w.upgrade(g, g)
		w.webhook.down.Store(false)
		w.awaitEvents("device.online", queued)
		w.awaitEvents("device.offline", append(unmovable, kept[0]))
		w.expectOnlyOffline(append(queued, kept[1:]...))
	})
}

// All gateways upgrade at the same time, and one of them gets a new receiver.
func TestOnlyANewReceiverHearsOfKeptSessions(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	announced, others := w.connectDevices(10, w.gateways[0]), w.connectDevices(10, w.gateways[1:]...)
	file := filepath.Join(w.dir, "gw-1.yaml")
	config, err := os.ReadFile(file)
	w.must(err)
	w.must(os.WriteFile(file, bytes.Replace(config, []byte(`", secret_file`), []byte(`/new", secret_file`), 1), 0o600))
	for _, g := range w.gateways {
		w.install(g)
		w.must(syscall.Kill(g.firstPID, syscall.SIGUSR2))
	}
	for _, g := range w.gateways {
		w.awaitProcesses(g, g.program)
	}
	w.awaitEvents("device.online", announced)
	w.expectOnlyOffline(append(announced, others...))
}

// The successor hangs until upgrade.timeout, which is longer than gossip waits.
func TestHangingSuccessorCausesNoEvent(t *testing.T) {
	inEachFleet(t, func(w *world, g, _ *gateway) {
		kept, file := w.connectDevices(10, g), filepath.Join(w.dir, g.name, "gateway-id")
		w.must(os.Rename(file, file+".real"))
		w.must(syscall.Mkfifo(file, 0o600))
		_, expect := w.beginUpgrade(g, "load")
		pipe, err := os.OpenFile(file, os.O_WRONLY, 0) // returns when the successor reads
		w.must(err)
		defer pipe.Close()
		w.must(os.Rename(file+".real", file))
		kept[0].conn.Close()
		late := w.connectNumber(g, 100)
		w.awaitEvents("device.online", late)
		expect(client.UpgradeFailed)
		w.awaitFleet()
		w.awaitEvents("device.offline", kept[:1])
		w.expectOnlyOffline(append(late, kept[1:]...))
	})
}

func TestCrashedSuccessorsDevicesGoOffline(t *testing.T) {
	inEachFleet(t, func(w *world, g, _ *gateway) {
		devices := append(w.connectDevices(10, g), w.connectUnmovable(g)...)
		pid, expect := w.splitGateway(g)
		late := w.connectNumber(g, 100)
		w.awaitEvents("device.online", late)
		w.must(syscall.Kill(pid, syscall.SIGKILL))
		expect(client.UpgradeFailed)
		var kept []*device
		for _, d := range devices {
			d.write(pingreq)
			select {
			case <-d.pongs:
				kept = append(kept, d)
			case <-d.ended:
				late = append(late, d)
			}
		}
		w.awaitEvents("device.offline", late)
		w.expectOnlyOffline(kept)
	})
}

func TestCrashedOldProcessCausesAReset(t *testing.T) {
	inEachFleet(t, func(w *world, g, _ *gateway) {
		w.connectUnmovable(g)
		_, expect := w.splitGateway(g)
		late := w.connectNumber(g, 100)
		w.awaitEvents("device.online", late)
		w.must(syscall.Kill(g.firstPID, syscall.SIGKILL))
		expect(client.UpgradeDone)
		w.awaitEvents("gateway.reset", []*device{{id: g.name}})
		w.awaitEvents("device.online", late)
	})
}

func TestCommandsAndListsWhileSplit(t *testing.T) {
	inEachFleet(t, func(w *world, g, via *gateway) {
		w.changeClusters(func(s *client.ClusterSpec) { s.Channel = &client.ChannelSpec{Kind: "mqtt", Topic: "cmd/{key}"} })
		unmovable := w.connectUnmovable(g)[0]
		valve, err := harness.ConnectDevice(w.ctx, harness.DeviceOptions{
			Address: loopback(g.ports[listenerPlain]), ClientID: "valve", CleanStart: true, Subscribe: []string{"cmd/valve"},
		})
		w.must(err)
		defer valve.Kill()
		var sent, listed []string
		check := func(id string, sessions int) {
			sent = append(sent, id)
			for _, id := range sent {
				w.await("the command "+id, func() error { // the binding, or a connection to the API, may be missing
					res, err := g.api.SendCommand(w.ctx, "valve", client.Command{ID: id, Payload: &id})
					if res.Outcome == client.OutcomeOffline {
						w.t.Fatalf("%+v", res)
					} else if res.Outcome == client.OutcomeRejected {
						return fmt.Errorf("%+v", res)
					}
					return err
				})
			}
			w.await("a complete list", func() error {
				page, err := via.api.SessionPage(w.ctx, client.SessionQuery{})
				if err != nil || page.Partial {
					return fmt.Errorf("%+v, %v", page, err)
				}
				for _, s := range page.Items {
					listed = append(listed, s.ID)
				}
				if slices.Sort(listed); len(page.Items) != sessions || len(slices.Compact(slices.Clone(listed))) != 2 {
					w.t.Fatalf("%s: %+v after %v", id, page.Items, listed)
				}
				return nil
			})
		}
		check("before", 2)
		_, expect := w.splitGateway(g)
		check("split", 2)
		expect(client.UpgradeDone)
		<-unmovable.ended
		check("after", 1)
		_, err = valve.Await(w.ctx, func(m harness.Message) bool { return string(m.Payload) == "after" })
		if got := valve.Received(); err != nil || len(got) != len(sent) {
			w.t.Errorf("sent %v, received %v, %v", sent, got, err)
		}
	})
}

// A device connects at another broker while its session is on the way to the successor.
func TestTakeoverWhileSplit(t *testing.T) {
	inEachFleet(t, func(w *world, g, via *gateway) {
		connectAt := func(g *gateway, cluster string) *harness.Device {
			w.await("the record", func() error {
				put := client.DevicePut{Cluster: cluster}
				_, err := g.api.PutDevice(w.ctx, "twin", put, client.WriteOptions{})
				return err
			})
			d, err := harness.ConnectDevice(w.ctx, harness.DeviceOptions{Address: loopback(g.ports[0]), ClientID: "twin"})
			w.must(err)
			w.t.Cleanup(d.Kill)
			return d
		}
		older := connectAt(g, "plain")
		_, expect := w.splitGateway(g)
		newer := connectAt(via, "secure")
		await.True(w.t, "the end of the older session", func() bool { return isClosed(older.Done()) })
		expect(client.UpgradeDone)
		w.must(newer.Publish(w.ctx, harness.Message{Topic: "alive", QoS: 1}))
	})
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (w *world) changeClusters(change func(*client.ClusterSpec)) {
	for _, name := range []string{"plain", "secure"} {
		c, err := w.gateways[0].api.Cluster(w.ctx, name)
		w.must(err)
		change(&c.Spec)
		_, err = w.gateways[0].api.PutCluster(w.ctx, name, c.Spec, client.WriteOptions{WaitAll: true})
		w.must(err)
	}
}
