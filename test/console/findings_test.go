//go:build integration

package console

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// disguised is a device whose name looks like another one unless the page quotes it.
const disguised = "pump\u202egnp.exe"

// addSeparateCluster adds a cluster with the nodes n1 and n2, of which Turnout assumes that they share nothing.
func (s *stand) addSeparateCluster(name string, carry bool) {
	s.t.Helper()
	s.startBrokers(name)
	nodes, spec := s.brokers[name].Nodes(), client.ClusterSpec{Driver: "static", CarrySessions: carry}
	addresses := s.brokers[name].Overrides()
	spec.Addresses = map[string]string{"n1": addresses[nodes[0].Name()], "n2": addresses[nodes[1].Name()]}
	s.written("add "+name, func() error {
		_, err := s.api().PutCluster(s.ctx, name, spec, client.WriteOptions{WaitAll: true})
		return err
	})
	s.eventually("the nodes of "+name, func() (bool, string) {
		nodes, err := s.api().Nodes(s.ctx, name)
		return len(nodes) == 2, fmt.Sprint(nodes, err)
	})
}

func (s *stand) setDraining(cluster, node string, draining bool) {
	s.t.Helper()
	s.written("drain", func() error {
		_, err := s.api().PatchNode(s.ctx, cluster, node, client.NodePatch{Draining: &draining}, client.WriteOptions{WaitAll: true})
		return err
	})
}

// putToSleep leaves a persistent session of each device at node n1 of a cluster.
func (s *stand) putToSleep(cluster string, keys ...string) {
	s.t.Helper()
	s.setDraining(cluster, "n2", true)
	for _, key := range keys {
		s.assign(key, cluster)
		s.eventually("the binding of "+key, func() (bool, string) {
			d, err := harness.ConnectDevice(s.ctx, harness.DeviceOptions{
				Address: s.fleet.Gateways()[0].MQTT(), ClientID: key, Subscribe: []string{"devices/" + key + "/commands"},
			})
			if err != nil {
				return false, err.Error()
			}
			defer d.Disconnect()
			record, err := s.api().Device(s.ctx, key)
			return record.Binding != nil, fmt.Sprint(record, err)
		})
	}
	s.setDraining(cluster, "n2", false)
}

// runs runs a script in the page, and returns its value as text.
func (b *browser) runs(script string) string {
	b.t.Helper()
	value, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](`String(`+script+`)`))
	if err != nil {
		b.t.Fatal(err)
	}
	return value
}

// intercepts stands in for a proxy. answer is a script for the requests whose address has the text; pass() forwards one.
func (b *browser) intercepts(text, answer string) {
	b.t.Helper()
	b.runs(fmt.Sprintf(`(window.direct ??= fetch, window.fetch = async (address, init) => {
		const pass = () => direct(address, init)
		return address.includes(%q) ? %s : pass()
	})`, text, answer))
}

// Answers for intercepts. held waits until the test calls release(), or the page gives up.
const (
	badGateway = `new Response('', {status: 502})`
	timedOut   = `Promise.reject(new DOMException('', 'TimeoutError'))`
	held       = `new Promise((go, fail) => {
		window.release = go
		init.signal.onabort = () => fail(init.signal.reason)
	}).then(pass)`
)

// looksAt checks the page, and takes pictures with -screens.
func (b *browser) looksAt(w window, name string) {
	b.t.Helper()
	if b.harmless(); b.runs(`(d => d?.scrollWidth > d?.clientWidth)(document.querySelector('dialog'))`) == "true" {
		b.t.Errorf("%s: the dialog scrolls sideways", name)
	}
	if *screens != "" {
		b.pictures(w.name + "-" + name)
	}
}

// TestDrainWithFindings drains a node with sleeping devices, and then reads whether the nodes are safe to stop.
func TestDrainWithFindings(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addSeparateCluster("west", false)
	s.putToSleep("west", evil, disguised)
	for _, w := range windows {
		s.setDraining("west", "n1", false)
		b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
		b.open("/clusters/west")
		b.clicks("Drain n1")
		b.sees("2 devices would go to another node of west", "2 devices will lose any subscriptions",
			"Remedy: turnout cluster set west --carry-sessions carries them")
		b.looksAt(w, "drain")
		b.clicks(`"pump\u202egnp.exe"`)
		b.sees("Where it belongs")
		b.seesNot("It gets no new devices")

		b.open("/clusters/west")
		b.clicks("Drain n1")
		b.sees("2 devices will lose")
		b.types("Connections to end each second", "50")
		b.seesNot("2 devices will lose") // they were for other values
		b.clicks("Drain")
		b.sees("2 devices will lose")
		if n, err := s.api().Node(s.ctx, "west", "n1"); err != nil || n.Draining {
			t.Fatalf("before the findings were accepted: %+v, %v", n, err)
		}
		b.clicks("Drain all the same")
		b.sees("Cluster west", "draining", "Not safe to stop", "Checked at", evil)
		b.looksAt(w, "drained")
	}
}

// TestStopCheck follows the answer from "not safe" to "safe", and sees that a failed check is neither.
func TestStopCheck(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addSeparateCluster("west", false)
	s.putToSleep("west", "meter")
	for _, w := range windows {
		b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
		b.open("/clusters/west")
		b.sees("Not safe to stop", "will connect there again", "meter")
		b.looksAt(w, "stop-cluster")
		b.clicks("n2")
		b.sees("Cluster west", "Not safe to stop", "still takes the devices")
		b.clicks("Drain n2")
		b.sees("Nothing would be lost")
		b.clicks("Drain")
		b.sees("Safe to stop\n")
		b.looksAt(w, "stop-safe")

		b.intercepts("stop-check", badGateway)
		b.clicks("Check again")
		b.sees("Unknown", "The check failed")
		b.seesNot("Safe to stop\n")
		b.intercepts("stop-check", "pass()")
		b.clicks("Check again")
		b.sees("Safe to stop\n")

		b.intercepts("stop-check", held)
		s.assign("other-"+w.name, "west") // by somebody else
		b.until("the end of the old answer", func(text string) bool {
			return strings.Contains(text, "Something has changed") || strings.Contains(text, "Checking what still waits")
		})
		if strings.Contains(b.text(), "Safe to stop\n") {
			t.Error("an outdated answer counts as safe")
		}
		_, err := s.api().DeleteDevice(s.ctx, "other-"+w.name, client.WriteOptions{}) // it might have a session at n2
		s.must(err)
		s.setDraining("west", "n2", false)
	}
}

// TestBlockedRemoval removes a cluster in which a session waits. On the desktop, sessions begin to wait while the dialog
// is open. On the phone, the dry runs miss the session, and the gateway refuses the write.
func TestBlockedRemoval(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("east")
	for _, w := range windows {
		s.addSeparateCluster(w.name, true)
		strand := func(key string) {
			s.putToSleep(w.name, key)
			s.assign(key, "east")
		}
		b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
		b.open("/clusters/" + w.name)
		b.clicks("Remove")
		b.sees("Nothing would be lost")
		strand(evil + w.name)
		const label = "Remove all the same"
		if w == phone {
			b.intercepts("dry_run", `new Response('{"assessment": {"findings": []}}')`)
			b.clicks("Remove")
			b.sees("Nothing was changed, because a finding now blocks")
			b.intercepts("dry_run", "pass()")
		} else {
			b.clicks("Remove")
			b.sees("Nothing was changed, because the check now finds more", "new: loss")
			b.clicks("Do it anyway (force)")
			strand("latecomer")
			b.clicks(label)
			b.sees("latecomer") // the tick is gone, as the next click shows
		}
		b.sees("loss, needs force", "and will be lost", evil+w.name)
		b.looksAt(w, "blocked")
		b.clicks(label)
		if focus := b.runs(`document.activeElement.type`); focus != "checkbox" {
			t.Errorf("the button leads to %s, want the checkbox", focus)
		}
		if _, err := s.api().Cluster(s.ctx, w.name); err != nil {
			t.Fatal("without the override: ", err)
		}
		b.clicks("Do it anyway (force)")
		b.clicks(label)
		b.sees(w.name + " is removed")
		if _, err := s.api().Cluster(s.ctx, w.name); err == nil {
			t.Error("the cluster is still there")
		}
	}
}

// TestHarmlessChange needs one click for a harmless change, and a second one if the dry run has no answer.
func TestHarmlessChange(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	for _, w := range windows {
		b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
		rate := w.width
		enter := func() {
			rate++
			b.clicks("Change the rate")
			b.types("Connections to end each second", fmt.Sprint(rate)+kb.Enter)
		}
		expect := func(want int64) {
			t.Helper()
			got, err := s.api().Settings(s.ctx)
			if s.must(err); fmt.Sprint(got.Closing.PerSecond) != fmt.Sprint(want) {
				t.Fatalf("the rate is %v, want %d", got.Closing.PerSecond, want)
			}
		}
		const dialog = "how many come back in a second"
		b.open("/settings")
		b.sees("Made of")
		b.intercepts("dry_run", held)
		enter()
		b.sees("Checking…")
		b.runs("release()")
		b.seesNot(dialog)
		expect(rate)

		enter()
		b.sees("Checking…")
		b.clicks("Cancel")
		b.runs("release()")
		for i, failure := range []string{badGateway, timedOut, `new Response('{}')`} {
			b.intercepts("dry_run", failure)
			enter()
			b.sees("The effect of this change is unknown")
			b.looksAt(w, "unknown")
			if expect(w.width + 1); strings.Contains(b.text(), "Nothing would be lost") {
				t.Errorf("%s counts as no findings", failure)
			}
			if i < 2 {
				b.clicks("Cancel")
			}
		}
		b.clicks("Change all the same")
		b.seesNot(dialog)
		expect(rate)
	}
}

// TestFindingsOfOtherChanges sees findings before a move, an import, an assignment and a new order of the rules.
func TestFindingsOfOtherChanges(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addSeparateCluster("west", false)
	s.addCluster("east")
	s.putToSleep("west", "meter")
	s.written("add rules", func() error {
		_, err := s.api().ReplaceRules(s.ctx, []client.Rule{
			{Name: "narrow", Match: client.RuleMatch{ClientID: "pump-1*"}, Cluster: "east"},
			{Name: "wide", Match: client.RuleMatch{ClientID: "pump-*"}, Cluster: "west"},
		}, false, client.WriteOptions{WaitAll: true})
		return err
	})
	b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), desktop)
	seesLoss := func(name string) {
		t.Helper()
		const loss = "1 device will lose any subscriptions"
		b.sees("1 device would go from west to east", loss)
		if b.looksAt(desktop, name); strings.Count(b.text(), loss) != 1 {
			t.Errorf("the finding is repeated:\n%s", b.text())
		}
	}
	b.open("/moves/new?from=west&percent=0")
	b.clicks("Show the plan")
	b.sees("A share must be above 0")
	b.open("/moves/new?from=west")
	b.clicks("Show the plan")
	seesLoss("plan")
	fieldsEnd := `document.querySelector('form .actions').getBoundingClientRect().bottom + scrollY`
	before := b.runs("Math.round(" + fieldsEnd + ")")
	b.runs(`document.querySelector('.findings').style.height = '2000px'`)
	if after := b.runs("Math.round(" + fieldsEnd + ")"); after != before {
		t.Errorf("a long plan moves the end of the form from %s to %s", before, after)
	}
	s.putToSleep("west", "latecomer")
	b.clicks("Move 1 device")
	b.sees("Nothing was changed", "new: loss", "2 devices will lose")
	if moves, err := s.api().Moves(s.ctx); err != nil || len(moves.Items) > 0 {
		t.Fatalf("a move with an unseen finding: %+v, %v", moves, err)
	}

	file := filepath.Join(t.TempDir(), "devices.csv")
	s.must(os.WriteFile(file, []byte("key,cluster\nmeter,east\nother,nowhere\n"), 0o600))
	b.open("/import")
	b.sees("or drop it here")
	b.drops(file, ".drop")
	seesLoss("import")

	b.open("/devices/meter")
	b.clicks("Assign")
	b.chooses("Cluster", "east")
	seesLoss("assign")
	b.intercepts("dry_run", badGateway)
	b.clicks("Assign")
	b.sees("Nothing was changed, because the check could not be repeated")

	s.assign("fresh", "west")
	b.open("/devices/fresh")
	b.clicks("Assign")
	b.chooses("Cluster", "east")
	b.sees("1 device would go from west to east")
	s.putToSleep("west", "fresh")
	b.clicks("Assign")
	b.sees("Nothing was changed", "new: loss")
	if d, err := s.api().Device(s.ctx, "fresh"); err != nil || d.Cluster != "west" {
		t.Fatalf("an assignment with an unseen finding: %+v, %v", d, err)
	}
	b.checksWhatIsNew()

	b.open("/rules")
	b.sees("narrow")
	b.runs(`document.querySelector('[data-name=narrow] .handle').focus()`)
	b.presses(kb.ArrowDown)
	b.sees("could never apply")
	b.clicks("Do it anyway (force)")
	b.clicks("Move all the same")
	b.sees("narrow is now 2 of 2")
	b.clicks("Remove wide")
	b.sees("Its devices follow the next rule that matches them")
}

// checksWhatIsNew tries the rule that lets a fleet with drifting counts finish a change.
func (b *browser) checksWhatIsNew() {
	b.t.Helper()
	b.runs(`import(new URL('findings.js', document.querySelector('script').src))
		.then(m => { window.isNewFinding = m.isNewFinding })`)
	b.eventuallySees("the module", func() (bool, string) { return b.runs(`'isNewFinding' in window`) == "true", "" })
	devices := func(n int, node string) string {
		return fmt.Sprintf(`{unit: 'device', count: %d, examples: ['d%[1]d'], message: '%[1]d devices wait at %s'}`, n, node)
	}
	application := func(name string) string {
		return fmt.Sprintf(`{unit: 'application', count: 1, examples: [%q], message: 'for 1 application (%[1]q)'}`, name)
	}
	for _, tc := range []struct {
		accepted, now string
		isNew         bool
	}{
		{devices(100, "w1"), devices(110, "w1"), false},
		{devices(100, "w1"), devices(111, "w1"), true},
		{devices(100, "w1"), devices(5, "w1"), false},
		{devices(100, "w1"), devices(5, "w2"), true},
		{application("a"), application("a"), false},
		{application("a"), application("b"), true},
		{devices(1, `topics such as "a"`), devices(1, `topics such as "b"`), false},
		{`{kind: 'channel_untested', count: 1, message: 'port 1'}`, `{kind: 'channel_untested', count: 1, message: 'port 2'}`, false},
	} {
		if got := b.runs(fmt.Sprintf("isNewFinding(%s, [%s])", tc.now, tc.accepted)); got != fmt.Sprint(tc.isNew) {
			b.t.Errorf("%+v: got %s", tc, got)
		}
	}
}
