package upstream

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// newLister returns a driver whose broker gives the answers for a path and page in turn, and repeats the last.
func newLister(t *testing.T, product string, answers map[string][]string) driver.ClientLister {
	turns := map[string]*atomic.Int64{}
	for key := range answers {
		turns[key] = &atomic.Int64{}
	}
	spec := emqxSpec(fake(t, func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		key := strings.TrimSpace(r.URL.Path + " " + q.Get("page") + q.Get("_page") + q.Get("cursor"))
		if bodies := answers[key]; len(bodies) > 0 {
			_, _ = io.WriteString(w, bodies[min(int(turns[key].Add(1)), len(bodies))-1])
		} else {
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	spec.Driver = product
	h := driver.NewHTTPClient(loopback(t))
	t.Cleanup(h.Close)
	return newDriver(spec, h).(driver.ClientLister)
}

// listAllPages returns the clients and the warnings, one to a line.
func listAllPages(t *testing.T, lister driver.ClientLister, cursor string) (all []driver.ListedClient, warnings string) {
	t.Helper()
	for more := true; more; more = cursor != "" {
		page, err := lister.ListClients(t.Context(), cursor)
		if err != nil {
			t.Fatal(err)
		}
		all, cursor = append(all, page.Clients...), page.Next
		warnings += strings.Join(page.Warnings, "\n")
	}
	return all, warnings
}

// expectWarning checks for one warning that contains want, or for none if want is empty.
func expectWarning(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || strings.Contains(got, "\n") || want == "" && got != "" {
		t.Errorf("warnings: %q, want %q", got, want)
	}
}

func TestDriversCompareWithTotals(t *testing.T) {
	rows := func(n int) string { return "[" + strings.Repeat(`{"node":"n1"},`, n-1) + `{"node":"n1"}]` }
	// Each broker lists 200 sessions. Its node n2 has none, or does not answer.
	for product, broker := range map[string]struct {
		pages                          map[string]string
		totalsPath, totals, idle, mute string
	}{
		"emqx": {
			map[string]string{
				"/api/v5/clients_v2":     `{"data":` + rows(150) + `,"meta":{"cursor":"x:y"}}`,
				"/api/v5/clients_v2 x:y": `{"data":` + rows(50) + `}`,
			},
			"/api/v5/nodes", `[{"node":"n1","connections":%d}%s]`,
			`,{"node":"n2","connections":"0"}`, `,{"node":"n2","node_status":"stopped"}`,
		},
		"emqx4": {
			map[string]string{
				"/api/v4/clients 1": `{"code":0,"data":` + rows(150) + `,"meta":{"hasnext":true}}`,
				"/api/v4/clients 2": `{"code":0,"data":` + rows(50) + `}`,
			},
			"/api/v4/nodes", `{"code":0,"data":[{"node":"n1","connections":%d}%s]}`,
			`,{"node":"n2","connections":0}`, `,{"node":"n2","error":"nodedown"}`,
		},
		"vernemq": {
			map[string]string{"/api/v1/session/show": `{"type":"table","table":` + rows(200) + `}`},
			"/status.json", `[{"n1":{"num_online":%d,"num_offline":0,"mystatus":[{"n1":true,"n2":true}]}%s}]`,
			`,"n2":{"num_online":1,"num_offline":-1}`, "", // it counts a connection without a session in this way
		},
	} {
		total := func(n int) string { return fmt.Sprintf(broker.totals, n, broker.idle) }
		for name, c := range map[string]struct {
			totals []string
			want   string
		}{
			"complete":               {[]string{total(200)}, ""},
			"one hidden":             {[]string{total(201)}, "only 200 of their 201 sessions; clients that reconnected"},
			"clients come":           {[]string{total(200), total(260)}, ""},
			"clients go":             {[]string{total(260), total(200)}, ""},
			"clients come and go":    {[]string{total(201), total(203)}, ""},
			"hidden while many come": {[]string{total(210), total(900)}, "only 200 of their 210 sessions"},
			"no first total":         {[]string{"{}", total(210)}, "only 200 of their 210 sessions"},
			"no last total":          {[]string{total(200), "[]"}, "did not report"},
			"no total":               {nil, "did not report their number of sessions, so clients may be missing: no such"},
			"silent node":            {[]string{fmt.Sprintf(broker.totals, 200, broker.mute)}, "node n2 is stopped"},
		} {
			t.Run(product+"/"+name, func(t *testing.T) {
				answers := map[string][]string{broker.totalsPath: c.totals}
				for key, body := range broker.pages {
					answers[key] = []string{body}
				}
				clients, warnings := listAllPages(t, newLister(t, product, answers), "")
				if expectWarning(t, warnings, c.want); len(clients) != 200 {
					t.Errorf("%d clients", len(clients))
				}
			})
		}
	}
}

func TestCursorsWithCounts(t *testing.T) {
	lister := newLister(t, "emqx", map[string][]string{
		"/api/v5/nodes":           {`[{"node":"n1","connections":5}]`},
		"/api/v5/clients_v2 last": {`{"data":[{}]}`},
		"/api/v5/clients_v2 loop": {`{"data":[{}],"meta":{"cursor":"loop"}}`},
	})
	_, warnings := listAllPages(t, lister, "scan:last")
	expectWarning(t, warnings, "an older gateway")
	if _, err := lister.ListClients(t.Context(), "count:1:5:scan:loop"); err == nil {
		t.Error("a list that does not advance is accepted")
	}
	for _, cursor := range []string{"count:", "count:1:5", "count:1:5:", "count:1:5:x"} {
		if _, err := lister.ListClients(t.Context(), cursor); !errors.Is(err, driver.ErrCursor) {
			t.Errorf("%s: %v", cursor, err)
		}
	}
}
