//go:build integration

package console

import (
	"flag"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/turnout-mqtt/turnout/api/client"
)

var screens = flag.String("screens", "", "directory for pictures of every page")

// views are all pages, with a text that is there when the page is complete.
var views = []struct{ path, text string }{
	{"", "running"},
	{"/devices", "devices"},
	{"/devices/" + url.PathEscape(evil), "Changes by operators"},
	{"/devices/meter-1", "Changes by operators"},
	{"/sessions?window=0s", "meter-1"},
	{"/refusals", "unknown"},
	{"/gateways", "no certificates"},
	{"/alarms", "There is no record"},
	{"/changes", "assign device"},
	{"/clusters", "both up"},
	{"/clusters/west", "found by the management API"},
	{"/clusters/west/nodes/west-1@127.0.0.1", "Checked at"},
	{"/rules", "pumps"},
	{"/topics", "No topic is shared"},
	{"/import", "or drop it here"},
	{"/settings", "Made of"},
	{"/moves", "1 200 devices of 1 200"},
	{"/moves/new?from=west", "Show the plan"},
	{"/moves/plan", "Plan by weights"},
	{"/moves/1", "Chosen"},
}

// TestEveryPage opens every page with a device that a careless page would run, and takes pictures with -screens.
func TestEveryPage(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	s.addCluster("east")
	for i := range 12 {
		id := fmt.Sprintf("meter-%d", i)
		s.assign(id, []string{"west", "east"}[i%2])
		s.connect(id, i)
	}
	s.refused(evil, 0)
	s.assign(evil, "west")
	s.connect(evil, 1)
	s.refused("stranger", 1)
	s.written("add a rule", func() error {
		_, err := s.api().PutRule(s.ctx, "pumps", client.Rule{Match: client.RuleMatch{ClientID: "pump-*", Username: evil}, Cluster: "east"}, client.RuleWrite{})
		return err
	})
	s.written("move "+evil, func() error {
		_, err := s.api().StartMove(s.ctx, client.MoveSpec{From: "west", To: "east", Keys: []string{evil}, Close: "disconnect", Arrive: 1}, client.WriteOptions{})
		return err
	})
	var many strings.Builder
	for i := range 1200 {
		fmt.Fprintf(&many, `{"key":"lock-%d","cluster":"west"}`+"\n", i)
	}
	s.written("import", func() error {
		_, err := s.api().ImportDevices(s.ctx, strings.NewReader(many.String()), client.WriteOptions{})
		return err
	})
	s.written("move 1200 devices", func() error {
		_, err := s.api().StartMove(s.ctx, client.MoveSpec{From: "west", To: "east", Prefix: "lock-", Rate: 5000}, client.WriteOptions{})
		return err
	})
	for _, w := range windows {
		b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
		for _, v := range views {
			b.open(v.path)
			b.sees(v.text)
			b.harmless()
			if v.path == "" && w == desktop {
				b.logTransfer()
			}
			if *screens != "" {
				b.pictures(w.name + strings.ReplaceAll(v.path, "/", "-"))
			}
		}
		b.open("/clusters/" + url.PathEscape("no-"+w.name))
		b.sees("no-"+w.name, "no such cluster", "Try again")
		b.open("/changes?device=" + url.QueryEscape(evil))
		b.clicks("cluster: west")
		b.sees("assign device "+evil, "Close")
		b.harmless()
	}
}

// logTransfer says how much the first view loads, with the answers of the API. docs/development/benchmarks.md has the figure.
func (b *browser) logTransfer() {
	b.t.Helper()
	loaded, err := chromedp.Run(b.ctx, chromedp.Evaluate[map[string]int](`[...performance.getEntriesByType('navigation'), ...performance.getEntriesByType('resource')].reduce((sum, e) => {
		const kind = e.name.includes('/v1/') ? 'answers' : 'files'
		return {...sum, [kind]: sum[kind] + e.transferSize}
	}, {files: 0, answers: 0})`))
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Logf("the first view transfers %d bytes of files and %d bytes of answers", loaded["files"], loaded["answers"])
}

// pictures writes the whole page in both colour schemes.
func (b *browser) pictures(name string) {
	b.t.Helper()
	for _, scheme := range []string{"light", "dark"} {
		_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
		if err != nil {
			b.t.Fatal(err)
		}
		png, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
		if err != nil {
			b.t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(*screens, name+"-"+scheme+".png"), png, 0o644); err != nil {
			b.t.Fatal(err)
		}
	}
}
