//go:build integration

package console

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/turnout-mqtt/turnout/api/client"
)

// TestAddCluster adds a cluster with a wrong key, sees the reason, and corrects it. Then it empties a node.
func TestAddCluster(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	wrong := filepath.Join(t.TempDir(), "wrong")
	s.must(os.WriteFile(wrong, []byte("console:another"), 0o600))
	for _, w := range windows {
		t.Run(w.name, func(t *testing.T) {
			s.startBrokers(w.name)
			b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
			b.open("/clusters")
			b.clicks("Add cluster")
			b.types("Name", w.name)
			b.types("URL of the management API", s.apis[w.name].URL())
			b.types("Where the gateways find the API key", "the-key-itself")
			b.clicks("Add")
			b.sees("never the secret itself.")
			b.types("Where the gateways find the API key", "file:"+wrong)
			b.clicks("Add")
			b.sees("The cluster cannot work with these settings", "401")
			b.types("Where the gateways find the API key", "file:"+s.key)
			b.clicks("Add")
			b.sees("Something does not work yet") // in this test, the addresses that the brokers report are not those of their ports
			b.clicks("Add all the same")
			b.sees(w.name+" is added", w.name+"-1@127.0.0.1", "found by the management API")
			b.harmless()
			b.clicks("Drain " + w.name + "-1@127.0.0.1")
			b.types("Connections to end each second", "many")
			b.presses(kb.Enter)
			b.sees("Must be a whole number")
			b.types("Connections to end each second", "50"+kb.Enter)
			b.sees("draining")
			b.sees("Cluster " + w.name)
			b.clicks("Use " + w.name + "-1@127.0.0.1 again")
			b.seesNot("draining")
		})
	}
}

// TestBrokenNode opens a cluster whose only node refuses connections. Every page agrees on that, although only another gateway has tried the node.
func TestBrokenNode(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.written("add lab", func() error {
		_, err := s.api().PutCluster(s.ctx, "lab", client.ClusterSpec{Driver: "static", Addresses: map[string]string{"l1": "127.0.0.1:1"}}, client.WriteOptions{WaitAll: true})
		return err
	})
	s.assign("meter-1", "lab")
	s.refused("meter-1", 1)
	b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), desktop)
	b.open("")
	b.sees("lab: l1", "Connection refused", "Start the node", "The installation is unhealthy", "lab has no usable node")
	b.open("/clusters")
	b.sees("0 of 1 up", "connection refused")
	b.open("/clusters/lab")
	b.sees("connection refused", "not usable for ")
	b.harmless()
}

func TestFullClusterHasAProblem(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	s.assign("meter-1", "west")
	s.eventually("the capacity", func() (bool, string) {
		west, err := s.api().Cluster(s.ctx, "west")
		if west.Spec.Capacity = 1; err == nil {
			_, err = s.api().PutCluster(s.ctx, "west", west.Spec, client.WriteOptions{WaitAll: true})
		}
		return err == nil, fmt.Sprint(err)
	})
	b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), desktop)
	b.open("/clusters")
	b.sees("100 % of its capacity of 1")
}

// TestRules adds rules and changes their order, with the keyboard and with the mouse.
func TestRules(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	s.addCluster("east")
	for i := range 3 {
		s.assign(fmt.Sprintf("pump-%d", i), "west")
	}
	for _, w := range windows {
		t.Run(w.name, func(t *testing.T) {
			s.written("remove all rules", func() error {
				_, err := s.api().ReplaceRules(s.ctx, nil, true, client.WriteOptions{WaitAll: true})
				return err
			})
			b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
			b.open("/rules")
			for _, name := range []string{"pumps", "lab", "old"} {
				b.clicks("Add rule")
				b.types("Name of the rule", name)
				b.types("Client ID", name[:3]+"*")
				b.chooses("Cluster", "east")
				b.clicks("Add")
				assigned := map[string]int{"pumps": 3}[name]
				b.sees(name+" is added", "It affects 0 recorded devices", fmt.Sprintf("not affect %d assigned", assigned))
			}
			order := func(want ...string) {
				t.Helper()
				b.eventuallySees("the order "+strings.Join(want, ", "), func() (bool, string) {
					rules, err := s.api().Rules(s.ctx)
					var got []string
					for _, r := range rules.Items {
						got = append(got, r.Name)
					}
					shown, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string](`[...document.querySelectorAll('.rules li')].map(li => li.dataset.name).join(' ')`))
					return strings.Join(got, " ") == strings.Join(want, " ") && shown == strings.Join(want, " "), fmt.Sprint(got, shown, err)
				})
			}
			order("pumps", "lab", "old")
			b.do("reach the first rule", chromedp.Evaluate[chromedp.Void](`document.querySelector('[data-name=pumps] .handle').focus()`))
			b.presses(kb.ArrowDown)
			order("lab", "pumps", "old")
			b.sees("pumps is now 2 of 3")
			b.presses(kb.ArrowDown) // the rule keeps the focus
			order("lab", "old", "pumps")
			from, to := b.middle("[data-name=pumps] .handle"), b.middle("[data-name=lab] .handle")
			b.do("drag", chromedp.MouseEvent(input.DispatchMouseEventTypeMouseMoved, from[0], from[1]), chromedp.MouseEvent(input.DispatchMouseEventTypeMousePressed, from[0], from[1], chromedp.ButtonLeft),
				chromedp.MouseEvent(input.DispatchMouseEventTypeMouseMoved, to[0], to[1], chromedp.ButtonLeft), chromedp.MouseEvent(input.DispatchMouseEventTypeMouseReleased, to[0], to[1], chromedp.ButtonLeft))
			order("pumps", "lab", "old")

			b.types("Client ID", "pump-9")
			b.clicks("Find out")
			b.sees("pumps matches", "leads it to the cluster")
			b.harmless()
		})
	}
}

// TestImport looks at what a list would do, and applies it.
func TestImport(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	for _, w := range windows {
		t.Run(w.name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), evil[:4]+"devices.csv")
			s.must(os.WriteFile(file, []byte("key,cluster\n"+w.name+"-1,west\n"+w.name+"-2,nowhere\n"+w.name+"-3,west\n"), 0o600))
			b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
			b.open("/import")
			b.sees("or drop it here")
			if w == desktop {
				b.drops(file, ".drop")
			} else {
				b.do("choose a file", chromedp.SetUploadFiles("#file", []string{file}))
			}
			b.sees("1 problem in the list", "nowhere", "New devices")
			b.harmless()
			b.clicks("Import the other rows")
			b.sees("2 lines imported")
			if _, err := s.api().Device(s.ctx, w.name+"-3"); err != nil {
				t.Error(err)
			}
		})
	}
}
