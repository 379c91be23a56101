package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.yaml.in/yaml/v4"

	"github.com/turnout-mqtt/turnout/cmd/turnout/internal/reference"
	"github.com/turnout-mqtt/turnout/node"
)

// loadAlertGroups reads the alert rules. Unknown keys are errors.
func loadAlertGroups(t *testing.T) []reference.AlertGroup {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("..", "..", "deploy", "prometheus", "alerts.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	var file struct{ Groups []reference.AlertGroup }
	d := yaml.NewDecoder(strings.NewReader(string(b)))
	d.KnownFields(true)
	if err := d.Decode(&file); err != nil {
		t.Fatal(err)
	}
	return file.Groups
}

func loadAlerts(t *testing.T) (all []reference.AlertRule) {
	t.Helper()
	for _, g := range loadAlertGroups(t) {
		all = append(all, g.Rules...)
	}
	if len(all) == 0 {
		t.Fatal("there are no rules")
	}
	return all
}

// families are the names of metrics and whether they are histograms or summaries, which are asked for by _bucket, _sum and _count.
type families map[string]bool

// has reports whether a name of a rule is one that is served.
func (f families) has(name string) bool {
	if _, ok := f[name]; ok {
		return true
	}
	for _, suffix := range []string{"_bucket", "_sum", "_count"} {
		if base, ok := strings.CutSuffix(name, suffix); ok && f[base] {
			return true
		}
	}
	return false
}

var (
	typeLine = regexp.MustCompile(`(?m)^# TYPE (\S+) (\S+)$`)
	descName = regexp.MustCompile(`^Desc\{fqName: "([^"]+)"`)
)

// familiesOf reads the families of an answer of /metrics.
func familiesOf(text string) families {
	out := families{}
	for _, m := range typeLine.FindAllStringSubmatch(text, -1) {
		out[m[1]] = m[2] == "histogram" || m[2] == "summary"
	}
	return out
}

// descriptions are those of everything that a gateway registers.
func descriptions(t *testing.T) []string {
	t.Helper()
	registry, err := newRegistry()
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := node.Load(writeFile(t, "turnout.yaml", keepOpen), []string{"TURNOUT_DATA_DIR=" + t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := node.New(cfg, node.Options{Registerer: registry, Gatherer: registry}); err != nil {
		t.Fatal(err)
	}
	var out []string
	descs := make(chan *prometheus.Desc)
	go func() {
		registry.Describe(descs)
		close(descs)
	}()
	for d := range descs {
		out = append(out, d.String())
	}
	return out
}

// described returns what a gateway may serve. That a metric is a histogram is only known once it has a value.
func described(t *testing.T) families {
	t.Helper()
	out := families{}
	for _, d := range descriptions(t) {
		m := descName.FindStringSubmatch(d)
		if m == nil {
			t.Fatalf("no name in %v", d)
		}
		if m[1] != libraryPrefix { // the sink describes itself as this, and nothing has the name
			out[m[1]] = false
		}
	}
	for _, names := range []map[string]string{libraryGauges(), libraryCounters(), librarySummaries()} {
		for name := range names {
			out[strings.Join(libraryKey(name), "_")] = false
		}
	}
	for name := range librarySummaries() {
		out[strings.Join(libraryKey(name), "_")] = true
	}
	return out
}

// scrapeThree runs three gateways with a broker cluster, and returns what one of them serves.
func scrapeThree(t *testing.T) string {
	t.Helper()
	file := writeFile(t, "turnout.yaml", keepOpen)
	var servers []*server
	var api, gossip string
	for i := range 3 {
		args := []string{"--config", file, "--name", fmt.Sprintf("gw-%d", i), "--data-dir", t.TempDir(), "--expect", "3"}
		if gossip != "" {
			args = append(args, "--join", gossip)
		}
		s := startServe(t, args...)
		servers = append(servers, s)
		m := s.next(t, s.stdout, ` api=(\S+) .* gossip=(\S+)$`)
		api = m[1]
		if gossip == "" {
			gossip = m[2]
		}
	}
	environ := []string{"TURNOUT_URL=http://" + api}
	eventually(t, environ, "ready", "health", "--ready")
	// A leader that is lost meanwhile leaves the outcome unknown, and a second try may find the cluster there.
	added := run(t, environ, "", "cluster", "add", "lab", "--node", "a=127.0.0.1:1884")
	for limit := time.Now().Add(waitLimit); run(t, environ, "", "cluster", "show", "lab").code != exitOK; time.Sleep(20 * time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatalf("cluster add: %+v", added)
		}
		added = run(t, environ, "", "cluster", "add", "lab", "--node", "a=127.0.0.1:1884")
	}
	eventually(t, environ, "3 voters", "status")
	text := get(t, "http://"+api+"/metrics")
	for _, s := range servers {
		s.signals <- os.Interrupt
	}
	for _, s := range servers {
		s.wait(t)
	}
	return text
}

// Parts of PromQL that hold no names of metrics.
var (
	promStrings  = regexp.MustCompile(`"[^"]*"`)
	promMatchers = regexp.MustCompile(`\{[^}]*\}`)
	promRanges   = regexp.MustCompile(`\[[^\]]*\]`)
	promGrouping = regexp.MustCompile(`\b(by|without|on|ignoring|group_left|group_right)\s*\([^)]*\)`)
	promWord     = regexp.MustCompile(`\b[a-zA-Z_:][a-zA-Z0-9_:]*\s*\(?`)
)

// metricNames returns the names of the metrics in an expression: words that are neither functions, operators, nor labels.
func metricNames(expr string) []string {
	for _, drop := range []*regexp.Regexp{promStrings, promMatchers, promRanges, promGrouping} {
		expr = drop.ReplaceAllString(expr, " ")
	}
	var names []string
	for _, word := range promWord.FindAllString(expr, -1) {
		name := strings.TrimSpace(word)
		if strings.HasSuffix(name, "(") || slices.Contains([]string{"and", "or", "unless", "bool", "offset"}, name) {
			continue
		}
		names = append(names, name)
	}
	return names
}

func TestMetricNames(t *testing.T) {
	const expr = `sum by (job, le) (rate(a_total{x=~"b|c(d)"}[5m])) / on (job) group_left () max without (e) (f:g) > 0.5 and time() - h unless i offset 5m == 1`
	if got, want := metricNames(expr), []string{"a_total", "f:g", "h", "i"}; !slices.Equal(got, want) {
		t.Errorf("names %q, want %q", got, want)
	}
}

// balanced reports whether brackets of all kinds are closed in order. It is all that is checked of the syntax here: Prometheus's own parser comes
// with all of Prometheus.
func balanced(expr string) bool {
	var open []rune
	for _, r := range promStrings.ReplaceAllString(expr, "") {
		switch r {
		case '(', '[', '{':
			open = append(open, r)
		case ')', ']', '}':
			if len(open) == 0 || open[len(open)-1] != map[rune]rune{')': '(', ']': '[', '}': '{'}[r] {
				return false
			}
			open = open[:len(open)-1]
		case '"':
			return false
		}
	}
	return len(open) == 0
}

func TestBalanced(t *testing.T) {
	for expr, want := range map[string]bool{
		`a{b="("}[5m]`: true, `((a))`: true, `(a`: false, `a)`: false, `(a]`: false, `a{b="c}`: false, `a{b=")"`: false,
	} {
		if balanced(expr) != want {
			t.Errorf("%s: %v", expr, !want)
		}
	}
}

// runbook is what an alert's annotation of that name must be.
func runbook(alert string) string { return "docs/alerts.md#" + strings.ToLower(alert) }

// TestMetrics checks the alert rules, docs/metrics.md and the dashboard against the metrics that gateways serve.
func TestMetrics(t *testing.T) {
	names, text := described(t), scrapeThree(t)
	for name, summed := range familiesOf(text) {
		names[name] = summed || names[name]
	}
	t.Run("alert rules", func(t *testing.T) { checkAlerts(t, names, text) })
	t.Run("documented", func(t *testing.T) { checkDoc(t, names, text, readDoc(t, "metrics.md")) })
	t.Run("dashboard", func(t *testing.T) { checkDashboard(t, names, text) })
}

// checkAlerts checks that every rule is complete and can come true, and that every alarm of a gateway has a rule.
func checkAlerts(t *testing.T, names families, text string) {
	seen := map[string]bool{}
	duration := regexp.MustCompile(`^[1-9][0-9]*[smh]$`)
	for _, r := range loadAlerts(t) {
		if r.Alert == "" || seen[r.Alert] || !strings.HasPrefix(r.Alert, "Turnout") {
			t.Errorf("name %q: must be its own and begin with Turnout", r.Alert)
		}
		seen[r.Alert] = true
		if s := r.Labels["severity"]; s != "critical" && s != "warning" {
			t.Errorf("%s: severity %q", r.Alert, s)
		}
		if r.For != "" && !duration.MatchString(r.For) {
			t.Errorf("%s: for %q", r.Alert, r.For)
		}
		for _, key := range []string{"summary", "description"} {
			if r.Annotations[key] == "" {
				t.Errorf("%s: no %s", r.Alert, key)
			}
		}
		if got := r.Annotations["runbook"]; got != runbook(r.Alert) {
			t.Errorf("%s: runbook %q, want %q", r.Alert, got, runbook(r.Alert))
		}
		if !balanced(r.Expr) {
			t.Errorf("%s: brackets or quotes are not closed: %s", r.Alert, r.Expr)
		}
		of := metricNames(r.Expr)
		if len(of) == 0 {
			t.Errorf("%s: no metric in %s", r.Alert, r.Expr)
		}
		for _, name := range of {
			if name != "up" && !names.has(name) { // up is Prometheus's own
				t.Errorf("%s: no gateway serves %s", r.Alert, name)
			}
		}
		checkMatchers(t, r, text)
	}
	for _, m := range regexp.MustCompile(`(?m)^turnout_alarm\{alarm="(\w+)"\}`).FindAllStringSubmatch(text, -1) {
		if !slices.ContainsFunc(loadAlerts(t), func(r reference.AlertRule) bool { return strings.Contains(r.Expr, `alarm="`+m[1]+`"`) }) {
			t.Errorf("no rule is about the alarm %s", m[1])
		}
	}
}

var (
	selector = regexp.MustCompile(`(\w+)\{([^}]*)\}`)
	matcher  = regexp.MustCompile(`(\w+)\s*(=~|=)\s*"([^"]*)"`)
)

// checkMatchers looks for every value that a rule wants of a label, where the metric is served. Values of job and code come from elsewhere.
func checkMatchers(t *testing.T, r reference.AlertRule, text string) {
	t.Helper()
	for _, s := range selector.FindAllStringSubmatch(r.Expr, -1) {
		if !strings.Contains(text, "\n"+s[1]+"{") {
			continue
		}
		for _, m := range matcher.FindAllStringSubmatch(s[2], -1) {
			if slices.Contains([]string{"job", "code"}, m[1]) {
				continue
			}
			for _, value := range strings.Split(m[3], "|") {
				if !regexp.MustCompile(`(?m)^` + s[1] + `\{[^}]*\b` + m[1] + `="` + regexp.QuoteMeta(value) + `"`).MatchString(text) {
					t.Errorf("%s: %s never has %s=%q", r.Alert, s[1], m[1], value)
				}
			}
		}
	}
}

func readDoc(t *testing.T, page string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("..", "..", "docs", page))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// fromElsewhere are prefixes of metrics that docs/metrics.md explains together: those of the Go and process collectors.
var fromElsewhere = []string{"go_", "process_"}

// checkDoc checks that every metric is explained, and that every one that is explained is there.
func checkDoc(t *testing.T, names families, text, doc string) {
	for _, m := range typeLine.FindAllStringSubmatch(text, -1) {
		if strings.HasPrefix(m[1], "turnout_") && !strings.Contains(doc, "| `"+m[1]+"` | "+m[2]) {
			t.Errorf("%s is not documented as a %s", m[1], m[2])
		}
	}
	for name := range names {
		if !strings.Contains(doc, "\n| `"+name+"` |") &&
			!slices.ContainsFunc(fromElsewhere, func(prefix string) bool {
				return strings.HasPrefix(name, prefix) && strings.Contains(doc, "`"+prefix)
			}) {
			t.Errorf("%s is not documented", name)
		}
	}
	for _, m := range regexp.MustCompile("(?m)^\\| `(turnout_\\w+)` \\|").FindAllStringSubmatch(doc, -1) {
		if _, ok := names[m[1]]; !ok && !slices.Contains(librarySometimes, m[1]) {
			t.Errorf("no gateway serves %s", m[1])
		}
	}
}

// librarySometimes are metrics of the libraries with labels, which are not there before they have happened.
var librarySometimes = []string{"turnout_library_raft_replication_installSnapshot"}
