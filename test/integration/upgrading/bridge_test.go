//go:build integration && linux

package upgrading

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// Bridge and gateway have their default settings. So the bridge announces itself on a topic that names no device.
func TestMosquittoBridgeAsApplication(t *testing.T) {
	t.Parallel()
	w := newWorldOf(t, current)
	g, pumps := w.gateways[0], w.connectPumps()
	office, err := harness.MosquittoWith(w.ctx, harness.MosquittoWithOptions{
		Dir: w.dir, Listeners: []harness.MosquittoListener{{Port: w.choosePorts(1)[0]}},
		Settings: []string{
			"connection office", "address " + loopback(g.ports[listenerApplications]), "remote_clientid office",
			"remote_username backend", "topic devices/# both 1",
		},
	})
	w.must(err)
	t.Cleanup(func() { _ = office.Kill9() })
	local := w.connectAt(office, "local", "devices/#")
	w.awaitSubscriber("office")

	// Each answer follows the command at the same broker, so it also follows an echo of the command.
	exchange := func(payload string) {
		for _, pump := range pumps {
			topic := "devices/" + pump.ClientID()
			w.must(local.Publish(w.ctx, harness.Message{Topic: topic + "/cmd", Payload: []byte(payload), QoS: 1}))
			w.awaitMessage(pump, topic+"/cmd", payload)
			w.must(pump.Publish(w.ctx, harness.Message{Topic: topic + "/state", Payload: []byte(payload), QoS: 1, Retain: true}))
			w.awaitMessage(local, topic+"/state", payload)
			w.awaitMessage(w.connectAt(office, "late", topic+"/state"), topic+"/state", payload)
		}
	}
	expectConnections := func(want int) {
		t.Helper()
		log, err := os.ReadFile(office.LogFile())
		w.must(err)
		if got := strings.Count(string(log), "Received CONNACK on connection"); got != want {
			t.Fatalf("the bridge connected %d times, want %d:\n%s", got, want, log)
		}
	}
	for n := range 3 {
		exchange(fmt.Sprint(n))
	}
	expectConnections(1)
	w.upgrade(g, g)
	exchange("3")
	expectConnections(2)

	copies := map[string]int{}
	for _, m := range local.Received() {
		key := m.Topic + " " + string(m.Payload)
		if copies[key]++; copies[key] > 1 && strings.HasSuffix(m.Topic, "/cmd") {
			t.Errorf("%s came back over the bridge", key)
		}
	}
}
