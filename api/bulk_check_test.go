package api_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

// A wrong node in the third batch writes nothing, and the dry run says so.
func TestImportIsCheckedFirst(t *testing.T) {
	g := newRig(t)
	g.west(t)
	var list strings.Builder
	list.WriteString("key,cluster,pin\n")
	for i := range 2500 {
		fmt.Fprintf(&list, "m-%d,west,w1\n", i)
	}
	list.WriteString("typo,west,w9\nlast,west,\n")
	for _, tc := range []struct {
		query           string
		status, devices int
	}{
		{"?dry_run=true", 422, 0}, {"", 422, 0},
		{"?dry_run=true&skip_rejected=true", 200, 0}, {"?skip_rejected=true", 200, 2501},
	} {
		status, got := importCSV(t, g, tc.query, list.String())
		if status != tc.status || g.tables.Len() != tc.devices || len(got.Problems) != 1 || got.Problems[0].Line != 2502 {
			t.Errorf("%q: status %d, %d devices, %+v", tc.query, status, g.tables.Len(), got)
		}
	}
	_, err := g.client(t, "").RemoveDevices(t.Context(),
		strings.NewReader(strings.Repeat("{\"key\":\"last\"}\n", 1500)+"nonsense\n"), client.WriteOptions{})
	if err == nil || g.tables.Len() != 2501 {
		t.Errorf("a removal with a wrong line: %v, %d devices", err, g.tables.Len())
	}
}

// The check rejects the lines that the tables refuse one by one, also where a line depends on earlier ones.
func TestCheckAgreesWithTables(t *testing.T) {
	whole, single := newRig(t), newRig(t)
	whole.west(t)
	single.west(t)
	c, reference, ctx := whole.client(t, ""), single.client(t, ""), t.Context()
	random := rand.New(rand.NewPCG(3, 4))
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	for range 30 {
		var list string
		var want []int
		for line := 1; line <= 8; line++ {
			text := `{"key":"` + pick("a", "b", "c") + `"` + pick("", "", `,"cluster":"west"`, `,"cluster":""`) +
				pick("", "", `,"pin":"w1"`, `,"pin":""`, `,"pin":"w9"`) + pick("", "", `,"pin_strict":true`) + "}\n"
			list += text
			unchecked := client.ImportOptions{Stream: true}
			if _, err := reference.ImportDevicesWith(ctx, strings.NewReader(text), unchecked, client.WriteOptions{}); err != nil {
				want = append(want, line)
			}
		}
		dry, err := c.PreviewImport(ctx, strings.NewReader(list))
		ok(t, dry, err)
		skip := client.ImportOptions{SkipRejected: true}
		got, err := c.ImportDevicesWith(ctx, strings.NewReader(list), skip, client.WriteOptions{})
		ok(t, got, err)
		sameLine := func(p client.ListProblem, line int) bool { return p.Line == line }
		if !slices.EqualFunc(got.Problems, want, sameLine) || !slices.Equal(dry.Problems, got.Problems) {
			t.Fatalf("%swant lines %v\ndry run %v\nimport %v", list, want, dry.Problems, got.Problems)
		}
	}
}

// A gateway that lags must not reject a cluster that was added through another one.
func TestImportCatchesUpBeforeItsCheck(t *testing.T) {
	g := newRig(t)
	g.freshness.mu.Lock()
	g.freshness.fail = errors.New("no leader")
	g.freshness.mu.Unlock()
	status, got := importCSV(t, g, "?skip_rejected=true", "key,cluster\na,west\nb,\n")
	if status != http.StatusServiceUnavailable || got.Rejected > 0 || g.tables.Len() > 0 {
		t.Errorf("status %d, %+v", status, got)
	}
}
