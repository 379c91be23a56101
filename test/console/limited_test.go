//go:build integration

package console

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// newLimitedStand has the clusters west and east, and the token "support" for west. The first gateway needs no token.
func newLimitedStand(t *testing.T, signOnFile string) *stand {
	tokens := filepath.Join(t.TempDir(), "tokens.yaml")
	text := "- {name: support, role: operate, clusters: [west], sha256: " + client.HashToken("support") + "}\n"
	if err := os.WriteFile(tokens, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	s := newStand(t, func(i int, c *node.Config) {
		if i > 0 {
			c.API.TokensFile, c.API.SignOnFile = tokens, signOnFile
		}
	})
	s.addCluster("west")
	s.addCluster("east")
	s.assign(evil, "west")
	s.assign("theirs", "east")
	return s
}

func (s *stand) newClient(token string) *client.Client {
	c, err := client.New(client.Options{URL: s.fleet.Gateways()[1].URL(), Token: token})
	s.must(err)
	s.t.Cleanup(c.Close)
	return c
}

func TestLimitedToken(t *testing.T) {
	t.Parallel()
	s := newLimitedStand(t, "")
	s.connect("theirs", 0)
	s.connect(evil, 0)
	for _, w := range []window{desktop, phone} {
		b := newBrowser(t, s.ctx, s.fleet.Gateways()[1].URL(), w)
		b.open("")
		b.types("Token", "support"+kb.Enter)
		b.sees(evil, "1 device")
		b.seesNot("theirs")
		b.looksAt(w, "limited-devices")
		b.clicks(evil)
		b.sees("Connected", "Block", "Disconnect")
		b.seesNot("Remove record")
		b.looksAt(w, "limited-device")
		b.open("/devices/theirs")
		b.sees("Your clusters have no record", "Not connected")
		b.open("/rules")
		b.sees("limited to the devices of west")
		newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w).createsToken(w)
	}
	s.checkSharedKey()
}

func (b *browser) createsToken(w window) {
	b.open("/settings")
	b.clicks("New token")
	b.types("Name", `<b>"night"`)
	b.types("Limit to clusters", "west, east")
	b.clicks("Create")
	b.sees("It cannot be shown again")
	token := regexp.MustCompile(`turnout_[0-9a-f]{64}`).FindString(b.text())
	b.sees(`- {name: "<b>\"night\"", role: read, clusters: ["west","east"], sha256: "` + client.HashToken(token) + `"}`)
	b.looksAt(w, "new-token")
}

// connectTenant connects the device "meter" with a user name that a rule leads to the cluster of the same name.
func (s *stand) connectTenant(cluster string) (d *harness.Device) {
	s.eventually("the meter of "+cluster, func() (bool, string) {
		if d != nil {
			d.Kill()
		}
		var err error
		d, err = harness.ConnectDevice(s.ctx, harness.DeviceOptions{
			Address: s.fleet.Gateways()[0].MQTT(), ClientID: "meter", Username: cluster, CleanStart: true,
			Subscribe: []string{"devices/meter/commands"},
		})
		if err != nil {
			return false, err.Error()
		}
		record, err := s.api().Device(s.ctx, "meter")
		return record.Cluster == cluster || record.Shared != nil, fmt.Sprint(record, err)
	})
	s.t.Cleanup(d.Kill)
	return d
}

// checkSharedKey gives east the record and the newest session of a key that west uses too.
func (s *stand) checkSharedKey() {
	for _, name := range []string{"east", "west"} {
		s.written("a rule", func() error {
			_, err := s.api().PutRule(s.ctx, name, client.Rule{Cluster: name, Match: client.RuleMatch{Username: name}}, client.RuleWrite{})
			return err
		})
	}
	s.connectTenant("east")
	ours, theirs, support := s.connectTenant("west"), s.connectTenant("east"), s.newClient("support")
	for what, ask := range map[string]func() (any, error){
		"record": func() (any, error) { return support.Device(s.ctx, "meter") },
		"list": func() (any, error) {
			return support.DevicePage(s.ctx, client.DeviceQuery{Prefix: "meter", Cluster: "west"})
		},
		"session":  func() (any, error) { return support.DeviceSessions(s.ctx, "meter") },
		"sessions": func() (any, error) { return support.SessionPage(s.ctx, client.SessionQuery{}) },
		"presence": func() (any, error) { return support.Presence(s.ctx, []string{"meter", "theirs"}) },
		"log":      func() (any, error) { return support.Connections(s.ctx, client.ConnectionQuery{All: true}) },
		"route": func() (any, error) {
			return support.Explain(s.ctx, "meter", client.ExplainQuery{Username: new("west")})
		},
	} {
		s.eventually(what, func() (bool, string) {
			answer, err := ask()
			text, _ := json.Marshal(answer)
			if strings.Contains(string(text), `"east`) {
				s.t.Errorf("the %s shows the other tenant: %s", what, text)
			}
			return strings.Contains(string(text), `"west"`), fmt.Sprint(string(text), err)
		})
	}
	s.eventually("a command", func() (bool, string) {
		result, err := support.SendCommand(s.ctx, "meter", client.Command{Payload: new("read")})
		return len(ours.Received()) > 0 && err == nil && result.Outcome != client.OutcomeOffline, fmt.Sprint(result, err)
	})
	if _, err := support.PatchDevice(s.ctx, "meter", client.DevicePatch{Blocked: new(true)}, client.WriteOptions{}); err == nil {
		s.t.Error("one tenant blocked both")
	}
	s.eventually("only our session to end", func() (bool, string) {
		_, err := support.CloseDeviceSessions(s.ctx, "meter", "close")
		left, _ := s.api().DeviceSessions(s.ctx, "meter")
		return len(left.Items) == 1 && left.Items[0].Cluster == "east", fmt.Sprint(left, err)
	})
	s.connectTenant("west")
	theirs.Kill()
	s.eventually("east's record to count as offline", func() (bool, string) {
		page, err := s.api().DevicePage(s.ctx, client.DeviceQuery{Prefix: "meter", Cluster: "east", Connected: true})
		return err == nil && len(page.Items) == 0, fmt.Sprint(page, err)
	})
	if len(theirs.Received()) > 0 {
		s.t.Error("the other tenant got the command")
	}
}
