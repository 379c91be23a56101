//go:build integration && linux

package upgrading

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// tracer is a running turnout device trace.
type tracer struct {
	w         *world
	cmd       *exec.Cmd
	out, pcap string
	matched   int // bytes of out
}

func (w *world) startTrace(via *gateway, key string, flags ...string) *tracer {
	out, err := os.CreateTemp(w.dir, "trace")
	w.must(err)
	defer out.Close()
	tr := &tracer{w: w, out: out.Name(), pcap: out.Name() + ".pcapng"}
	args := append([]string{"device", "trace", key, "--url", via.url, "--pcap", tr.pcap}, flags...)
	tr.cmd = exec.CommandContext(w.ctx, w.programs[0], args...)
	tr.cmd.Stdout, tr.cmd.Stderr = out, out
	w.must(tr.cmd.Start())
	tr.expect("started: ")
	w.await("the trace at all gateways", func() error {
		text, _ := os.ReadFile(tr.out)
		if strings.Count(string(text), "does not answer") > strings.Count(string(text), "shown again") {
			return fmt.Errorf("%s", text)
		}
		return nil
	})
	tr.matched = 0
	return tr
}

// expect waits for these patterns, in order and after the earlier ones.
func (tr *tracer) expect(patterns ...string) {
	tr.w.t.Helper()
	for _, pattern := range patterns {
		tr.w.await(pattern, func() error {
			text, _ := os.ReadFile(tr.out)
			at := regexp.MustCompile(pattern).FindIndex(text[tr.matched:])
			if at == nil {
				return fmt.Errorf("the trace has:\n%s", text)
			}
			tr.matched += at[1]
			return nil
		})
	}
}

// stop presses Ctrl-C, and checks that neither the output nor the capture has a hidden text.
func (tr *tracer) stop(hidden ...string) {
	tr.w.t.Helper()
	tr.w.must(tr.cmd.Process.Signal(os.Interrupt))
	tr.w.must(tr.cmd.Wait())
	for _, file := range []string{tr.out, tr.pcap} {
		text, err := os.ReadFile(file)
		tr.w.must(err)
		for _, h := range hidden {
			if strings.Contains(string(text), h) {
				tr.w.t.Errorf("%s is in %q", h, text)
			}
		}
		if _, isTest := tr.w.t.(*testing.T); isTest && file == tr.out {
			tr.w.t.Logf("\n%s", text)
		}
	}
}

// expectDecoded has tshark read the capture. It must find every packet, and nothing to complain about.
func (tr *tracer) expectDecoded(want ...string) {
	tr.w.t.Helper()
	out, err := exec.CommandContext(tr.w.ctx, "tshark", "-n", "-V", "-r", tr.pcap).Output()
	tr.w.must(err)
	decoded := string(out)
	tr.expect(fmt.Sprintf("packets shown: %d,",
		strings.Count(decoded, "\nMQ Telemetry")-strings.Count(decoded, "Client ID: (not captured)")))
	for _, text := range want {
		if !strings.Contains(decoded, text) || regexp.MustCompile(`Expert Info \((Error|Warning)`).Match(out) {
			tr.w.t.Fatalf("want %q and no warning from tshark:\n%s", text, decoded)
		}
	}
}

func (w *world) runTurnout(args string) {
	w.t.Helper()
	w.await(args, func() error {
		cmd := exec.CommandContext(w.ctx, w.programs[0], strings.Fields(args)...)
		cmd.Env = append(os.Environ(), "TURNOUT_URL="+w.gateways[0].url)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

func (w *world) connectClient(address string, o harness.DeviceOptions) *harness.Device {
	w.t.Helper()
	o.Address = address
	d, err := harness.ConnectDevice(w.ctx, o)
	w.must(err)
	w.t.Cleanup(d.Kill)
	return d
}

func TestTrace(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.traceReconnects()
	w.traceApplication()
	w.traceUpgrades()
}

// traceReconnects follows a device through three gateways: accepted, carried to another cluster, and blocked.
func (w *world) traceReconnects() {
	address := func(i int) string { return loopback(w.gateways[i].ports[listenerPlain]) }
	w.runTurnout("cluster set plain --carry-sessions --force --wait all")
	w.runTurnout("device assign pump plain --wait all")
	plain, full := w.startTrace(w.gateways[0], "pump"), w.startTrace(w.gateways[1], "pump", "--payloads")
	expect := func(patterns ...string) { plain.expect(patterns...); full.expect(patterns...) }
	o := harness.DeviceOptions{
		ClientID: "pump", Username: "ana", Password: "SECRET", Version: 5, SessionExpiry: 3600, Subscribe: []string{"down"},
		Will: &harness.Message{Topic: "last", Payload: []byte("CONTENT-will")},
	}
	d := w.connectClient(address(1), o)
	w.must(d.Publish(w.ctx, harness.Message{Topic: "up", Payload: []byte("CONTENT-up"), QoS: 2}))
	w.await("the noted subscription", func() error {
		page, err := w.gateways[0].api.DeviceSessions(w.ctx, "pump")
		if found := page.Items; len(found) != 1 || found[0].Subscriptions == nil || len(found[0].Subscriptions.Items) == 0 {
			return fmt.Errorf("%+v, %v", found, err)
		}
		return nil
	})
	d.Disconnect()
	expect(`gw-2 .* in  CONNECT .*username=ana password=\(hidden\)`, "accepted by plain/n", "out CONNACK", "filter=down",
		"granted QoS 1", "in  PUBLISH .*topic=up qos=2 .*payload_bytes=10", "out PUBCOMP", "in  DISCONNECT", "ended: ")

	backend := w.connectClient(w.brokers[0].Address(), harness.DeviceOptions{ClientID: "direct"})
	w.must(backend.Publish(w.ctx, harness.Message{Topic: "down", Payload: []byte("CONTENT-queued"), QoS: 1}))
	w.runTurnout("device assign pump secure --force --wait all")
	o.Subscribe = nil
	w.connectClient(address(2), o)
	expect("gw-3 .* in  CONNECT", "accepted by secure/n", "out CONNACK", "out PUBLISH .*topic=down", "in  PUBACK")

	w.runTurnout("device block pump --close disconnect --wait all")
	expect("out DISCONNECT .*sent by the gateway", "ended: ")
	o.Address, o.Version, o.SessionExpiry = address(0), 4, 0
	if _, err := harness.ConnectDevice(w.ctx, o); err == nil {
		w.t.Fatal("a blocked device has connected")
	}
	expect("gw-1 .* in  CONNECT", "out CONNACK .*not authorized", "not connected: .*block")
	plain.stop("SECRET", "CONTENT")
	full.stop("SECRET")
	plain.expectDecoded("Client ID: pump", "Password: (hidden)", "Topic: up", "Topic: down", "not authorized (5)")
	full.expectDecoded(fmt.Sprintf("Will Message: %x", "CONTENT-will"), fmt.Sprintf("Message: %x", "CONTENT-queued"))
}

func (w *world) traceApplication() {
	o := harness.DeviceOptions{
		Address: loopback(w.gateways[1].ports[listenerApplications]), ClientID: "billing", Username: "backend",
		Password: "SECRET", CleanStart: true,
	}
	app := w.connectClient(o.Address, o)
	tr := w.startTrace(w.gateways[0], "billing")
	tr.expect("already connected: listener apps")
	w.must(app.Subscribe(w.ctx, "up/#"))
	app.Disconnect()
	tr.expect("in  SUBSCRIBE .*filter=up/#", "out SUBACK", "ended: ")
	o.Username = "stranger"
	_, _ = harness.ConnectDevice(w.ctx, o) // the trace shows the refusal
	tr.expect("in  CONNECT .*username=stranger", "out CONNACK .*not authorized", "not connected: .*listener's users")
	tr.stop("SECRET")
}

// traceUpgrades joins a session of MQTT 5 over WebSocket and TLS, and replaces the processes at both ends of the trace.
func (w *world) traceUpgrades() {
	via, g, wss := w.gateways[0], w.gateways[1], transports[4]
	d, err := w.connectDevice(g, wss, 1)
	w.must(err)
	tr := w.startTrace(via, d.id, "--payloads")
	expectMessage := func(after ...string) {
		tr.expect(after...)
		w.finishTraffic([]*device{d})
		tr.expect(fmt.Sprintf("in  PUBLISH .* id=%d ", d.sent.Load()+1), "out PUBLISH", "in  PUBACK")
	}
	expectMessage("already connected: listener wss")
	w.upgrade(g, via)
	expectMessage("gw-2  gap: .*upgraded", "already connected")
	w.upgrade(via, g)
	expectMessage("gap: the connection to the admin API broke", "already connected")

	w.kill(g)
	tr.expect("gw-2  gap: the gateway does not answer")
	g.group = w.startGroup()
	w.startProcess(g)
	w.awaitFleet()
	tr.expect("gw-2  gap: .*restarted")
	d, err = w.connectDevice(g, wss, 1)
	w.must(err)
	expectMessage("in  CONNECT")
	tr.stop()
	tr.expectDecoded("Client ID: (not captured)", fmt.Sprintf("Message: %x\n", d.makePayload(2)), "does not answer")
}
