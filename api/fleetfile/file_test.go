package fleetfile

import (
	"bytes"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/api/client"
)

func TestFilesThatWouldBeMisread(t *testing.T) {
	for text, want := range map[string]string{
		"clusters:\n  west:\n    port:\u00a01\n":       "line 3: the line has a space",
		"# nothing\n":                                  "none of",
		"rules:\n#  - name: a\n":                       "line 1: rules has no value",
		"clusters:\n  west:\n  port: 1\n":              "line 2: clusters.west has no value",
		"clusters:\n  west: {tls: }\n":                 "tls has no value",
		"clusters:\n  west: {}\n  west: {}\n":          "line 3",
		"clusters:\n  null: {}\n":                      "line 2",
		"clusters:\n  - name: west\n":                  "NAME:",
		"clusters: {west: {wieght: 1}}":                "did you mean weight?",
		"clusters: {west: {weight: 010}}":              "octal",
		"clusters: {west: {weight: 0.5}}":              "whole number",
		"clusters: {west: {port: 70000}}":              "to 65535",
		"clusters: {west: {max_devices: 10.000}}":      "separators",
		"clusters: {west: {max_devices: 10,000}}":      "unknown key 000",
		"settings: {force: true}":                      "--change-identity",
		"settings:\n  identity: {client_id}\n":         "in quotes",
		"rules: []\n---\nclusters: {}\n":               "more than one",
		"rules: [{match: {username: ''}}]":             "every device",
		"rules: [{match: {username: 'Za\u0308hler'}}]": "decomposed",
		"shared_topics:\n":                             "shared_topics has no value",
		"shared_topics: [{filter: a, clusters: []}]":   "would join all clusters",
		"shared_topics:\n- filter: a\n  clusters:\n":   "line 3",
		"shared_topics:\n- filter: #\n":                "line 2",
	} {
		file, err := Read(strings.NewReader(text))
		if err == nil {
			err = file.CheckConditions(nil)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestTextSurvivesExport(t *testing.T) {
	for _, text := range []string{
		"null", "no", "007", "1e3", "5.0", "2026-01-02", "*", "a #1", " a ", "a: b", "{key}", "<<", `/^\d"'/`, "~", "水😀",
		"“a”", "a\u00a0", "\u200ba", "a\u2028b", "Za\u0308hler", strings.Repeat("long text ", 20) + "end",
	} {
		fleet := client.Fleet{
			Clusters: map[string]client.ClusterSpec{"west": {Addresses: map[string]string{text: "h:1"}}},
			Rules:    []client.Rule{{Match: client.RuleMatch{Username: text}}, {Name: "next"}},
		}
		var out bytes.Buffer
		if err := Write(&out, fleet); err != nil {
			t.Fatal(err)
		}
		file, err := Read(&out)
		if err != nil || !cmp.Equal(fleet, file.Fleet) || file.CheckConditions(fleet.Rules) != nil {
			t.Errorf("%q: %+v, %v", text, file, err)
		}
	}
}
