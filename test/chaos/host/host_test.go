//go:build linux

package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
	"github.com/turnout-mqtt/turnout/test/harness"
)

func TestPackets(t *testing.T) {
	for _, version := range []byte{4, 5} {
		c := connect{version: version, keepAlive: 30, client: "device-1", user: "attempt-7"}
		p, err := readPacket(bufio.NewReader(bytes.NewReader(c.bytes())))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := parseConnect(p); err != nil || got != c {
			t.Errorf("CONNECT %+v came as %+v, %v", c, got, err)
		}
		long := strings.Repeat("x", 300) // two bytes of length
		if p, err = readPacket(bufio.NewReader(bytes.NewReader(publish(version, "t", 70000, long)))); err != nil {
			t.Fatal(err)
		}
		if id, payload, err := parsePublish(p, version); err != nil || id != identifier(70000) || payload != long {
			t.Errorf("PUBLISH came as %d %q, %v", id, payload, err)
		}
	}
	for name, raw := range map[string][]byte{
		"endless length": {0x30, 0xff, 0xff, 0xff, 0xff, 0x01}, "too long": {0x30, 0xff, 0xff, 0x7f}, "cut short": {0x30, 5, 1}, "empty": {},
	} {
		if _, err := readPacket(bufio.NewReader(bytes.NewReader(raw))); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
	for cut := range connect(connect{version: 5, client: "a", user: "b"}).bytes() {
		body := connect(connect{version: 5, client: "a", user: "b"}).bytes()[:cut]
		if len(body) >= 2 {
			if _, err := parseConnect(packet{body[0], body[2:]}); err == nil {
				t.Errorf("CONNECT cut at %d is taken", cut)
			}
		}
	}
}

// startBroker runs a broker node until the test is over.
func startBroker(t *testing.T, dir, name string) string { return startBrokerOf(t, dir, name, "red") }

// Devices of both versions live through several sessions, and every event of them is written down on both sides.
func TestDevicesAtBroker(t *testing.T) {
	dir := t.TempDir()
	address := startBroker(t, dir, "red-1")
	r, err := history.NewRecorder(dir, "load")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var wg sync.WaitGroup
	sessions := make(chan struct{}, 1000)
	for i := range 4 {
		d := &device{
			id: "device-" + string(rune('a'+i)), version: byte(4 + i%2), entrance: address, pace: 2 * time.Millisecond, stay: 20 * time.Millisecond,
			gone:   new(atomic.Bool),
			record: r, rand: rand.New(rand.NewPCG(1, uint64(i))), served: func() { sessions <- struct{}{} },
		}
		wg.Go(func() { d.run(ctx) })
	}
	for range 20 {
		<-sessions
	}
	cancel()
	wg.Wait()
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	events, err := history.Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	count := map[history.Kind]int{}
	for _, e := range events {
		count[e.Kind]++
		if e.Kind == history.Lost || e.Kind == history.Failed {
			t.Errorf("%s", e.Line(0))
		}
	}
	for _, k := range []history.Kind{
		history.BrokerConnect, history.BrokerMessage, history.BrokerSent, history.BrokerAcked, history.BrokerEnd, history.Attempt, history.Accepted, history.Sent,
		history.Acked, history.Received, history.Left,
	} {
		if count[k] == 0 {
			t.Errorf("no %s among %v", k, count)
		}
	}
}

// The operator moves devices that live, however many were there before.
func TestOperatorForgetsDevices(t *testing.T) {
	dir := t.TempDir()
	r, err := history.NewRecorder(dir, "load")
	if err != nil {
		t.Fatal(err)
	}
	l := &load{record: r, config: loadConfig{Entrance: startBroker(t, dir, "red-1"), Pace: 2 * time.Millisecond, Stay: time.Minute}}
	o := &operator{load: l, rand: rand.New(rand.NewPCG(1, 1))}
	all, end := context.WithCancel(context.Background())
	defer func() {
		end()
		l.devices.Wait()
		_ = r.Close()
	}()
	life, over := context.WithCancel(all)
	defer over()
	for n := range 4 {
		l.newDevice(life, n+1)
	}
	l.newDevice(all, 8)
	known := func(n int) func() (bool, string) {
		return func() (bool, string) {
			l.mu.Lock()
			defer l.mu.Unlock()
			return len(l.known) == n, fmt.Sprint(l.known)
		}
	}
	if err := harness.Eventually(t.Context(), "devices 1, 4 and 8", known(3)); err != nil {
		t.Fatal(err)
	}
	over()
	if err := harness.Eventually(t.Context(), "device 8 alone", known(1)); err != nil {
		t.Fatal(err)
	}
	if key, ok := o.choose(); !ok || key != "device-00008" {
		t.Errorf("chose %q", key)
	}
}

func TestManagerAnswersAsEMQXDoes(t *testing.T) {
	address := startBroker(t, t.TempDir(), "red-1")
	frozen, err := net.Listen("tcp", "127.0.0.1:0") // accepts, in the kernel, and answers nothing
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close()
	state := filepath.Join(t.TempDir(), "red.json")
	text, _ := json.Marshal([]member{{"red-1@127.0.0.1", address}, {"red-2@127.0.0.1", frozen.Addr().String()}})
	if err := os.WriteFile(state, text, 0o600); err != nil {
		t.Fatal(err)
	}
	m := &manager{state: state, key: "k", secret: "s"}
	ask := func(secret string) *httptest.ResponseRecorder {
		req := httptest.NewRequest(http.MethodGet, "/api/v5/nodes", nil)
		req.SetBasicAuth("k", secret)
		w := httptest.NewRecorder()
		m.nodes(w, req)
		return w
	}
	if w := ask("wrong"); w.Code != http.StatusUnauthorized {
		t.Errorf("wrong secret: %d", w.Code)
	}
	var got []map[string]string
	if err := json.NewDecoder(ask("s").Body).Decode(&got); err != nil {
		t.Fatal(err)
	}
	statuses := map[string]string{}
	for _, n := range got {
		statuses[n["node"]] = n["node_status"]
	}
	if want := map[string]string{"red-1@127.0.0.1": "running", "red-2@127.0.0.1": "stopped"}; !reflect.DeepEqual(statuses, want) {
		t.Errorf("answered %v", got)
	}
	_ = os.Remove(state)
	if w := ask("s"); w.Code != http.StatusInternalServerError {
		t.Errorf("without a state: %d", w.Code)
	}
}
