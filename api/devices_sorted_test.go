package api_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func TestSortedDevices(t *testing.T) {
	g := newRig(t)
	var want []string
	put := &fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: "other", Blocked: ptr(true)}}}
	for i := range 60 {
		want = append(want, fmt.Sprintf("m-%02d", i))
		put.Changes = append(put.Changes, fsm.DeviceChange{Key: fsm.DeviceKey(want[i]), Blocked: ptr(true)})
	}
	g.must(t, put)
	cl := g.client(t, "")
	for _, order := range []string{"asc", "desc"} {
		for _, limit := range []int{1, 7, 30, 60, 61} {
			var got []string
			for q := (client.DeviceQuery{Prefix: "m-", Order: order, Limit: limit}); got == nil || q.Cursor != ""; {
				page, err := cl.DevicePage(t.Context(), q)
				if err != nil || *page.Total != len(want) || len(page.Items) != min(limit, len(want)-len(got)) {
					t.Fatalf("%+v: %+v, %v", q, page, err)
				}
				for _, d := range page.Items {
					got = append(got, d.Key)
				}
				q.Cursor = page.NextCursor
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s in pages of %d: %v", order, limit, got)
			}
		}
		slices.Reverse(want)
	}
}
