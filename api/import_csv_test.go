package api_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// importCSV sends a list as a spreadsheet saves it, and returns the answer or the problem's account of it.
func importCSV(t *testing.T, g *rig, query, body string) (int, client.ImportResult) {
	t.Helper()
	status, _, text := g.do(t, call{method: http.MethodPost, path: "/v1/devices:import" + query, body: body, header: http.Header{"Content-Type": {"text/csv; charset=utf-8"}}})
	var out struct {
		client.ImportResult
		Import *client.ImportResult `json:"import"`
	}
	if err := json.Unmarshal([]byte(text), &out); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	if out.Import != nil {
		out.ImportResult = *out.Import
	}
	return status, out.ImportResult
}

func TestImportCSV(t *testing.T) {
	const list = "Devices of the plant;;\r\nKey;Cluster;Blocked\r\na;west;\r\n;;\r\nb;west;TRUE\r\n"
	g := newRig(t)
	g.west(t)
	if status, got := importCSV(t, g, "", list); status != http.StatusOK || got.Accepted != 2 || got.LastCommittedLine != 5 || got.Encoding != "utf-8" {
		t.Fatalf("status %d, %+v", status, got)
	}
	if d, ok := g.tables.Device("b"); !ok || !d.Blocked {
		t.Errorf("device b: %+v, %v", d, ok)
	}
}

// The charset of the request decides where the text does not show its encoding.
func TestImportCSVWithCharset(t *testing.T) {
	g := newRig(t)
	for _, tc := range []struct{ charset, text, key string }{
		{"windows-1252", "K\xfchl", "Kühl"}, {"ISO-8859-2", "\xb1", "ą"}, {"iso-8859-1", "Kühl", "Kühl"}, {"utf-8", "K\xfchl", ""}, {"us-ascii", "K\xfchl", ""},
	} {
		status, _, text := g.do(t, call{method: http.MethodPost, path: "/v1/devices:import", body: "key\n" + tc.text + "-" + tc.charset + "\n", header: http.Header{"Content-Type": {"text/csv; charset=" + tc.charset}}})
		if _, found := g.tables.Device(fsm.DeviceKey(tc.key + "-" + tc.charset)); found != (tc.key != "") || found != (status == http.StatusOK) {
			t.Errorf("%s: status %d, %s", tc.charset, status, text)
		}
	}
}

// A list with a wrong row writes nothing, unless it is told to leave such rows out.
func TestImportCSVWithProblems(t *testing.T) {
	const list = "key,cluster\na,west\n8.96529E+19,west\na,east\nb,west\n"
	g := newRig(t)
	g.west(t)
	status, got := importCSV(t, g, "", list)
	var lines []int
	for _, p := range got.Problems {
		lines = append(lines, p.Line)
	}
	if status != http.StatusUnprocessableEntity || got.Accepted != 0 || got.Rejected != 2 || !slices.Equal(lines, []int{3, 4}) || g.tables.Len() != 0 {
		t.Fatalf("status %d, %+v, %d devices", status, got, g.tables.Len())
	}
	if status, got = importCSV(t, g, "?skip_rejected=true", list); status != http.StatusOK || got.Accepted != 2 || got.Rejected != 2 || g.tables.Len() != 2 {
		t.Fatalf("status %d, %+v, %d devices", status, got, g.tables.Len())
	}
}

func TestImportPreview(t *testing.T) {
	g := newRig(t)
	g.west(t)
	c := g.client(t, "")
	ok(t, 0, errOf(c.ImportDevices(t.Context(), strings.NewReader(`{"key":"old","cluster":"west"}`), client.WriteOptions{})))
	before := g.tables.Index()
	got, err := c.PreviewImport(t.Context(), strings.NewReader(`{"key":"old","cluster":"west"}
{"key":"old","blocked":true}
{"key":"new","cluster":"west"}
{"key":"x","cluster":"nowhere"}
nonsense
`))
	ok(t, got, err)
	if diff := cmp.Diff(&client.ImportEffect{New: 1, Changed: 1, Unchanged: 1}, got.Changes); diff != "" || got.Accepted != 0 || got.Duplicates != 1 || got.Rejected != 2 ||
		len(got.Problems) != 2 || got.Problems[0].Line != 4 || got.Problems[0].Column != "cluster" || got.Problems[1].Line != 5 {
		t.Errorf("%+v\n%s", got, diff)
	}
	if g.tables.Index() != before {
		t.Error("the preview wrote something")
	}
}

func TestRemoveMany(t *testing.T) {
	g := newRig(t)
	g.west(t)
	c := g.client(t, "")
	ok(t, 0, errOf(c.ImportDevices(t.Context(), strings.NewReader(lines(2500, nil)), client.WriteOptions{})))
	some := `{"key":"none-1"}` + "\n" + lines(2400, nil) + `{"key":"none-2"}` + "\n" + `{"key":"k00001"}` + "\n"
	got, err := c.PreviewRemove(t.Context(), strings.NewReader(some))
	if ok(t, got, err); got.Changes == nil || got.Changes.Removed != 2400 || got.Missing != 2 || g.tables.Len() != 2500 {
		t.Errorf("preview: %+v, %d devices", got, g.tables.Len())
	}
	commands := 0
	g.proposer.failWith(func(fsm.Command) error { commands++; return nil })
	got, err = c.RemoveDevices(t.Context(), strings.NewReader(some), client.WriteOptions{})
	if ok(t, got, err); got.Accepted != 2400 || got.Missing != 2 || g.tables.Len() != 100 { // k00001 counts once
		t.Errorf("%+v, %d devices are left", got, g.tables.Len())
	}
	if commands > 5 {
		t.Errorf("%d commands for three batches", commands)
	}
}

// What editors put in front of a file changes nothing, and a separator is one character or refused.
func TestImportOfFilesFromEditors(t *testing.T) {
	g := newRig(t)
	g.west(t)
	c := g.client(t, "")
	if got, err := c.ImportDevices(t.Context(), strings.NewReader("\ufeff{\"key\":\"a\",\"cluster\":\"west\"}\r\n"), client.WriteOptions{}); err != nil || got.Accepted != 1 {
		t.Errorf("NDJSON with a byte order mark: %+v, %v", got, err)
	}
	if status, got := importCSV(t, g, "", "\ufeff{\"key\":\"b\",\"cluster\":\"West\"}\r\n"); status != http.StatusOK || got.Accepted != 1 {
		t.Errorf("NDJSON that is sent as a table: %d, %+v", status, got)
	}
	if status, got := importCSV(t, g, "?separator=tab", "key\tcluster\nc\twest\n"); status != http.StatusOK || got.Accepted != 1 {
		t.Errorf("a separator by name: %d, %+v", status, got)
	}
	if status, _ := importCSV(t, g, "?separator=%2C%3B", "key,cluster\nd,west\n"); status != http.StatusUnprocessableEntity || g.tables.Len() != 3 {
		t.Errorf("two separators: %d, %d devices", status, g.tables.Len())
	}
}
