//go:build integration && linux

package upgrading

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// connectPumps records the devices pump-0 and pump-1, one at each broker. They connect to it directly, so that they can
// publish while no gateway runs.
func (w *world) connectPumps() (pumps []*harness.Device) {
	for i, cluster := range []string{"plain", "secure"} {
		key := fmt.Sprint("pump-", i)
		w.await("the record of "+key, func() error {
			_, err := w.gateways[0].api.PutDevice(w.ctx, key, client.DevicePut{Cluster: cluster}, client.WriteOptions{WaitAll: true})
			return err
		})
		pumps = append(pumps, w.connectAt(w.brokers[i], key, "devices/"+key+"/cmd"))
	}
	return pumps
}

func (w *world) connectAt(broker *harness.MosquittoServer, id, filter string) *harness.Device {
	d, err := harness.ConnectDevice(w.ctx, harness.DeviceOptions{
		Address: broker.Address(), ClientID: id, CleanStart: true, Subscribe: []string{filter},
	})
	w.must(err)
	w.t.Cleanup(d.Kill)
	return d
}

func (w *world) awaitMessage(d *harness.Device, topic, payload string) {
	w.t.Helper()
	w.await(fmt.Sprintf("%s on %s at %s", payload, topic, d.ClientID()), func() error {
		got := d.Received()
		if slices.ContainsFunc(got, func(m harness.Message) bool { return m.Topic == topic && string(m.Payload) == payload }) {
			return nil
		}
		return fmt.Errorf("not among %d messages", len(got))
	})
}

// awaitSubscriber waits until every broker has a subscription of this client.
func (w *world) awaitSubscriber(id string) {
	for _, broker := range w.brokers {
		w.awaitText(broker.LogFile(), "Sending SUBACK to "+id+"\n")
	}
}

func (w *world) awaitText(path, want string) {
	w.t.Helper()
	w.await(fmt.Sprintf("%q in %s", want, filepath.Base(path)), func() error {
		text, err := os.ReadFile(path)
		if err == nil && !strings.Contains(string(text), want) {
			return fmt.Errorf("it ends with %q", text[max(0, len(text)-500):])
		}
		return err
	})
}

// startTool runs a program of mosquitto-clients as an application, and returns its input and the path of its output.
func (w *world) startTool(program, id string, args ...string) (input io.Writer, output string) {
	log, err := os.Create(filepath.Join(w.dir, id+".out"))
	w.must(err)
	defer log.Close()
	port := strconv.Itoa(w.gateways[0].ports[listenerApplications])
	args = append([]string{"-oL", program, "-h", "127.0.0.1", "-p", port, "-u", "backend", "-q", "1", "-i", id}, args...)
	cmd := exec.CommandContext(w.ctx, "stdbuf", args...)
	cmd.Stdout, cmd.Stderr = log, log
	input, err = cmd.StdinPipe()
	w.must(err)
	w.must(cmd.Start())
	w.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	return input, log.Name()
}

// The tools exit at a DISCONNECT or a refused CONNECT, and come back only if the connection just closes.
func TestMosquittoToolsComeBack(t *testing.T) {
	t.Parallel()
	w := newWorldOf(t, current)
	g, pumps := w.gateways[0], w.connectPumps()
	var inputs []io.Writer
	var outputs []string
	for i, version := range []string{"5", "311"} { // each publisher has a pump of its own
		_, output := w.startTool("mosquitto_sub", "sub-"+version, "-V", version, "-c", "-v", "-t", "devices/+/up")
		input, _ := w.startTool("mosquitto_pub", "pub-"+version, "-V", version, "-l", "-t", fmt.Sprintf("devices/pump-%d/cmd", i))
		inputs, outputs = append(inputs, input), append(outputs, output)
		w.awaitSubscriber("sub-" + version)
	}
	sent := 0
	send := func() {
		for range 5 {
			sent++
			for i, pump := range pumps {
				_, err := fmt.Fprintln(inputs[i], sent)
				w.must(err)
				w.must(pump.Publish(w.ctx, harness.Message{Topic: "devices/" + pump.ClientID() + "/up", Payload: fmt.Append(nil, sent), QoS: 1}))
			}
		}
	}
	upgrade := func() { w.upgrade(g, g) }
	for _, interrupt := range []func(){func() {}, func() { w.restartUpgraded(g) }, upgrade, upgrade} {
		send()
		interrupt()
		send()
		for n := 1; n <= sent; n++ {
			for _, pump := range pumps {
				topic := "devices/" + pump.ClientID()
				w.awaitMessage(pump, topic+"/cmd", strconv.Itoa(n))
				for _, output := range outputs {
					w.awaitText(output, fmt.Sprintln(topic+"/up", n))
				}
			}
		}
		w.awaitFleet()
		w.awaitProcesses(g, g.program)
	}
}
