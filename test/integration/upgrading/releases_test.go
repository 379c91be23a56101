//go:build integration && linux

package upgrading

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// release is a released commit. The zero value stands for the current code.
type release struct {
	commit          string
	upgradesInPlace bool
	unknownConfig   string // matches the parts of configTemplate that the release would refuse
}

const configSinceLevel6 = `, hand_over: true|.*role: application.*|upgrade: .*`

// The releases, by the highest feature level that they know. RELEASED in the Makefile has the same commits.
var (
	level3  = release{commit: "8ce4dff", unknownConfig: configSinceLevel6 + `|connect_wait: .*|webhook: .*`}
	level5  = release{commit: "ec9f4cc", unknownConfig: configSinceLevel6}
	level6  = release{commit: "71954ad", upgradesInPlace: true}
	current release
)

// findProgram returns the path of the release's program, and fails the test if make has not built it.
func (r release) findProgram(t testing.TB) string {
	path, err := filepath.Abs("../../../build/turnout-" + r.commit)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		t.Fatalf("run make build/turnout-%s first: %v", r.commit, err)
	}
	return path
}

func TestUpgradeFromReleases(t *testing.T) {
	t.Parallel()
	for _, r := range []release{level3, level5, level6} {
		t.Run(r.commit+" by restart", func(t *testing.T) { testUpgradeFrom(t, r, false) })
		if r.upgradesInPlace {
			t.Run(r.commit+" in place", func(t *testing.T) { testUpgradeFrom(t, r, true) })
		}
	}
}

// testUpgradeFrom upgrades three gateways under traffic, one after the other. Then new rules send the devices that the
// old release has recorded to the other cluster, and each device must get a command.
func testUpgradeFrom(t *testing.T, r release, inPlace bool) {
	t.Parallel()
	w := newWorldOf(t, r, r, r)
	w.addCommandChannels()
	meters, homes := make([]*harness.Device, 12), make([]string, 12)
	for i := range meters {
		meters[i] = w.connectMeter(i)
		w.await("the record of a meter", func() error {
			record, err := w.gateways[0].api.Device(w.ctx, meters[i].ClientID())
			homes[i] = record.Cluster
			return err
		})
	}
	for i, g := range w.gateways {
		if inPlace {
			w.upgradeUnderTraffic(g, i, func() { w.upgrade(g, g); w.awaitProcesses(g, g.program) })
		} else {
			w.upgradeUnderTraffic(w.gateways[(i+1)%3], i, func() { w.restartUpgraded(g) })
		}
	}
	for i, home := range homes {
		rule := client.Rule{Cluster: map[string]string{"plain": "secure", "secure": "plain"}[home]}
		if i%2 == 0 {
			rule.Match.Username = fmt.Sprint("user-", i)
		} else {
			rule.Match.Source = meterAddress(i).String()
		}
		w.await("a rule", func() error {
			_, err := w.gateways[0].api.PutRule(w.ctx, fmt.Sprint("rule-", i), rule, client.RuleWrite{})
			return err
		})
		w.await("a meter at its new cluster", func() error {
			meters[i].Disconnect()
			meters[i] = w.connectMeter(i)
			ids, err := w.brokers[map[string]int{"plain": 0, "secure": 1}[rule.Cluster]].ClientsSeen()
			if !slices.Contains(ids, meters[i].ClientID()) {
				return fmt.Errorf("meter %d has not reached %s: %v", i, rule.Cluster, err)
			}
			return nil
		})
	}
	for i, meter := range meters {
		w.expectCommand(meter, w.gateways[(i+1)%3])
	}
}

func (w *world) addCommandChannels() {
	for i, name := range []string{"plain", "secure"} {
		spec := client.ClusterSpec{
			Driver: "static", Addresses: map[string]string{"n": w.brokers[i].Address()},
			Channel: &client.ChannelSpec{Kind: "mqtt", Topic: "commands/{key}"},
		}
		_, err := w.gateways[0].api.PutCluster(w.ctx, name, spec, client.WriteOptions{})
		w.must(err)
	}
}

func meterAddress(i int) net.IP { return net.IPv4(127, 0, 1, byte(1+i)) }

// connectMeter connects a device that has a user name and a source address of its own.
func (w *world) connectMeter(i int) (meter *harness.Device) {
	id, dialer := fmt.Sprint("meter-", i), net.Dialer{LocalAddr: &net.TCPAddr{IP: meterAddress(i)}}
	w.await(id+" to connect", func() (err error) {
		meter, err = harness.ConnectDevice(w.ctx, harness.DeviceOptions{
			Address: loopback(w.gateways[i%3].ports[listenerPlain]), ClientID: id, Username: fmt.Sprint("user-", i),
			CleanStart: true, Subscribe: []string{"commands/" + id},
			Dial: func(ctx context.Context, to string) (net.Conn, error) { return dialer.DialContext(ctx, "tcp", to) },
		})
		return err
	})
	w.t.Cleanup(meter.Kill)
	return meter
}

// upgradeUnderTraffic checks that a device at g loses no message during an upgrade.
func (w *world) upgradeUnderTraffic(g *gateway, number int, upgrade func()) {
	busy := w.connectNumber(g, number)
	stop := w.startTraffic(busy, 200)
	upgrade()
	w.awaitFleet()
	stop()
	w.finishTraffic(busy)
	busy[0].conn.Close()
}

func (w *world) restartUpgraded(g *gateway) {
	w.must(syscall.Kill(g.firstPID, syscall.SIGTERM))
	w.await(g.name+" to exit", func() error {
		if _, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", g.firstPID)); err == nil {
			return fmt.Errorf("process %d runs", g.firstPID)
		}
		return nil
	})
	w.install(g)
	w.startProcess(g)
}

// expectCommand repeats the command, because records are written in the background.
func (w *world) expectCommand(meter *harness.Device, via *gateway) {
	w.await("a command at "+meter.ClientID(), func() error {
		if len(meter.Received()) > 0 {
			return nil
		}
		res, err := via.api.SendCommand(w.ctx, meter.ClientID(), client.Command{Payload: new("read")})
		return fmt.Errorf("%+v, %v", res, err)
	})
}
