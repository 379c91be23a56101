//go:build integration

package integration

import (
	"fmt"
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// existingFleet has 30 devices on a Mosquitto, in a cluster that does not carry sessions yet.
type existingFleet struct {
	*sleeper
	west, east string // addresses of the brokers
	devices    []*harness.Device
}

func startExistingFleet(t *testing.T) *existingFleet {
	f := &existingFleet{startSleeper(t, 2), startMosquittoWithACL(t, "#"), startMosquittoWithACL(t, "#"), nil}
	f.addCluster("west", "--node n="+f.west)
	f.addCluster("east", "--node n="+f.east)
	f.expect("policy set cluster west --wait all", "west")
	return f
}

// connectAll connects the devices, half of them with MQTT 5. An empty address means the gateways.
func (f *existingFleet) connectAll(address string, subscribe, present bool) {
	f.t.Helper()
	f.devices = nil
	for i := range 30 {
		o := harness.DeviceOptions{Address: address, ClientID: fmt.Sprint("pump-", i), Version: byte(4 + i%2)}
		if o.Version == 5 {
			o.SessionExpiry = 3600
		}
		if address == "" {
			o.Address = f.gateways[i/2%2].MQTT()
		}
		if subscribe {
			o.Subscribe = []string{"devices/" + o.ClientID + "/cmd", "all/#"}
		}
		d := connectClient(f.t, o)
		if f.devices = append(f.devices, d); d.SessionPresent() != present {
			f.t.Fatalf("%s got Session Present %v", o.ClientID, d.SessionPresent())
		}
	}
}

func (f *existingFleet) disconnectAll() {
	for _, d := range f.devices {
		d.Disconnect()
	}
}

// publishAll publishes at a broker itself, to each device and to all.
func (f *existingFleet) publishAll(broker, payload string) {
	f.t.Helper()
	backend := connectClient(f.t, harness.DeviceOptions{Address: broker, ClientID: "backend", CleanStart: true})
	defer backend.Disconnect()
	messages := []harness.Message{{Topic: "all/news", Payload: []byte(payload + " for all"), QoS: 1}}
	for _, d := range f.devices {
		messages = append(messages, harness.Message{Topic: "devices/" + d.ClientID() + "/cmd", Payload: []byte(payload), QoS: 1})
	}
	for _, m := range messages {
		if err := backend.Publish(f.t.Context(), m); err != nil {
			f.t.Fatal(err)
		}
	}
}

// moveAll moves the devices while they sleep. Each must get its queue, and later messages at the new broker.
func (f *existingFleet) moveAll(subscribe, present bool) {
	f.t.Helper()
	f.disconnectAll()
	f.expect("move start --from west --to east --dry-run --output json", `"connected": 0`)
	f.publishAll(f.west, "queued")
	f.expect("move start --from west --to east --wait all", "started", "move 1", "nothing to move")
	f.expect("move show 1", "0 carried, 30 waiting")
	f.expect("cluster set east --carry-sessions --wait all", "changed") // so every gateway has the move
	f.connectAll("", subscribe, present)
	f.expect("move show 1", "30 carried, 0 waiting, 0 not carried")
	f.publishAll(f.east, "live")
	for _, d := range f.devices {
		f.awaitPayloads(d, "queued", "queued for all", "live", "live for all")
	}
}

// adoptOldSessions gives the devices sessions that began before Turnout, and turns the setting on.
func (f *existingFleet) adoptOldSessions(subscribe bool) {
	f.t.Helper()
	f.connectAll(f.west, true, false)
	f.disconnectAll()
	f.connectAll("", subscribe, true)
	f.expect("cluster set west --carry-sessions --wait all", "changed")
	f.expect("move start --from west --to east --dry-run", "30 devices may lose unknown subscriptions in cluster west")
	f.expect("move start --from west --to east --dry-run", `"turnout cluster set west --device-subscriptions`)
}

func TestExistingFleetIsCarried(t *testing.T) {
	t.Parallel()
	t.Run("learned", func(t *testing.T) {
		t.Parallel()
		f := startExistingFleet(t)
		f.connectAll("", true, false)
		f.expect("move start --from west --to east --dry-run", "30 devices will lose any subscriptions")
		f.expect("cluster set west --carry-sessions --wait all", "changed")
		f.moveAll(false, true)
	})
	t.Run("stated", func(t *testing.T) {
		t.Parallel()
		f := startExistingFleet(t)
		f.adoptOldSessions(false)
		f.expect("cluster set west --device-subscriptions devices/{key}/cmd,,all/#", "is empty")
		f.expect("cluster set west --device-subscriptions devices/{key}/cmd,all/# --wait all", "changed")
		f.expect("cluster show west", "devices/{key}/cmd, all/#")
		f.expect("export", "all/#")
		f.moveAll(false, true)
	})
	t.Run("repeated at each CONNECT", func(t *testing.T) {
		t.Parallel()
		f := startExistingFleet(t)
		f.adoptOldSessions(true)
		f.moveAll(true, false)
	})
}
