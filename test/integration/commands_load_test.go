//go:build integration

package integration

import (
	"bufio"
	"flag"
	"fmt"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/turnout-mqtt/turnout/api/client"
)

var batchDevices = flag.Int("batch-devices", 90, "connected devices in TestCommandBatchLoad")

// TestCommandBatchLoad sends numbered commands to devices on three gateways and three Mosquitto clusters. It checks
// outcomes and order at the devices, and logs the rate and the memory of the sending gateway: see docs/development/benchmarks.md.
func TestCommandBatchLoad(t *testing.T) {
	t.Parallel()
	w := newCommandWorld(t)
	devices := make([]countingDevice, *batchDevices)
	var keys [3][]string
	for i := range devices {
		devices[i].key, devices[i].deaf = "meter-"+strconv.Itoa(i), i%50 == 7
		keys[i%3] = append(keys[i%3], devices[i].key)
	}
	for i := range keys {
		const config = "listener %d 127.0.0.1\nuser root\nallow_anonymous true\nset_tcp_nodelay true\nlog_type none\n"
		w.addCommandCluster(fmt.Sprint("cluster-", i), "/usr/sbin/mosquitto", config, keys[i])
	}
	for i := range devices {
		w.eventually(devices[i].key, func() (bool, string) {
			err := devices[i].connect(t, loopback(w.gateways[i/3%3].mqtt))
			return err == nil, fmt.Sprint(err)
		})
	}
	sent, process := 0, fmt.Sprint("/proc/", w.gateways[0].process.Pid())
	for _, run := range []struct {
		name      string
		perDevice int
		ids       bool
	}{{"warm-up", 2, false}, {"batch", 1, false}, {"ten times", 10, false}, {"with IDs", 2, true}} {
		_ = os.WriteFile(process+"/clear_refs", []byte("5"), 0) // restarts the peak; otherwise it covers earlier runs too
		begun, busy := time.Now(), w.sumGatewayCPU()
		w.sendNumbered(devices, sent, run.perDevice, run.ids)
		sent += run.perDevice
		for i := range devices {
			d := &devices[i]
			w.eventually("the commands at "+d.key, func() (bool, string) {
				return d.deaf || d.got.Load() >= int64(sent), fmt.Sprint(d.got.Load())
			})
			if d.disordered.Load() {
				t.Fatalf("%s got a command twice or out of order", d.key)
			}
		}
		commands := run.perDevice * len(devices)
		status, _ := os.ReadFile(process + "/status")
		t.Logf("%-9s %7d commands, %6.0f per second, %v of gateway CPU each, %s", run.name, commands,
			float64(commands)/time.Since(begun).Seconds(), (w.sumGatewayCPU()-busy)/time.Duration(commands),
			regexp.MustCompile(`VmHWM.*`).Find(status))
	}
}

// sumGatewayCPU returns the user and system time of all gateways; see proc(5).
func (w *world) sumGatewayCPU() (sum time.Duration) {
	for _, g := range w.gateways {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", g.process.Pid()))
		if err != nil {
			w.t.Fatal(err)
		}
		for _, field := range strings.Fields(string(stat))[13:15] {
			ticks, _ := strconv.Atoi(field)
			sum += time.Duration(ticks) * 10 * time.Millisecond
		}
	}
	return sum
}

// sendNumbered sends one batch. A device has two adjacent lines in each pass, which would race if they could.
func (w *world) sendNumbered(devices []countingDevice, first, perDevice int, ids bool) {
	adjacent := min(perDevice, 2)
	deviceOf := func(line int) int { return line / adjacent % len(devices) }
	list := func(yield func(client.BatchDevice, error) bool) {
		for i := range perDevice * len(devices) {
			number := first + i/adjacent/len(devices)*adjacent + i%adjacent
			line := client.BatchDevice{Key: devices[deviceOf(i)].key, Payload: new(fmt.Sprintf("%064d", number))}
			if ids {
				line.ID = strconv.Itoa(i)
			}
			if !yield(line, nil) {
				return
			}
		}
	}
	results := make([]int, len(devices))
	for e, err := range w.admin.SendCommands(w.ctx, client.CommandBatch{}, list) {
		if err != nil {
			w.t.Fatal(err)
		}
		if r := e.Result; r != nil {
			i, want := deviceOf(r.Line-2), client.OutcomeAccepted
			if results[i]++; devices[i].deaf {
				want = client.OutcomeNoSubscriber
			}
			if r.Key != devices[i].key || r.Outcome != want {
				w.t.Fatalf("%+v, want %s for %s", r, want, devices[i].key)
			}
		}
	}
	for i, n := range results {
		if n != perDevice {
			w.t.Fatalf("%d outcomes for %s, want %d", n, devices[i].key, perDevice)
		}
	}
}

// countingDevice expects the payloads 0, 1, 2 and so on, with QoS 1. It costs less than a whole MQTT client.
type countingDevice struct {
	key        string
	deaf       bool // it subscribes to another topic
	got        atomic.Int64
	disordered atomic.Bool
}

func (d *countingDevice) connect(t *testing.T, address string) error {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	t.Cleanup(func() { conn.Close() })
	connect := packets.NewControlPacket(packets.Connect).(*packets.ConnectPacket)
	connect.ProtocolName, connect.ProtocolVersion, connect.CleanSession = "MQTT", 4, true
	connect.ClientIdentifier, connect.Keepalive = d.key, 3600
	subscribe := packets.NewControlPacket(packets.Subscribe).(*packets.SubscribePacket)
	subscribe.MessageID, subscribe.Topics, subscribe.Qoss = 1, []string{"devices/" + d.key + "/commands"}, []byte{1}
	if d.deaf {
		subscribe.Topics[0] = "other"
	}
	in := bufio.NewReaderSize(conn, 512)
	for _, p := range []packets.ControlPacket{connect, subscribe} {
		_ = p.Write(conn) // or the read fails too
		if _, err := packets.ReadPacket(in); err != nil {
			return err
		}
	}
	go d.countCommands(conn, in)
	return nil
}

func (d *countingDevice) countCommands(conn net.Conn, in *bufio.Reader) {
	for {
		packet, _ := packets.ReadPacket(in)
		p, ok := packet.(*packets.PublishPacket)
		if !ok {
			return
		}
		if n, _ := strconv.ParseInt(string(p.Payload), 10, 64); n != d.got.Load() {
			d.disordered.Store(true)
		}
		d.got.Add(1)
		_, _ = conn.Write([]byte{0x40, 2, byte(p.MessageID >> 8), byte(p.MessageID)})
	}
}
