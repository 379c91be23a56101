//go:build integration

package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestRefusedDevice is somebody who is told that a device does not work: they find it, learn why, and put it right.
func TestRefusedDevice(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	for i, w := range windows {
		t.Run(w.name, func(t *testing.T) {
			id := "stranger-" + w.name
			s.refused(id, i)
			b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
			b.open("")
			b.clicks("Unknown device")
			b.sees("Refusals")
			b.clicks(id)
			b.sees("Refused", "no record names a cluster for the device", "Assign it to a cluster")
			b.clicks("Assign")
			b.chooses("Cluster", "west")
			b.presses(kb.Tab + kb.Tab + kb.Enter) // past the other field to the button
			b.sees("Assigned to west", "An operator assigned it to the cluster")
			d := s.connect(id, i)
			b.sees("Connected\nto west-") // by itself
			b.harmless()

			b.clicks("Send command")
			b.types("Payload", "restart")
			b.clicks("Send")
			b.sees("Delivered")
			if _, err := d.Await(s.ctx, func(m harness.Message) bool { return string(m.Payload) == "restart" }); err != nil {
				t.Error("the device got no command: ", err)
			}
			b.clicks("Disconnect")
			b.chooses("The will of the device", "is published by the broker")
			b.presses(kb.Tab + kb.Enter)
			b.sees("It is not connected.")
			<-d.Done()
			b.clicks("Block")
			b.sees("until the block ends or somebody unblocks it")
			b.presses(kb.Tab + kb.Enter)
			b.sees("Would be refused")
			s.refused(id, i)
			b.clicks("Unblock")
			b.sees("Unblocked")
		})
	}
}

// TestLeftDevice finds out why a device lost its connection, and sees that the name of another one is not what it looks like.
func TestLeftDevice(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	s.assign("meter-1", "west")
	s.connect("meter-1", 0)
	s.brokers["west"].Kick("meter-1")
	s.refused("pump\u202egnp.exe", 1)
	b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), desktop)
	b.open("/devices/meter-1")
	b.sees("Not connected", "the broker closed the connection", "another device uses the same client identifier")
	b.open("/refusals")
	b.clicks(`"pump\u202egnp.exe"`)
	b.sees(`"pump\u202egnp.exe"`, "no record names a cluster for the device")
	b.open("/devices/nobody")
	b.clicks("refusals without a name")
	b.sees("No device was refused")
}

// TestSearch finds one of 50 000 devices by a part of its key, and scrolls through all of them.
func TestSearch(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	const devices = 50_000
	var lines strings.Builder
	for i := range devices {
		fmt.Fprintf(&lines, `{"key":"meter-%05d","cluster":"west"}`+"\n", i)
	}
	s.written("import", func() error {
		_, err := s.api().ImportDevices(s.ctx, strings.NewReader(lines.String()), client.WriteOptions{})
		return err
	})
	for _, w := range windows {
		t.Run(w.name, func(t *testing.T) {
			b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
			b.open("/devices")
			b.sees("50 000 devices, 500 loaded", "meter-00000")
			// A hundred pages take longer than one look on a busy machine.
			if err := harness.Eventually(s.ctx, "the end of the list", func() (bool, string) {
				rows, err := chromedp.Run(b.ctx, chromedp.Evaluate[int](`scrollTo(0, document.body.scrollHeight), document.querySelectorAll('[role=row]').length`))
				if rows > 200 {
					t.Fatalf("%d rows are elements at once", rows)
				}
				return strings.Contains(b.text(), "50 000 devices\n"), fmt.Sprint(rows, err)
			}); err != nil {
				t.Fatal(err)
			}
			b.types("Search", "4711")
			b.sees("15 devices", "meter-14711", "meter-47110")
			if at := b.address(); !strings.HasSuffix(at, "/devices?q=4711") {
				t.Errorf("the address is %s", at)
			}
			b.presses(strings.Repeat(kb.Tab, 6) + kb.ArrowDown + kb.Enter)
			b.sees("Where it belongs")
			b.do("go back", chromedp.NavigateBack())
			b.sees("15 devices")
			b.harmless()
		})
	}
}
