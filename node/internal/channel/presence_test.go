package channel

import (
	"net/http"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// TestOutcomeIsAboutTheDevice has EMQX take a message for a topic to which others are subscribed, and the device or not.
func TestOutcomeIsAboutTheDevice(t *testing.T) {
	t.Parallel()
	const (
		own      = `[{"topic":"x/y"},{"topic":"devices/+/commands"}]`
		others   = `[{"topic":"x/y"}]`
		unknown  = `{"code":"CLIENTID_NOT_FOUND"}` // also if the broker renames its clients
		online   = `{"connected":true}`
		sleeping = `{"connected":false}`
	)
	for _, tc := range []struct {
		name           string
		presence       Presence
		client, topics string // the broker's answers; unknown: 404
		had            int    // status of the publish API: 200 with a subscriber, 202 without
		want           driver.Outcome
	}{
		{"subscribed", Connected, online, own, 200, driver.Dispatched},
		{"only others are subscribed", Connected, online, others, 200, driver.NoSubscriber},
		{"only others are subscribed, device without subscriptions", Connected, online, `[]`, 200, driver.NoSubscriber},
		{"renamed", Connected, unknown, unknown, 200, driver.Accepted},
		{"renamed, nobody is subscribed", Connected, unknown, unknown, 202, driver.NoSubscriber},
		{"old session under its own name", Connected, sleeping, unknown, 202, driver.NoSubscriber},
		{"away", Absent, unknown, unknown, 200, driver.Offline},
		{"away, nobody is subscribed", Absent, unknown, unknown, 202, driver.Offline},
		{"away, the broker keeps its session", Absent, sleeping, own, 200, driver.Offline},
		{"away, its session has other topics", Absent, sleeping, others, 200, driver.Offline},
		{"$queue", Connected, online, `[{"topic":"$queue/devices/#"}]`, 200, driver.Dispatched},
		{"$exclusive", Connected, online, `[{"topic":"$exclusive/devices/+/commands"}]`, 200, driver.Dispatched},
		{"$queue of another topic", Connected, online, `[{"topic":"$queue/x/#"}]`, 200, driver.NoSubscriber},
		{"a prefix of tomorrow", Connected, online, `[{"topic":"$new/a/devices/#"}]`, 200, driver.Accepted},
		{"connected without a gateway", Absent, online, own, 200, driver.Dispatched},
		{"a gateway is missing", PresenceUnknown, unknown, unknown, 202, driver.NoSubscriber},
		{"a gateway is missing, the broker knows", PresenceUnknown, sleeping, own, 200, driver.Offline},
	} {
		answer := func(w http.ResponseWriter, body string) {
			if body == unknown {
				w.WriteHeader(http.StatusNotFound)
			}
			_, _ = w.Write([]byte(body))
		}
		p := newPublishAPI(t, func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.EscapedPath() {
			case "/api/v5/publish":
				w.WriteHeader(tc.had)
				_, _ = w.Write([]byte(`{"id":"1"}`))
			case "/api/v5/clients/..%2Fmeter":
				answer(w, tc.client)
			case "/api/v5/clients/..%2Fmeter/subscriptions":
				answer(w, tc.topics)
			default:
				t.Errorf("asked for %s", r.URL.EscapedPath())
			}
		})
		c, _ := newCommander(t, tables.Empty(t), newTestMetrics())
		x := target(fsm.ChannelEMQX, p.url)
		x.Parts.ClientID, x.Presence = "../meter", tc.presence
		r := c.Send(t.Context(), x, Command{Payload: []byte("p")})
		if r.Outcome != tc.want || r.Detail == "" {
			t.Errorf("%s: %+v, want %s", tc.name, r, tc.want)
		}
		if lost := strings.Contains(r.Detail, "lost"); lost != (tc.want == driver.Offline && tc.topics != own) {
			t.Errorf("%s: the detail is %q", tc.name, r.Detail)
		}
	}
}

func TestMatches(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		filter, topic string
		want          bool
	}{
		{"a/b", "a/b", true},
		{"a/b", "a/c", false},
		{"a/b", "a", false},
		{"a", "a/b", false},
		{"a/+", "a/b", true},
		{"a/+", "a/b/c", false},
		{"a/+", "a", false},
		{"a/+", "a/", true},
		{"+/b", "a/b", true},
		{"a/#", "a/b/c", true},
		{"a/#", "a", true},
		{"a/+/#", "a", false},
		{"#", "a/b", true},
		{"#", "$SYS/a", false},
		{"+/a", "$SYS/a", false},
		{"$SYS/#", "$SYS/a", true},
		{"$share/g/a/+", "a/b", true},
		{"$share/g/a", "a/b", false},
	} {
		if got := matches(tc.filter, tc.topic); got != tc.want {
			t.Errorf("%s with %s: %v", tc.filter, tc.topic, got)
		}
	}
}
