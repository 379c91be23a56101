//go:build integration

package carrying

import (
	"bufio"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const sessions, queued, rate = 5000, 10, 1500

// BenchmarkMove moves connected devices with unacknowledged messages between two Mosquittos. The time runs from the
// start of the move until every device has its messages and every old session is deleted. Use -benchtime 1x. It needs
// 20,000 file descriptors.
func BenchmarkMove(b *testing.B) {
	w := newWorld(b, 1)
	w.addMosquitto("west", false)
	w.addMosquitto("east", false)
	w.assignToWest(sessions)
	closing := &client.ClosingPatch{PerSecond: new(uint32(rate))}
	_, err := w.api.PatchSettings(w.ctx, client.SettingsPatch{Closing: closing}, client.WriteOptions{})
	w.check(err)
	var devices sync.WaitGroup
	for i := range sessions {
		filled := make(chan struct{})
		devices.Go(func() {
			if err := w.runDevice(fmt.Sprint("d-", i), sync.OnceFunc(func() { close(filled) })); err != nil {
				b.Errorf("device %d: %v", i, err)
			}
		})
		<-filled
	}
	b.ResetTimer()
	res, err := w.api.StartMove(w.ctx, client.MoveSpec{From: "west", To: "east", Rate: rate}, client.WriteOptions{})
	w.check(err)
	devices.Wait()
	w.awaitCarried(res.Move.ID, sessions)
	b.ReportMetric(sessions/b.Elapsed().Seconds(), "sessions/s")
}

// runDevice fills its own queue, waits to be disconnected, and then fetches and acknowledges the messages.
func (w *world) runDevice(key string, filled func()) error {
	defer filled()
	topic := []byte("devices/" + key + "/cmd")
	for _, moved := range []bool{false, true} {
		conn, err := w.dial(w.ctx, 0, 0)
		if err != nil {
			return err
		}
		w.Cleanup(func() { _ = conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(2 * time.Minute))
		out := mqtt.AppendConnect(nil, mqtt.Connect{Version: mqtt.V311, ClientID: []byte(key), KeepAlive: 600})
		if !moved {
			out = mqtt.AppendSubscribe(out, mqtt.V311, queued+1, topic, 1)
			for i := range byte(queued) {
				m := mqtt.Publish{Topic: topic, Payload: []byte{i}, QoS: 1, ID: 1 + uint16(i)}
				out = mqtt.AppendPublish(out, mqtt.V311, m)
			}
		}
		_, _ = conn.Write(out) // the read fails too
		in := bufio.NewReaderSize(conn, 512)
		for i := range byte(queued) {
			m, err := readShortMessage(in)
			if err != nil || m.Payload[0] != i {
				return fmt.Errorf("message %d is %v: %w", i, m.Payload, err)
			}
			if moved {
				_, _ = conn.Write(mqtt.AppendAck(nil, mqtt.PUBACK, m.ID))
			}
		}
		if filled(); !moved {
			_, _ = io.Copy(io.Discard, in)
			_ = conn.Close()
		}
	}
	return nil
}

func readShortMessage(in *bufio.Reader) (mqtt.Publish, error) {
	for {
		header, err := in.Peek(2)
		if err != nil {
			return mqtt.Publish{}, err
		}
		packet := make([]byte, 2+int(header[1]))
		if _, err = io.ReadFull(in, packet); err != nil || mqtt.TypeOf(packet[0]) == mqtt.PUBLISH {
			m, _ := mqtt.ParsePublishHead(packet)
			return m, err
		}
	}
}
