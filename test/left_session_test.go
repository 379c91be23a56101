package test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestSessionLeftBehind moves a device with a persistent session to another cluster, and then deletes what the old one keeps.
func TestSessionLeftBehind(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	west, east := w.addSite("west", 1, nil), w.addSite("east", 1, nil)
	w.assign("d", "west")
	persistent := harness.DeviceOptions{ClientID: "d", Version: 4}
	d, err := w.connect(persistent)
	if err != nil {
		t.Fatal(err)
	}
	w.assign("d", "east")
	if _, err := w.operator().DeleteStoredSession(w.ctx, "d", "west"); err == nil {
		t.Error("deleted while the device is connected there")
	}
	d.Disconnect()
	if _, err = w.connect(persistent); err != nil {
		t.Fatal(err)
	}
	w.eventually("the old cluster to read the DISCONNECT", func() (bool, string) {
		s, ok := west.cluster.Client("d")
		return ok && !s.Connected, fmt.Sprintf("%+v, %v", s, ok)
	})
	w.eventually("the end of the old connection", func() (bool, string) {
		page, err := w.operator().DeviceSessions(w.ctx, "d")
		return err == nil && len(page.Items) == 1, fmt.Sprint(page.Items, err)
	})
	for _, want := range []string{client.StoredSessionDeleted, client.StoredSessionNone} {
		if res, err := w.operator().DeleteStoredSession(w.ctx, "d", "west"); err != nil || res.Outcome != want {
			t.Errorf("%+v, %v, want %s", res, err, want)
		}
	}
	if _, ok := west.cluster.Client("d"); ok {
		t.Error("the old cluster keeps the session")
	}
	if s, ok := east.cluster.Client("d"); !ok || !s.Connected {
		t.Errorf("the new cluster has %+v, %v", s, ok)
	}
}

// TestSessionOfAnotherDeviceStays has two customers use one client identifier in two clusters.
func TestSessionOfAnotherDeviceStays(t *testing.T) {
	t.Parallel()
	for _, identity := range []string{"{client_id}", "{username}/{client_id}", "{password_hmac}"} {
		t.Run(identity, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, 1, func(_ int, c *node.Config) { c.Bootstrap.Identity = identity })
			w.addSite("west", 1, nil)
			east := w.addSite("east", 1, nil)
			w.policy(client.PolicyPut{Policy: "cluster", Cluster: "west"})
			w.everywhereWritten("write the rule", func(c *client.Client) (client.WriteResult, error) {
				rules := []client.Rule{{Name: "bob", Match: client.RuleMatch{Username: "bob"}, Cluster: "east"}}
				res, err := c.ReplaceRules(w.ctx, rules, false, client.WriteOptions{WaitAll: true})
				return res.WriteResult, err
			})
			sessions := func() []client.Session {
				page, _ := w.operator().SessionPage(w.ctx, client.SessionQuery{})
				return page.Items
			}
			connect := func(user, cluster string) *harness.Device {
				d, err := w.connect(harness.DeviceOptions{ClientID: "d", Username: user, Password: user})
				if err != nil {
					t.Fatal(err)
				}
				w.eventually("a record in "+cluster, func() (bool, string) {
					page, _ := w.operator().DevicePage(w.ctx, client.DeviceQuery{})
					text, _ := json.Marshal(page)
					return strings.Contains(string(text), cluster), string(text)
				})
				return d
			}
			connect("ana", "west")
			key := sessions()[0].Key
			stays := func(connected bool) {
				t.Helper()
				res, err := w.operator().DeleteStoredSession(w.ctx, key, "east")
				t.Log(res, err)
				s, ok := east.cluster.Client("d")
				if !ok || s.Connected != connected || err == nil && res.Outcome != client.StoredSessionFailed {
					t.Errorf("east has %+v, %v", s, ok)
				}
			}
			direct := harness.DeviceOptions{Address: east.cluster.Nodes()[0].Address(), ClientID: "d", Username: "ana"}
			if _, err := w.connect(direct); err != nil { // no gateway knows of it
				t.Fatal(err)
			}
			stays(true)
			bob := connect("bob", "east")
			stays(true)
			bob.Disconnect()
			w.eventually("bob to be offline", func() (bool, string) {
				s, _ := east.cluster.Client("d")
				return !s.Connected && len(sessions()) == 1, fmt.Sprint(s, sessions())
			})
			stays(false)
		})
	}
}
