//go:build integration

package integration

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
	"github.com/turnout-mqtt/turnout/test/harness/fleet"
)

// sleeper is an operator, a backend and the device "pump", which is asleep whenever it moves.
type sleeper struct {
	t            *testing.T
	gateways     []*fleet.Gateway
	applications string // address of the listener
}

const pumpCommands, pumpConfig = "devices/pump/cmd", "devices/pump/config"

func startSleeper(t *testing.T, gateways int) *sleeper {
	binary(t)
	f, err := fleet.New(fleet.Options{Gateways: gateways, Dir: t.TempDir(), Applications: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close(context.Background()) })
	if err := f.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return &sleeper{t, f.Gateways(), f.Gateways()[0].Applications()}
}

// expect repeats a command until its output has one of the texts.
func (s *sleeper) expect(command string, texts ...string) {
	s.t.Helper()
	await.Nil(s.t, command, func() error {
		cmd := exec.Command(binary(s.t), strings.Fields(command)...)
		cmd.Env = []string{"TURNOUT_URL=" + s.gateways[0].URL()}
		out, err := cmd.CombinedOutput()
		if !slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(string(out), text) }) {
			time.Sleep(100 * time.Millisecond) // each try is a process
			return fmt.Errorf("%q (%v) lacks %q", out, err, texts)
		}
		return nil
	})
}

func (s *sleeper) addCluster(name, flags string) {
	s.t.Helper()
	s.expect("cluster add "+name+" --wait all --channel mqtt --topic devices/{key}/cmd "+flags, "added", "exists")
	s.expect("cluster node list "+name, " up ")
}

func (s *sleeper) wake(subscribe ...string) *harness.Device {
	address := s.gateways[len(s.gateways)-1].MQTT()
	return connectClient(s.t, harness.DeviceOptions{Address: address, ClientID: "pump", Subscribe: subscribe})
}

func (s *sleeper) awaitPayloads(d *harness.Device, payloads ...string) {
	s.t.Helper()
	for _, want := range payloads {
		await.True(s.t, d.ClientID()+" receives "+want, func() bool {
			return slices.ContainsFunc(d.Received(), func(m harness.Message) bool { return string(m.Payload) == want })
		})
	}
}

// awaitConfig checks the retained message at a broker itself.
func (s *sleeper) awaitConfig(broker, want string) {
	s.t.Helper()
	o := harness.DeviceOptions{Address: broker, ClientID: "reader", CleanStart: true, Subscribe: []string{pumpConfig}}
	s.awaitPayloads(connectClient(s.t, o), want)
}

// sleepAndMove starts move 1 when the device has left.
func (s *sleeper) sleepAndMove(pump *harness.Device) {
	s.t.Helper()
	pump.Disconnect()
	s.expect("move start --from west --to east --dry-run --output json", `"connected": 0`)
	s.expect("move start --from west --to east --wait all", "started", "move 1", "nothing to move")
	s.awaitHome("east")
	s.expect("move show 1", "done")
}

func (s *sleeper) awaitHome(cluster string) {
	s.t.Helper()
	for _, g := range s.gateways {
		await.True(s.t, "the record at "+g.Name, func() bool {
			d, err := g.API().Device(s.t.Context(), "pump")
			return err == nil && d.Cluster == cluster
		})
	}
}

func TestMessagesWaitForASleepingDevice(t *testing.T) {
	t.Parallel()
	s, west, east := startSleeper(t, 3), startMosquittoWithACL(t, "#"), startMosquittoWithACL(t, "#")
	s.addCluster("west", "--carry-sessions --node n="+west)
	s.addCluster("east", "--node n="+east)
	s.expect("device assign pump west --wait all", "assigned")
	pump := s.wake(pumpCommands)
	s.expect("move start --from west --to east --dry-run", "a revert would lose sessions")
	s.expect("cluster set east --carry-sessions --wait all", "changed")
	s.sleepAndMove(pump)

	backend := connectClient(t, harness.DeviceOptions{Address: s.applications, ClientID: "backend", CleanStart: true})
	publishRetained(t, backend, pumpConfig, "first")
	queued := harness.Message{Topic: pumpCommands, Payload: []byte("a"), QoS: 1}
	if err := backend.Publish(t.Context(), queued); err != nil {
		t.Fatal(err)
	}
	s.expect("device command pump --payload b", "outcome  offline")
	s.expect("move show 1", "1 device: the device has not connected since")
	s.expect("cluster remove west", "of 1 device wait in cluster west")

	pump = s.wake()
	s.awaitPayloads(pump, "a", "b")
	s.awaitConfig(east, "first")
	s.expect("move show 1", "1 carried, 0 waiting, 0 not carried")
	pump.Disconnect()

	publishRetained(t, backend, pumpConfig, "second")
	s.expect("move revert 1", "revert", "return")
	s.awaitHome("west")
	s.expect("device command pump --payload c", "outcome  offline")
	pump = s.wake()
	s.awaitPayloads(pump, "c")
	s.awaitConfig(west, "second")
	s.expect("move show 1", "1 carried, 0 waiting, 0 not carried")
	if first := pump.Received()[0]; string(first.Payload) != "c" {
		t.Errorf("the revert delivered the old message %q", first.Payload)
	}

	pump.Disconnect()
	s.expect("device assign pump east", "assigned")
	s.expect("cluster remove west", "of 1 device wait in cluster west")
	s.expect("cluster remove west --force", "removed", "no such cluster")
}

// The device subscribed before it came through a gateway, so only the broker knows its subscriptions.
func TestRabbitMQListsSubscriptions(t *testing.T) {
	rabbit, err := harness.RabbitMQ(t.Context(), harness.RabbitMQOptions{Dir: t.TempDir(), Nodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(rabbit.Close)
	t.Setenv("RABBIT", harness.RabbitMQCredential)
	n := rabbit.Nodes[0]
	s := startSleeper(t, 1)
	s.addCluster("west",
		fmt.Sprintf("--credential env:RABBIT --management-url %s --node %s=%s", n.ManagementURL, n.Name, n.Address))
	s.carryUnnotedSession(n.Address, "could not be listed")
}

// carryUnnotedSession moves a device out of west, which has an API and does not carry sessions yet.
func (s *sleeper) carryUnnotedSession(west, retainedOutcome string) {
	east := startMosquittoWithACL(s.t, "#")
	s.addCluster("east", "--node n="+east)
	s.expect("device assign pump west", "assigned")
	direct := harness.DeviceOptions{Address: west, ClientID: "pump", Subscribe: []string{"+/pump/cmd", pumpConfig}}
	connectClient(s.t, direct).Disconnect()
	pump := s.wake()
	publishRetained(s.t, pump, pumpConfig, "config")
	s.expect("move start --from west --to east --dry-run", "1 device will lose any subscriptions")
	s.expect("cluster set west --carry-sessions", "changed")
	s.sleepAndMove(pump)
	s.expect("device command pump --payload queued", "outcome  offline")
	pump = s.wake()
	s.awaitPayloads(pump, "queued")
	s.expect("move show 1", retainedOutcome)
	s.expect("device command pump --payload live", "accepted", "dispatched")
	s.awaitPayloads(pump, "live")
	s.awaitConfig(east, "config")
}
