package api_test

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

type activityRecorder struct {
	query api.RankingQuery
	keys  []fsm.DeviceKey
}

func (r *activityRecorder) RankSessions(_ context.Context, q api.RankingQuery) client.SessionRanking {
	r.query = q
	return client.SessionRanking{}
}

func (r *activityRecorder) FindPresence(_ context.Context, keys []fsm.DeviceKey) client.PresenceList {
	r.keys = keys
	return client.PresenceList{}
}

func TestActivityParameters(t *testing.T) {
	asked := &activityRecorder{}
	g := newRig(t, func(o *api.Options) { o.Activity = asked })
	g.do(t, call{method: "GET", path: "/v1/sessions:top"})
	if asked.query != (api.RankingQuery{By: "both", Window: 2 * time.Second, Limit: 20}) {
		t.Errorf("defaults: %+v", asked.query)
	}
	_, err := g.client(t, "").RankSessions(t.Context(), client.RankingQuery{By: "to_device", Limit: 3})
	if err != nil || asked.query != (api.RankingQuery{By: "to_device", Limit: 3}) {
		t.Errorf("totals: %+v, %v", asked.query, err)
	}
	_, err = g.client(t, "").Presence(t.Context(), []string{"a,b", `"&ü +`, ".."})
	if err != nil || !slices.Equal(asked.keys, []fsm.DeviceKey{"a,b", `"&ü +`, ".."}) {
		t.Errorf("keys: %q, %v", asked.keys, err)
	}
	tooMany := "[" + strings.Repeat(`"k",`, client.MaxPresenceKeys) + `"k"]`
	for path, values := range map[string][]string{
		"sessions:top?window": {"21s", "-1s", "1ms", "5"}, "sessions:top?limit": {"0", "1001"}, "sessions:top?by": {"up"},
		"sessions:top?cluster": {"none"}, "sessions:top?node": {"n"}, "sessions:top?gateway": {"none"},
		"devices:presence?keys": {"", "k", "[]", "[1]", `[""]`, "null", tooMany}, "series?clusters": {"0", "51"},
	} {
		for _, value := range values {
			if status, _, body := g.do(t, call{method: "GET", path: "/v1/" + path + "=" + url.QueryEscape(value)}); status != 422 {
				t.Errorf("%s=%s: %d %s", path, value, status, body)
			}
		}
	}
}
