//go:build integration

package console

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// nowhere is an address at which no broker listens.
const nowhere = "127.0.0.1:1"

// startLargeFleet adds site-1 to site-200, which share two brokers. site-199 is down, and site-180 to site-189 have lost
// one node each. site-101 has one connected device, site-102 two, and so on up to site-110.
func startLargeFleet(t *testing.T) (*stand, map[string]*harness.Device) {
	s := newStand(t, nil)
	s.startBrokers("shared")
	var brokers []string
	for _, address := range s.brokers["shared"].Overrides() {
		brokers = append(brokers, address)
	}
	for i := 1; i <= 200; i++ {
		addresses := map[string]string{"n1": brokers[0], "n2": brokers[1]}
		if i == 199 {
			addresses = map[string]string{"n1": nowhere}
		} else if i/10 == 18 {
			addresses["n2"] = nowhere
		}
		s.written("add a cluster", func() error {
			spec := client.ClusterSpec{Driver: "static", Addresses: addresses}
			_, err := s.api().PutCluster(s.ctx, fmt.Sprint("site-", i), spec, client.WriteOptions{})
			return err
		})
	}
	var list strings.Builder
	var meters []string
	record := func(key string, site int) { fmt.Fprintf(&list, `{"key":%q,"cluster":"site-%d"}`+"\n", key, site) }
	for site := 101; site <= 110; site++ {
		for i := 1; i <= site-100; i++ {
			meters = append(meters, fmt.Sprintf("meter-%d-%d", site, i))
			record(meters[len(meters)-1], site)
		}
	}
	for i := range 1000 {
		record(fmt.Sprint("lock-", i), 1)
	}
	for i := range 40 { // too long for one request about their presence
		record(fmt.Sprint(strings.Repeat("ü", 120), i), 3)
	}
	record("stranded", 199)
	s.written("import", func() error {
		_, err := s.api().ImportDevices(s.ctx, strings.NewReader(list.String()), client.WriteOptions{WaitAll: true})
		return err
	})
	devices := map[string]*harness.Device{}
	for i, id := range meters {
		devices[id] = s.connect(id, i)
	}
	return s, devices
}

// keepPublishing has a device send about ten messages a second until the test ends.
func (s *stand) keepPublishing(d *harness.Device, size int) {
	ctx, stop := context.WithCancel(s.ctx)
	var running sync.WaitGroup
	s.t.Cleanup(func() { stop(); running.Wait() })
	running.Go(func() {
		for range time.Tick(100 * time.Millisecond) {
			if ctx.Err() != nil || d.Publish(ctx, harness.Message{Topic: "data", QoS: 1, Payload: make([]byte, size)}) != nil {
				return
			}
		}
	})
}

// TestTwoHundredClusters is an operator of a large fleet in which some clusters are broken and a move runs.
func TestTwoHundredClusters(t *testing.T) {
	t.Parallel()
	s, devices := startLargeFleet(t)
	// These three use different gateways. meter-101-1 has sent more than they will, and is idle now.
	for id, size := range map[string]int{"meter-103-2": 3000, "meter-103-3": 900, "meter-104-1": 200} {
		s.keepPublishing(devices[id], size)
	}
	for range 200 {
		s.must(devices["meter-101-1"].Publish(s.ctx, harness.Message{Topic: "data", QoS: 1, Payload: make([]byte, 50_000)}))
	}
	s.must(harness.Eventually(s.ctx, "one alarm and eleven broken nodes", func() (bool, string) {
		health, err := s.api().FleetHealth(s.ctx)
		return len(health.Problems) == 12, fmt.Sprint(health, err)
	}))
	s.refused("stranded", 1)
	s.refused(evil, 2)
	s.written("start a move", func() error {
		_, err := s.api().StartMove(s.ctx, client.MoveSpec{From: "site-1", To: "site-2", Rate: 3}, client.WriteOptions{})
		return err
	})
	var b *browser
	for _, w := range windows {
		b = newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
		b.ranksSessions(w)
		b.readsCauses(w)
		b.browsesClusters(w)
		b.readsOverview(w)
		b.open("/devices?q=meter-102")
		b.sees("meter-102-1\nconnected", "meter-102-2\nconnected")
		b.inspects(w, "devices")
	}
	devices["meter-102-1"].Disconnect()
	b.sees("meter-102-1\noffline")
	b.types("Search", "ü")
	b.sees("ü0\noffline", "ü20\noffline")

	s.must(s.fleet.Gateways()[2].Stop(s.ctx))
	b.types("Search", "meter-10")
	b.sees("meter-101-1\nconnected", "meter-102-1\nunknown")
	b.clicks("meter-102-1")
	b.sees("It may be connected to a gateway that does not answer")
	b.open("/sessions?window=0s")
	b.sees("No answer from gw-3", "meter-101-1")
	b.open("/gateways")
	b.seesFirstRows("Gateways", "gw-3")
	b.inspects(desktop, "gateways")

	tablet := window{"tablet", 900, 900} // has the menu at the side, but little room for tables
	b.do("narrow the window", chromedp.EmulateViewport(tablet.width, tablet.height))
	for page, text := range map[string]string{"clusters": "site-199", "sessions": "meter-103-2", "gateways": "voter"} {
		b.open("/" + page)
		b.sees(text)
		b.inspects(tablet, page)
	}
}

func (b *browser) ranksSessions(w window) {
	b.open("/sessions")
	b.seesFirstRows("Connections", "meter-103-2", "meter-103-3", "meter-104-1")
	b.sees("B/s in 55 connections")
	b.inspects(w, "sessions")
	b.chooses("Traffic", "total")
	b.seesFirstRows("Connections", "meter-101-1", "meter-103-2")
	b.sees("10 MB")
	b.chooses("Cluster", "site-104")
	b.seesFirstRows("Connections", "meter-104-1")
	b.sees("in 4 connections")
}

func (b *browser) readsCauses(w window) {
	b.open("/refusals")
	b.sees("stranded", "connection refused", evil)
	if cut := b.measure(`[...document.querySelectorAll('main :is(td, td *, [role=cell])')]
		.filter(e => e.scrollWidth > e.clientWidth + 1).length`); cut > 0 {
		b.t.Errorf("%s: %d cells are cut", w.name, cut)
	}
	b.inspects(w, "refusals")
	b.types("Search", "connection refused")
	b.seesFirstRows("Refused devices", "stranded")
	b.seesNot(evil)
}

func (b *browser) browsesClusters(w window) {
	b.open("/clusters")
	b.seesFirstRows("Clusters", "site-199", "site-180", "site-181")
	b.sees("1–25 of 200", "has no usable node; n1: connection refused", "1 of 2 up")
	b.inspects(w, "clusters")
	if n := b.measure(`new Set(performance.getEntries().map(e => e.name).filter(n => n.includes('/v1/'))).size`); n > 10 {
		b.t.Errorf("the page makes %d different requests", n)
	}
	b.chooses("Order", "Cluster, reversed")
	b.clicks("Next")
	b.seesFirstRows("Clusters", "site-175", "site-174")
	b.until("nodes in every row", func(text string) bool { return strings.Count(text, "both up") == 25 })
	if w == desktop {
		b.clicks("Sort by Connected")
	} else {
		b.chooses("Order", "Connected")
	}
	b.seesFirstRows("Clusters", "site-110", "site-109")
	b.types("Search", "SITE-10")
	b.sees("Found 11 of 200")
	b.open(strings.TrimPrefix(b.address(), b.base+"/console")) // the address has search and order
	b.seesFirstRows("Clusters", "site-109", "site-108")
	b.types("Search", evil)
	b.sees("Nothing matches")
	b.harmless()
}

func (b *browser) readsOverview(w window) {
	b.open("")
	b.sees("site-199 has no usable node", "site-199: n1", "Moves in progress", "site-1 → site-2", "All 200 clusters")
	b.seesFirstRows("Clusters", "site-199")
	b.until("a message rate", regexp.MustCompile(`Messages\n[1-9][\d.]* per second`).MatchString)
	b.sees("site-105\nsite-106\nsite-107\nsite-108\nsite-109\nsite-110\n194 other clusters")
	b.waitsFor("the sum of the small clusters", `/other clusters 10\sdevices/.test(document.querySelector('.plot svg').ariaLabel)`)
	if height, most := b.measure(`document.body.scrollHeight`), map[window]int{desktop: 2200, phone: 4200}[w]; height > most {
		b.t.Errorf("%s: the overview is %d pixels tall", w.name, height)
	}
	b.inspects(w, "overview")
	b.seesNot("site-189: n2")
	b.clicks("7 more problems")
	b.chooses("Time", "last 24 hours")
	b.sees("Refused in the last 24 hours", "site-189: n2")
	b.waitsFor("the series of a day", `performance.getEntries().some(e => /v1.series.*since=24h/.test(e.name))`)
}

// seesFirstRows waits until a table begins with these rows.
func (b *browser) seesFirstRows(table string, names ...string) {
	b.t.Helper()
	want := strings.Join(names, ",") + ","
	b.waitsFor(table+" to begin with "+want, fmt.Sprintf(`[...document.querySelectorAll('[aria-label=%q] td:first-child')]
		.filter(e => e.checkVisibility()).map(e => e.textContent + ',').join('').startsWith(%q)`, table, want))
}

// waitsFor waits until a JavaScript expression is true.
func (b *browser) waitsFor(what, expression string) {
	b.t.Helper()
	b.eventuallySees(what, func() (bool, string) {
		holds, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool](expression))
		return holds, fmt.Sprintf("%v\n%s", err, b.text())
	})
}

func (b *browser) measure(expression string) int {
	b.t.Helper()
	n, err := chromedp.Run(b.ctx, chromedp.Evaluate[int](expression))
	if err != nil {
		b.t.Fatal(err)
	}
	return n
}

// inspects checks that the page is harmless, and takes pictures with -screens.
func (b *browser) inspects(w window, page string) {
	b.t.Helper()
	b.harmless()
	if *screens != "" {
		b.pictures("large-" + w.name + "-" + page)
	}
}

// TestChartOfManyGateways gives the chart's arithmetic more gateways than a test can start. The first one did not answer.
func TestChartOfManyGateways(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), desktop)
	b.open("/gateways")
	b.sees("no certificates")
	b.do("sum the rest", chromedp.Evaluate[chromedp.Void](`
		void import(new URL('series.js', document.scripts[0].src)).then(({ keepLargest }) => {
			const lines = [0, 9, 1, 8, 2, 7, 6, 5, 4].map(n => ({ name: 'g' + n, values: n ? [null, n, 1] : [] }))
			const kept = keepLargest(lines, 'gateways')
			document.body.append(kept.map(line => line.name) + JSON.stringify(kept.at(-1).values))
		})`))
	b.sees("g9,g8,g7,g6,g5,g4,3 other gateways[null,3,2]")
}
