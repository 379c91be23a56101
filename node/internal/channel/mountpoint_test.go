package channel

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// answerListeners answers the questions for the listeners of an EMQX, of which the one at port 1883 has the mountpoint.
func answerListeners(w http.ResponseWriter, r *http.Request, mountpoint string) (answered bool) {
	body, answered := map[string]string{
		"/api/v5/listeners": `[{"id":"tcp:in","bind":":11883","enable":true},{"id":"ws:off","bind":":8083","enable":false},
			{"id":"tcp:default","bind":"[::]:1883","enable":true}]`,
		"/api/v5/listeners/tcp:in":      `{"mountpoint":""}`,
		"/api/v5/listeners/tcp:default": `{"mountpoint":"` + mountpoint + `"}`,
	}[r.URL.Path]
	if answered {
		reply(http.StatusOK, body)(w, r)
	}
	return answered
}

func TestCommandReachesADeviceBehindAMountpoint(t *testing.T) {
	t.Parallel()
	const topic, hidden = "devices/meter-1/commands", "hidden"
	meter := Parts{ClientID: "meter-1"}
	for _, c := range []struct {
		name, listener, session string // the mountpoints; a session without one does not exist
		parts                   Parts
		template, want          string
	}{
		{"fixed", "acme/", "acme/", meter, "", "acme/" + topic},
		{"filled by the broker", "${client_attrs.tenant}/", "acme/", meter, "", "acme/" + topic},
		{"session of another listener", "acme/", "old/", meter, "", "old/" + topic},
		{"listeners not readable", hidden, "acme/", meter, "", "acme/" + topic},
		{"nothing readable", hidden, "", meter, "", topic},
		{"renamed client", "acme/", "", meter, "", "acme/" + topic},
		{"only the user is known", "u/${username}/", "", Parts{Username: "ann"}, "", "u/ann/" + topic},
		{"the user is not known", "u/${username}/", "", meter, "", topic},
		{"already in the template", "acme/", "acme/", meter, "acme/cmd/{key}", "acme/cmd/meter-1"},
		{"the key equals a fixed one", "meter-1/", "meter-1/", meter, "{key}/cmd", "meter-1/meter-1/cmd"},
		{"the key is its own", "${clientid}/", "meter-1/", meter, "{key}/cmd", "meter-1/cmd"},
		{"delayed", "acme/", "acme/", meter, "$delayed/5/cmd/{key}", "$delayed/5/acme/cmd/meter-1"},
	} {
		published := make(chan string, 1)
		x := target(fsm.ChannelEMQX, fake(t, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case c.listener != hidden && answerListeners(w, r, c.listener):
			case r.Method == http.MethodPost:
				var m struct{ Topic string }
				_ = json.NewDecoder(r.Body).Decode(&m)
				published <- m.Topic
				reply(http.StatusOK, `{"id":"1"}`)(w, r)
			case c.session == "" || strings.Contains(r.URL.Path, "listeners"):
				reply(http.StatusNotFound, `{"code":"CLIENTID_NOT_FOUND"}`)(w, r)
			case strings.HasSuffix(r.URL.Path, "/subscriptions"):
				reply(http.StatusOK, `[{"topic":"$share/g/`+c.session+`#"}]`)(w, r)
			default:
				reply(http.StatusOK, `{"connected":true,"mountpoint":"`+c.session+`"}`)(w, r)
			}
		}))
		x.Parts, x.Presence, x.Node = c.parts, Connected, fsm.Node{ID: 1, Address: "127.0.0.1:1883"}
		if c.template != "" {
			x.Cluster.Spec.Channel.Topic = c.template
		}
		known := tables.Empty(t)
		known.AddCluster("west", 1) // the commander forgets the mountpoints of other clusters
		commander, _ := newCommander(t, known, newTestMetrics())
		d := commander.Publish(t.Context(), x, Command{})
		if len(published) == 0 || c.session != "" && d.Outcome != driver.Dispatched {
			t.Fatalf("%s: %+v", c.name, d)
		}
		missing := c.listener != hidden && c.want == topic
		if got := <-published; got != c.want || strings.HasPrefix(d.Detail, detailUnmounted) != missing {
			t.Errorf("%s: published to %s, want %s; %+v", c.name, got, c.want, d)
		}
	}
}

func TestChannelIsNotDialedBehindAMountpointOfItsOwn(t *testing.T) {
	t.Parallel()
	broker := closing(t, "")
	for mountpoint, usable := range map[string]bool{"": true, "acme/": true, "${username}/": false} {
		x := onNode(broker)
		x.Cluster.Spec.ManagementURLs = []string{fake(t, func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/listeners") {
				reply(http.StatusOK, `[{"id":"tcp:default","bind":":1883","enable":true}]`)(w, r)
			} else {
				answerListeners(w, r, mountpoint)
			}
		})}
		c, _ := newCommander(t, tables.Empty(t), newTestMetrics())
		conn, _, err := c.DialChannel(t.Context(), x.Cluster, x.Node)
		if err == nil {
			_ = conn.Close()
		}
		if (err == nil) != usable {
			t.Errorf("mountpoint %q: %v", mountpoint, err)
		}
	}
}
