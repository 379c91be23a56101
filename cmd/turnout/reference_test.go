package main

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/cmd/turnout/internal/reference"
	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// TestReference fails if a generated page of the manual is stale, or if an item on it has no description. With -update
// it writes the pages.
func TestReference(t *testing.T) {
	product := reference.Product{
		Root: "../..", Config: node.DefaultConfig(), CLI: (&app{}).rootCommand(), OpenAPI: fetchOpenAPI(t),
		Metrics: listMetrics(t), Alerts: loadAlertGroups(t), Refusals: mqtt.Refusals(),
		Alarm: func(name string) any { return peer.Alarm{Name: name} },
	}
	pages, err := product.Generate()
	if err != nil {
		t.Error(err)
	}
	for page, want := range pages {
		file := filepath.Join(product.Root, page)
		if *update {
			if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(file); err != nil || string(got) != want {
			t.Errorf("%s is stale: run make reference", page)
		}
	}
}

func fetchOpenAPI(t *testing.T) (document map[string]any) {
	t.Helper()
	s := startServe(t, "--config", writeFile(t, "turnout.yaml", keepOpen), "--data-dir", t.TempDir())
	d := json.NewDecoder(strings.NewReader(get(t, "http://"+s.next(t, s.stdout, ` api=(\S+) `)[1]+"/openapi.json")))
	s.signals <- os.Interrupt
	s.wait(t)
	d.UseNumber()
	if err := d.Decode(&document); err != nil {
		t.Fatal(err)
	}
	return document
}

var descParts = regexp.MustCompile(`fqName: "(turnout_\w+)", help: ("(?:[^"\\]|\\.)*").*constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}`)

// listMetrics returns what a gateway registers. The registry knows no type before a metric has a value, so the type
// follows from the name. TestMetrics compares it with what gateways serve.
func listMetrics(t *testing.T) (all []reference.Metric) {
	t.Helper()
	for _, d := range descriptions(t) {
		m := descParts.FindStringSubmatch(d)
		if m == nil || strings.HasPrefix(m[1], libraryPrefix) {
			continue
		}
		constant, _, _ := strings.Cut(m[3], "=")
		metric := reference.Metric{Name: m[1], Type: "gauge", Labels: strings.Trim(constant+","+m[4], ",")}
		metric.Help, _ = strconv.Unquote(m[2])
		if strings.HasSuffix(m[1], "_total") {
			metric.Type = "counter"
		} else if strings.HasSuffix(m[1], "_duration_seconds") {
			metric.Type = "histogram"
		}
		all = append(all, metric)
	}
	addLibrary := func(name, kind, label, help string) {
		all = append(all, reference.Metric{Name: strings.Join(libraryKey(name), "_"), Type: kind, Labels: label, Help: help})
	}
	for kind, helps := range map[string]map[string]string{
		"gauge": libraryGauges(), "counter": libraryCounters(), "summary": librarySummaries(),
	} {
		for name, help := range helps {
			addLibrary(name, kind, "", help)
		}
	}
	// The libraries create their metrics with labels at the first value, and without a help text.
	addLibrary("memberlist.node.instances", "gauge", "node_state", "Gateways by state, at the last full sync.")
	addLibrary("raft.net.rpcDecode", "summary", "rpcType", "Milliseconds to decode a call.")
	addLibrary("raft.net.rpcEnqueue", "summary", "rpcType", "Milliseconds to queue a call.")
	addLibrary("raft.net.rpcRespond", "summary", "rpcType", "Milliseconds to answer a call.")
	addLibrary("raft.replication.appendEntries.logs", "counter", "peer_id", "Entries sent to a follower.")
	addLibrary("raft.replication.appendEntries.rpc", "summary", "peer_id", "Milliseconds of an AppendEntries round trip.")
	addLibrary("raft.replication.heartbeat", "summary", "peer_id", "Milliseconds of a heartbeat round trip.")
	addLibrary("raft.replication.installSnapshot", "summary", "peer_id", "Milliseconds to send a snapshot.")
	slices.SortFunc(all, func(a, b reference.Metric) int { return cmp.Compare(a.Name, b.Name) })
	return slices.Compact(all)
}
