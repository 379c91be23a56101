//go:build integration

package integration

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// share returns when a gateway has subscribed at all members.
func (w *world) share(filter string) {
	w.t.Helper()
	w.turnout("topic", "share", filter, "--wait", "all")
	w.awaitShare(filter, "running")
}

func (w *world) awaitShare(filter, state string) (topic client.SharedTopic) {
	w.t.Helper()
	w.eventually(filter+" to be "+state, func() (bool, string) {
		var err error
		topic, err = w.admin.SharedTopic(w.ctx, filter)
		return topic.State == state, fmt.Sprint(topic, err)
	})
	return topic
}

// connectAt connects a client to a broker itself, so that no fault of a gateway disturbs it.
func (w *world) connectAt(b *broker, id string, filters ...string) *harness.Device {
	w.t.Helper()
	return w.connectPaho(harness.DeviceOptions{
		Address: b.server.Address(), ClientID: id, Version: 5, CleanStart: true, Subscribe: filters,
	})
}

func (w *world) publish(d *harness.Device, topic, payload string, retain bool) {
	w.t.Helper()
	if err := d.Publish(w.ctx, harness.Message{Topic: topic, Payload: []byte(payload), QoS: 1, Retain: retain}); err != nil {
		w.t.Fatalf("%s publishes on %s: %v", d.ClientID(), topic, err)
	}
}

func listOnTopic(d *harness.Device, topic string) (payloads []string) {
	for _, m := range d.Received() {
		if m.Topic == topic {
			payloads = append(payloads, string(m.Payload))
		}
	}
	return payloads
}

func (w *world) awaitPayload(d *harness.Device, topic, payload string) {
	w.t.Helper()
	w.eventually(fmt.Sprintf("%q on %s at %s", payload, topic, d.ClientID()), func() (bool, string) {
		got := listOnTopic(d, topic)
		return slices.Contains(got, payload), fmt.Sprint(got)
	})
}

func countTo(n int) (numbers []string) {
	for i := range n {
		numbers = append(numbers, strconv.Itoa(i))
	}
	return numbers
}

func TestSharedTopicsArriveOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, filter := range []string{"groups/#", "groups/+/light", "devices/+/inbox"} {
		w.share(filter)
	}
	var lamps []*harness.Device
	for i, key := range []string{"west-1", "west-2", "east-1", "east-2"} {
		w.pinToNamesake(key)
		lamps = append(lamps, w.connectPaho(harness.DeviceOptions{
			Address: loopback(w.gateways[i%3].mqtt), ClientID: key, Version: byte(4 + i%2), CleanStart: true,
			Subscribe: []string{"groups/#", "devices/+/inbox"},
		}))
	}
	backend := w.connectApplication("backend", 4, 1, "groups/#", "devices/+/inbox")
	workers := []*harness.Device{
		w.connectApplication("worker-1", 5, 0, "$share/g/groups/#"), w.connectApplication("worker-2", 5, 2, "$share/g/groups/#"),
	}
	w.awaitLegs("backend", 4)
	numbers := countTo(50)
	for _, n := range numbers {
		w.publish(lamps[1], "groups/hall/light", n, false)
		w.publish(lamps[1], "devices/east-2/inbox", n, false)
		w.publish(backend, "groups/news", n, false)
	}
	for _, d := range append(slices.Clone(lamps), backend) {
		w.awaitPayload(d, "groups/hall/light", "49")
		w.awaitPayload(d, "groups/news", "49")
	}
	w.awaitPayload(lamps[3], "devices/east-2/inbox", "49")
	for _, d := range lamps { // a copy that came back from any member would arrive before these
		w.publish(d, "groups/end", d.ClientID(), false)
	}
	for i, d := range append(slices.Clone(lamps), backend) {
		for _, sender := range lamps {
			w.awaitPayload(d, "groups/end", sender.ClientID())
		}
		want := map[string][]string{"groups/hall/light": numbers, "groups/news": numbers, "devices/east-2/inbox": numbers}
		if i == 0 || i == 2 { // neither the origin nor the device's broker
			want["devices/east-2/inbox"] = nil
		}
		for topic, payloads := range want {
			if got := listOnTopic(d, topic); !slices.Equal(got, payloads) {
				t.Errorf("%s got %v on %s", d.ClientID(), got, topic)
			}
		}
	}
	w.eventually("each message once in the group", func() (bool, string) {
		got := slices.Concat(listOnTopic(workers[0], "groups/news"), listOnTopic(workers[1], "groups/news"))
		return slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(numbers))), fmt.Sprint(got)
	})
}

func TestSharedTopicOutlivesItsGateway(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.share("groups/#")
	sender, lamp := w.connectAt(w.brokers["west"][0], "switch"), w.connectAt(w.brokers["east"][1], "lamp", "groups/#")
	findCarrier := func() *gateway {
		name := w.awaitShare("groups/#", "running").Gateway
		return w.gateways[slices.IndexFunc(w.gateways, func(g *gateway) bool { return g.name == name })]
	}
	numbers := countTo(300) // fewer than a broker queues
	sendDuring := func(topic string, fault func()) []string {
		var faulting sync.WaitGroup
		for i, n := range numbers {
			if w.publish(sender, topic, n, false); i == 50 {
				faulting.Go(fault)
			}
			time.Sleep(2 * time.Millisecond)
		}
		faulting.Wait()
		w.awaitPayload(lamp, topic, "299")
		return listOnTopic(lamp, topic)
	}
	wantAll := func(got []string) {
		t.Helper()
		if missing := slices.DeleteFunc(slices.Clone(numbers), func(n string) bool { return slices.Contains(got, n) }); len(missing) > 0 {
			t.Errorf("the lamp lacks %v", missing)
		}
	}

	g := findCarrier()
	wantAll(sendDuring("groups/killed", func() { _ = g.process.Kill9() }))
	g.start(w)
	g.waitReady(w)
	g = findCarrier()
	wantAll(sendDuring("groups/frozen", func() { _ = g.process.Pause() }))
	_ = g.process.Continue()
	g = findCarrier()
	wantAll(sendDuring("groups/stopped", func() { _ = g.process.Stop(w.ctx) }))
}

func TestSharedTopicWithADeadMember(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	origin, dead := w.brokers["west"][0], w.brokers["east"][0]
	sender, lamp := w.connectAt(origin, "switch"), w.connectAt(w.brokers["east"][1], "lamp", "groups/#")
	w.publish(sender, "groups/older", "kept", true)
	w.share("groups/#")
	w.awaitPayload(lamp, "groups/older", "kept")

	_ = dead.server.Kill9()
	w.publish(sender, "groups/scene", "night", true)
	w.awaitPayload(lamp, "groups/scene", "night")
	w.awaitAlarm("shared_topic_member", "east/east-1")
	w.awaitAlarm("shared_topic_loss", "east/east-1 missed a message")

	dead.start(w) // without its retained values
	late := w.connectAt(dead, "late", "groups/#")
	w.awaitPayload(late, "groups/older", "kept")
	w.awaitPayload(late, "groups/scene", "night")
	w.publish(late, "groups/scene", "", true)
	w.awaitPayload(lamp, "groups/scene", "")
}

// addPersistentNorth adds a cluster whose broker keeps its sessions. start restarts it after a stop.
func (w *world) addPersistentNorth() (home *broker, start func()) {
	t := w.t
	ports, err := harness.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	dir, home := t.TempDir(), &broker{}
	start = func() {
		home.server, err = harness.MosquittoWith(w.ctx, harness.MosquittoWithOptions{
			Dir: dir, Listeners: []harness.MosquittoListener{{Port: ports[0]}},
			Settings: []string{"persistence true", "persistence_location " + dir + "/"},
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	start()
	t.Cleanup(func() { _ = home.server.Kill9() })
	w.addBroker("north", home.server.Address())
	return home, start
}

// The lamp has a queue at two brokers, and the older one has a gap.
func TestCarriedDeviceGetsWhatItsOldBrokerMissed(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	home, start := w.addPersistentNorth()
	for _, cluster := range []string{"north", "east"} {
		w.turnout("cluster", "set", cluster, "--carry-sessions", "--wait", "all")
	}
	w.share("groups/#")
	const topic = "groups/all"
	options := harness.DeviceOptions{Address: loopback(w.gateways[0].mqtt), ClientID: "lamp", Subscribe: []string{topic}}
	visit := func(cluster string) {
		w.assign("lamp", cluster)
		w.connectPaho(options).Kill()
	}
	sender := w.connectAt(w.brokers["west"][0], "switch", "groups/ready")
	sendHome := func(payload string) {
		witness := w.connectAt(home, payload, topic)
		w.publish(witness, "groups/ready", payload, false)
		w.awaitPayload(sender, "groups/ready", payload)
		w.publish(sender, topic, payload, false)
		w.awaitPayload(witness, topic, payload)
	}
	visit("north")
	sendHome("before")
	_ = home.server.Stop(w.ctx)
	visit("east")
	w.publish(sender, topic, "missed", false)
	w.awaitAlarm("shared_topic_loss", "north/north-1 missed a message")
	start()
	sendHome("after")

	lamp := w.connectPaho(options)
	w.eventually("all messages, with the newest one last", func() (bool, string) {
		got := listOnTopic(lamp, topic)
		return slices.Contains(got, "missed") && got[0] == "before" && got[len(got)-1] == "after", fmt.Sprint(got)
	})
	if got := slices.Compact(listOnTopic(lamp, topic)); !slices.Equal(got, []string{"before", "missed", "after"}) {
		t.Errorf("the lamp got %v", got)
	}
	w.awaitAlarm("shared_topic_order", `"lamp"`)
}

// Mosquitto publishes the wills when it stops, and delivers them after its restart.
func TestSharedValueSurvivesTheWillOfAStoppedBroker(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	home, start := w.addPersistentNorth()
	w.share("groups/#")
	const topic = "groups/state"
	panel := w.connectAt(w.brokers["east"][0], "panel", "groups/#")
	w.connectPaho(harness.DeviceOptions{
		Address: home.server.Address(), ClientID: "pump", CleanStart: true,
		Will: &harness.Message{Topic: topic, Payload: []byte("dead"), QoS: 1, Retain: true},
	})

	_ = home.server.Stop(w.ctx)
	w.awaitAlarm("shared_topic_member", "north/north-1")
	w.publish(w.connectAt(w.brokers["west"][0], "pump"), topic, "online", true)
	w.awaitPayload(panel, topic, "online")
	start()
	w.publish(w.connectAt(home, "switch"), "groups/end", "end", false)
	w.awaitPayload(panel, "groups/end", "end")
	if got := listOnTopic(panel, topic); !slices.Contains(got, "dead") || got[len(got)-1] != "online" {
		t.Errorf("the panel got %v", got)
	}
	for _, b := range []*broker{home, w.brokers["west"][0], w.brokers["east"][0]} {
		w.awaitPayload(w.connectAt(b, "late", topic), topic, "online")
	}
}

func TestSharedTopicStopsAtABridge(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	ports, err := harness.FreePorts(2)
	if err != nil {
		t.Fatal(err)
	}
	origin := w.brokers["west"][0]
	for i, version := range []string{"mqttv311", "mqttv50"} {
		bridged, err := harness.MosquittoWith(w.ctx, harness.MosquittoWithOptions{
			Dir: t.TempDir(), Listeners: []harness.MosquittoListener{{Port: ports[i]}},
			Bridges: []harness.MosquittoBridge{
				{Name: version, Address: origin.server.Address(), Version: version, Topics: []string{version + "/# both 1"}},
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = bridged.Kill9() })
		w.addBroker(version, bridged.Address())
	}
	sender, lamp := w.connectAt(origin, "switch"), w.connectAt(w.brokers["east"][0], "lamp", "groups/#")
	w.share("groups/#")
	for _, version := range []string{"mqttv311", "mqttv50"} {
		w.share(version + "/#")
		w.eventually("the stop at the bridge of "+version, func() (bool, string) {
			w.publish(sender, version+"/hall", time.Now().String(), true)
			topic, err := w.admin.SharedTopic(w.ctx, version+"/#")
			return topic.State == "stopped", fmt.Sprint(topic, err)
		})
		w.awaitAlarm("shared_topic_stopped", version+"/hall")
	}

	const repeats = 100 // of a device, which are no loop
	for range repeats {
		w.publish(sender, "groups/beat", "alive", false)
		time.Sleep(20 * time.Millisecond)
	}
	w.publish(sender, "groups/beat", "last", false)
	w.awaitPayload(lamp, "groups/beat", "last")
	if got := listOnTopic(lamp, "groups/beat"); slices.Index(got, "last") != repeats {
		t.Errorf("the lamp got %v", got)
	}

	if err := sender.Subscribe(w.ctx, "groups/state"); err != nil {
		t.Fatal(err)
	}
	await := func(d *harness.Device, topic string, count int) {
		for len(listOnTopic(d, topic)) < count {
			if time.Sleep(time.Millisecond); w.ctx.Err() != nil {
				t.Fatalf("%s lacks message %d on %s", d.ClientID(), count, topic)
			}
		}
	}
	for i, end := 1, time.Now().Add(5*time.Second); time.Now().Before(end); i++ { // nor are questions that wait for answers
		w.publish(sender, "groups/get", "?", false)
		await(lamp, "groups/get", i)
		w.publish(lamp, "groups/state", "ON", false)
		await(sender, "groups/state", i)
	}
}
