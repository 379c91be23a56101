package application

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func withClientID(id string) func(*mqtt.Connect) {
	return func(c *mqtt.Connect) { c.ClientID = []byte(id) }
}

// publishAndLeave does what mosquitto_pub does.
func (w *world) publishAndLeave(clientID, topic string) {
	app := w.connect(0, 0, withClientID(clientID))
	app.publish(0, topic, "m")
	_, _ = app.Write([]byte{byte(mqtt.DISCONNECT) << 4, 0})
	pass(time.Second)
}

func (w *world) describeFailures() string {
	var texts []string
	for _, f := range w.gateways[0].ListFailures() {
		texts = append(texts, fmt.Sprintf("%.7s %d %s %t", f.Key.ClientID, f.Count, f.Reason, f.Dropped))
	}
	slices.Sort(texts)
	return strings.Join(texts, ", ")
}

func TestFailuresOutlastTheConnection(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		for _, id := range []string{"script", "script", "", "", ""} {
			w.publishAndLeave(id, "other")
		}
		wantEqual(t, "connected", len(w.gateways[0].Summaries()), 0)
		wantEqual(t, "failures", w.describeFailures(), "script 2 other_topic false, turnout 3 other_topic false")
		for _, f := range w.gateways[0].ListFailures() {
			wantText(t, f.Detail, `"other"`)
			wantText(t, f.Remedy, "--other-topics")
		}
		pass(40 * time.Minute)
		w.publishAndLeave("script", "other")
		pass(40 * time.Minute)
		wantEqual(t, "later", w.describeFailures(), "script 3 other_topic false")
		w.gateways[0].ForgetFailures(fsm.ApplicationID{Listener: "apps", User: "backend", ClientID: "script"})
		wantEqual(t, "after a removal", w.describeFailures(), "")
	})
}

func TestDropsAndRefusedFiltersAreCountedApart(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.west.behave(behaviour{denied: "secret"})
		w.listener.MaxPacketBytes = 1024
		app := w.connect(0, 0)
		app.subscribe("secret", mqtt.CodeNotAuthorized)
		app.subscribe("#", 1)
		w.east.link().publish(1, "devices/e/up", strings.Repeat("x", 2000))
		pass(time.Second)
		wantEqual(t, "failures", w.describeFailures(), "app 1 broker false, app 1 too_large true")
		for _, f := range w.gateways[0].ListFailures() {
			wantText(t, f.Remedy, map[bool]string{false: "access rules", true: "max_packet_bytes"}[f.Dropped])
		}
	})
}

func TestFloodOfFailuresHidesNoOther(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.connect(0, 0, withClientID("hub")).subscribe("a/#/b", 0x8F)
		const runs = 150
		for i := range runs {
			w.publishAndLeave(fmt.Sprintf("r%03d%s", i, strings.Repeat("-", 4000)), "other")
		}
		bytes := 0
		for _, f := range w.gateways[0].ListFailures() {
			bytes += len(f.Key.ClientID) + len(f.Detail) + len(f.Remedy)
		}
		wantEqual(t, "within the limit", bytes <= maxFailureBytes, true)
		wantText(t, w.describeFailures(), "hub 1 bad_filter")
		wantText(t, w.describeFailures(), fmt.Sprint("r", runs-1))
	})
}

func TestRefusedConnectIsReported(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		entries := make(chan connlog.Entry, 1)
		w.gateways[0].ReportRefusedConnects(func(e connlog.Entry) { entries <- e })
		expect := func(reason, cause string) {
			t.Helper()
			w.sendConnect(0)
			e := <-entries
			wantEqual(t, "entry", fmt.Sprintln(e.Event, e.ClientID, e.Username, e.Listener, e.Protocol, e.Reason),
				"refused app backend apps 5.0 "+reason+"\n")
			wantText(t, e.Text, cause)
			wantEqual(t, "has the password", strings.Contains(fmt.Sprint(e), "secret"), false)
		}
		w.east.behave(behaviour{down: true})
		w.west.behave(behaviour{down: true})
		expect("server_unavailable", "connection refused")
		w.listener.Users = []string{"another"}
		expect("not_authorized", "the listener's users")
	})
}
