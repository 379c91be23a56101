package test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/fleet"
)

// TestRestoredFleetRoutesAsBefore loses all gateways of a fleet that used every routing feature. Three new ones get its
// backup. The brokers must see each device on the same node as before, through every gateway.
func TestRestoredFleetRoutesAsBefore(t *testing.T) {
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("a secret for the tests"), 0o600); err != nil {
		t.Fatal(err)
	}
	configure := func(_ int, c *node.Config) { c.Registry.SecretFile, c.ConnectTimeout = secret, 2*time.Minute }
	lost := newWorld(t, 3, configure)
	lost.raised()
	before := map[login]string{}
	for device, want := range lost.useEveryFeature() {
		if before[device] = lost.findBroker(device, lost.anyGateway()); !strings.HasPrefix(before[device], want) {
			t.Fatalf("before the backup, %v goes to %q, want %q", device, before[device], want)
		}
	}
	lost.sameTables()
	var backup bytes.Buffer
	if err := lost.operator().SaveSnapshot(lost.ctx, &backup); err != nil {
		t.Fatal(err)
	}
	if err := lost.fleet.Close(lost.ctx); err != nil {
		t.Fatal(err)
	}

	w := newWorld(t, 3, configure)
	w.sites = lost.sites
	w.eventually("the restore", func() (bool, string) {
		_, err := w.operator().RestoreSnapshot(w.ctx, bytes.NewReader(backup.Bytes()), client.RestoreOptions{OtherCluster: true})
		if codeOf(err) == client.CodeInvalid {
			t.Fatal(err)
		}
		return err == nil, fmt.Sprint(err) // only the leader restores
	})
	w.sameTables()
	before[login{id: "new-after-the-restore"}] = "east/"
	for _, g := range w.fleet.Gateways() {
		for device, want := range before {
			if got := w.findBroker(device, g); !strings.HasPrefix(got, want) {
				t.Errorf("through %s, %v goes to %q, want %q", g.Name, device, got, want)
			}
		}
	}
	d, err := w.connect(harness.DeviceOptions{ClientID: "pinned", CleanStart: true, Subscribe: []string{"to/#"}})
	if err != nil {
		t.Fatal(err)
	}
	if got := w.command(keyPrefix+"pinned", "open"); got.Outcome != "dispatched" {
		t.Fatalf("command: %+v", got)
	}
	if _, err := d.Await(w.ctx, func(m harness.Message) bool { return string(m.Payload) == "open" }); err != nil {
		t.Error(err)
	}
}

// login is how a device introduces itself.
type login struct{ id, username string }

const (
	keyPrefix = "id." // of the identity template, so that records match only if that is restored
	noBroker  = "refused"
)

// findBroker connects a device once, and returns the "cluster/node" whose broker recorded the CONNECT.
func (w *world) findBroker(device login, through *fleet.Gateway) string {
	w.t.Helper()
	before := map[string]map[string]int{}
	for name, s := range w.sites {
		before[name] = s.counts(device.id)
	}
	d, err := w.connect(harness.DeviceOptions{
		Address: through.MQTT(), ClientID: device.id, Username: device.username, CleanStart: true,
	})
	if err == nil {
		d.Disconnect()
	}
	var reached []string
	for name, s := range w.sites {
		for broker, n := range s.counts(device.id) {
			if n > before[name][broker] {
				reached = append(reached, name+"/"+broker)
			}
		}
	}
	if err != nil && len(reached) == 0 {
		return noBroker
	}
	if err != nil || len(reached) != 1 {
		w.t.Fatalf("%v reached %v: %v", device, reached, err)
	}
	return reached[0]
}

// useEveryFeature fills the tables, and returns for each device how the result of findBroker must begin.
func (w *world) useEveryFeature() map[login]string {
	w.everywhereWritten("settings", func(c *client.Client) (client.WriteResult, error) {
		return c.PatchSettings(w.ctx, client.SettingsPatch{
			Identity: new(keyPrefix + "{client_id}"), Closing: &client.ClosingPatch{PerSecond: new(uint32(500))},
			Expiry: &client.ExpiryPatch{Days: new(uint32(90))},
		}, client.WriteOptions{WaitAll: true})
	})
	west := w.addSite("west", 3, &client.ChannelSpec{Kind: "emqx", Topic: "to/{key}"}).cluster.Nodes()
	want := map[login]string{}
	expect := func(prefix string, n int, place string) {
		for i := range n {
			want[login{id: fmt.Sprint(prefix, i)}] = place
		}
	}

	// These devices are bound while only one node takes any, so the ring alone would not lead them back.
	w.policy(client.PolicyPut{Policy: "least_loaded"})
	w.setDraining(true, west[1], west[2])
	expect("bound-", 6, "west/"+west[0].Name())
	expect("rebalanced-", 8, "west/")
	expect("moved-", 3, "east/")
	homes := map[string]string{}
	for device := range want {
		w.visit(device.id)
		homes[keyPrefix+device.id] = west[0].Name()
	}
	w.waitBound(homes)
	w.setDraining(false, west[1])

	east := w.addSite("east", 2, nil).cluster.Nodes()
	w.editCluster("east", func(s *client.ClusterSpec) { s.Ring = &client.RingSpec{Algorithm: new(uint8(1))} })
	w.addSite("shared", 3, nil)
	w.editCluster("shared", func(s *client.ClusterSpec) { s.Sticky, s.ConnectsPerSecond = new(false), 100_000 })
	down := w.addSite("down", 1, nil)
	w.nameStandby("down", "shared")
	for _, spec := range []client.MoveSpec{
		{From: "west", To: "east", Pattern: "*moved-*"}, {Kind: "rebalance", From: "west", Pattern: "*rebalanced-*"},
	} {
		res, err := w.operator().StartMove(w.ctx, spec, client.WriteOptions{WaitAll: true})
		if err != nil {
			w.t.Fatal(err)
		}
		w.moveEnds(res.Move.ID, "done")
	}

	w.importDevices(fmt.Sprintf(`{"key":"%[1]spinned","cluster":"west","pin":%[2]q,"pin_strict":true}
{"key":"%[1]sblocked","cluster":"west","blocked":true}
{"key":"%[1]sguest","cluster":"down"}
`, keyPrefix, west[2].Name()))
	want[login{id: "pinned"}] = "west/" + west[2].Name()
	want[login{id: "blocked"}] = noBroker
	want[login{id: "guest"}] = "shared/"

	w.everywhereWritten("rules", func(c *client.Client) (client.WriteResult, error) {
		res, err := c.ReplaceRules(w.ctx, []client.Rule{
			{Name: "tenant", Match: client.RuleMatch{Username: "tenant-b"}, Cluster: "east", Node: east[1].Name()},
			{Name: "lab", Match: client.RuleMatch{ClientID: "ruled-lab-*"}, Action: "continue"},
			{Name: "ruled", Match: client.RuleMatch{ClientID: "ruled-*", Source: "127.0.0.0/8"}, Cluster: "shared"},
			{Name: "banned", Match: client.RuleMatch{ClientID: "/^banned-/"}, Action: "refuse"},
		}, false, client.WriteOptions{WaitAll: true})
		return res.WriteResult, err
	})
	want[login{"bound-0", "tenant-b"}] = "east/" + east[1].Name() // another customer with the same client ID
	expect("ruled-", 6, "shared/")
	expect("banned-", 1, noBroker)

	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"cluster": "east"}`)
	}))
	w.t.Cleanup(registry.Close)
	w.policy(client.PolicyPut{Policy: "ask", URL: registry.URL, Fallback: "least_loaded", TimeoutMS: 60_000})
	expect("ruled-lab-", 3, "east/")
	w.fails(down, true)
	return want
}

// setDraining starts or ends the drain of nodes of west.
func (w *world) setDraining(draining bool, nodes ...*harness.Broker) {
	for _, n := range nodes {
		w.everywhereWritten("drain "+n.Name(), func(c *client.Client) (client.WriteResult, error) {
			return c.DrainNode(w.ctx, "west", n.Name(), draining, client.WriteOptions{WaitAll: true})
		})
	}
}

func (w *world) editCluster(name string, edit func(*client.ClusterSpec)) {
	w.everywhereWritten("change "+name, func(c *client.Client) (client.WriteResult, error) {
		cluster, err := c.Cluster(w.ctx, name)
		if err != nil {
			return client.WriteResult{}, err
		}
		edit(&cluster.Spec)
		return c.PutCluster(w.ctx, name, cluster.Spec, client.WriteOptions{WaitAll: true})
	})
}
