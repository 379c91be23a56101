//go:build integration

package console

import (
	"fmt"
	"path"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestMove moves 100 devices from its plan and watches them arrive. Then they return.
func TestMove(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	s.addCluster("east")
	const devices = 100
	var connected sync.WaitGroup
	for i := range devices {
		id := fmt.Sprintf("pump-%03d", i)
		s.assign(id, "west")
		s.stays(&connected, id, i)
	}
	t.Cleanup(connected.Wait)
	s.eventually("all devices", func() (bool, string) {
		n, err := s.api().SessionCounts(s.ctx)
		return n.Sessions == devices, fmt.Sprint(n.Sessions, err)
	})
	for i, w := range windows {
		t.Run(w.name, func(t *testing.T) {
			from, to := []string{"west", "east"}[i], []string{"east", "west"}[i]
			b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
			b.open("/clusters/" + from)
			b.clicks("Move devices")
			b.chooses("To", to)
			b.types("Only devices like", "^pump-")
			b.clicks("Show the plan")
			b.sees("There is nothing to move", "A regular expression needs slashes")
			b.types("Only devices like", "pump-*")
			b.types("Devices a second", "fast")
			b.clicks("Show the plan")
			b.sees("Must be a whole number")
			b.types("Devices a second", "50")
			b.clicks("Show the plan")
			b.sees("100 of them")
			b.harmless()
			b.clicks("Move 100 devices")
			b.sees("100 devices of 100", "100 of 100", "done")
			b.harmless()
			for i := range devices {
				id := fmt.Sprintf("pump-%03d", i)
				if c, ok := s.brokers[to].Client(id); !ok || !c.Connected {
					t.Fatalf("%s is not in %s", id, to)
				}
			}
			b.open("/devices/pump-007")
			b.sees("Last moved by", fmt.Sprintf("move %d, %s/", i+1, from), "start move 1", "cluster: west → east")
			b.harmless()
		})
	}
}

// TestMoveAndBack pauses a move while it runs, lets it go on, and then has its devices return.
func TestMoveAndBack(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	s.addCluster("east")
	const devices = 60
	var lines strings.Builder
	for i := range devices {
		fmt.Fprintf(&lines, `{"key":"pump-%03d","cluster":"west"}`+"\n", i)
	}
	s.written("import", func() error {
		_, err := s.api().ImportDevices(s.ctx, strings.NewReader(lines.String()), client.WriteOptions{WaitAll: true})
		return err
	})
	moved := func(b *browser) (m client.Move) {
		t.Helper()
		id, err := strconv.ParseUint(path.Base(b.address()), 10, 64)
		s.must(err)
		s.eventually("the move", func() (bool, string) {
			var err error
			m, err = s.api().Move(s.ctx, id)
			return err == nil, fmt.Sprint(err)
		})
		return m
	}
	for _, w := range windows {
		t.Run(w.name, func(t *testing.T) {
			b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
			b.open("/moves")
			b.clicks("New move")
			b.chooses("From", "west")
			b.chooses("To", "east")
			b.types("Devices a second", "10")
			b.clicks("Show the plan")
			b.clicks("Move 60 devices")
			b.sees("Pause")
			before := b.text()
			changes := func() {
				b.until("news of the move", func(text string) bool { return text != before })
			}
			if w == desktop { // the page changes all the time, and must not take the button away
				b.do("reach the button", chromedp.Evaluate[chromedp.Void](finder("Pause")+`.focus()`))
				changes()
				b.presses(kb.Enter)
			} else {
				at := b.middle(".page > .actions button")
				b.do("press", chromedp.MouseEvent(input.DispatchMouseEventTypeMousePressed, at[0], at[1], chromedp.ButtonLeft, chromedp.ClickCount(1)))
				changes()
				b.presses("x") // a key at the same time releases nothing
				b.do("release", chromedp.MouseEvent(input.DispatchMouseEventTypeMouseReleased, at[0], at[1], chromedp.ButtonLeft, chromedp.ClickCount(1)))
			}
			b.sees("paused")
			b.harmless()
			if m := moved(b); m.State != "paused" || m.Progress.Moved == devices {
				t.Errorf("after the pause: %+v", m)
			}
			b.clicks("Resume")
			// The devices are imported, which is a finding for those that no earlier move has taken.
			const confirm = "Resume all the same"
			b.until("the move or its finding", func(text string) bool {
				return strings.Contains(text, "running") || strings.Contains(text, confirm)
			})
			if w == windows[0] || strings.Contains(b.text(), confirm) {
				b.sees("never connected to cluster west through a gateway")
				b.clicks(confirm)
			}
			b.sees("running")
			b.clicks("Revert")
			b.sees("All devices of this move return")
			b.presses(kb.Enter)
			b.sees("reverted")
			b.harmless()
			if p := moved(b).Progress; p.Reverted != p.Moved+p.Unconfirmed || p.Reverted == 0 {
				t.Errorf("after the revert: %+v", p)
			}
		})
	}
}

// TestRebalance spreads the devices of a cluster over its nodes after one of them was empty.
func TestRebalance(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	const devices = 40
	var connected sync.WaitGroup
	t.Cleanup(connected.Wait)
	for _, w := range windows {
		t.Run(w.name, func(t *testing.T) {
			s.addCluster(w.name)
			second := s.brokers[w.name].Nodes()[1]
			drain := func(draining bool) {
				s.written("drain", func() error {
					_, err := s.api().PatchNode(s.ctx, w.name, second.Name(), client.NodePatch{Draining: &draining}, client.WriteOptions{WaitAll: true})
					return err
				})
			}
			drain(true)
			for i := range devices {
				id := fmt.Sprintf("%s-%03d", w.name, i)
				s.assign(id, w.name)
				s.stays(&connected, id, i)
			}
			s.eventually("all devices on the other node", func() (bool, string) {
				n := len(s.brokers[w.name].Nodes()[0].Connected())
				return n == devices, fmt.Sprint(n)
			})
			drain(false)
			b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
			b.open("/clusters/" + w.name)
			b.clicks("Rebalance")
			b.clicks("Show the plan")
			b.sees("The plan")
			b.harmless()
			plan, err := s.api().PlanMove(s.ctx, client.MoveSpec{Kind: "rebalance", From: w.name})
			s.must(err)
			b.clicks(fmt.Sprintf("Move %d devices", plan.Devices))
			b.sees("Rebalance "+w.name, "done")
			s.eventually("devices on the second node", func() (bool, string) {
				n := len(second.Connected())
				return n > 0, fmt.Sprint(n)
			})
		})
	}
}

// stays connects a device, again and again as real ones do, until the test ends.
func (s *stand) stays(running *sync.WaitGroup, id string, i int) {
	running.Go(func() {
		for s.ctx.Err() == nil {
			d, err := harness.ConnectDevice(s.ctx, harness.DeviceOptions{Address: s.fleet.Gateways()[i%3].MQTT(), ClientID: id, CleanStart: true})
			if err != nil {
				continue
			}
			select {
			case <-d.Done():
			case <-s.ctx.Done():
			}
			d.Kill()
		}
	})
}
