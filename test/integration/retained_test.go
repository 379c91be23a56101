//go:build integration

package integration

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/retained"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// startMosquittoWithACL returns the address of a Mosquitto that allows only these topics.
func startMosquittoWithACL(t *testing.T, filters ...string) string {
	t.Helper()
	ports, err := harness.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	acl := filepath.Join(t.TempDir(), "acl")
	if err := os.WriteFile(acl, []byte("topic "+strings.Join(filters, "\ntopic ")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	m, err := harness.MosquittoWith(t.Context(), harness.MosquittoWithOptions{
		Dir: t.TempDir(), Listeners: []harness.MosquittoListener{{Port: ports[0]}}, Settings: []string{"acl_file " + acl},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Kill9() })
	return m.Address()
}

func connectClient(t *testing.T, o harness.DeviceOptions) (d *harness.Device) {
	t.Helper()
	await.Nil(t, "the CONNECT of "+o.ClientID, func() (err error) {
		d, err = harness.ConnectDevice(t.Context(), o)
		return err
	})
	t.Cleanup(d.Disconnect)
	return d
}

func publishRetained(t *testing.T, by *harness.Device, topic, payload string) {
	t.Helper()
	m := harness.Message{Topic: topic, Payload: []byte(payload), QoS: 1, Retain: true}
	m.Properties.ContentType = "text/plain"
	if err := by.Publish(t.Context(), m); err != nil {
		t.Fatal(err)
	}
}

// copyBetween returns a function that copies the retained messages of a device, and retries as a gateway does.
func copyBetween(t *testing.T, from, to string) func(fsm.DeviceKey) retained.Report {
	w := tables.New(t, fsm.Policy{Kind: fsm.PolicyWeighted})
	w.AddCluster("west", 1, tables.Up("from", from), tables.Up("to", to))
	dial := func(_ context.Context, _ *fsm.Cluster, n fsm.Node) (net.Conn, mqtt.Connect, error) {
		conn, err := net.Dial("tcp", n.Address)
		return conn, mqtt.Connect{ClientID: []byte(rand.Text())}, err
	}
	store := retained.NewStore(w.Tables, dial)
	t.Cleanup(store.Close)
	return func(key fsm.DeviceKey) (r retained.Report) {
		from, to := fsm.Place{Cluster: 1, Node: 1}, fsm.Place{Cluster: 1, Node: 2}
		c := retained.NewCopy(w.Tables, fsm.SessionOwner{Key: key}, from, to, nil)
		_ = harness.Eventually(t.Context(), "a copy", func() (bool, string) { // the report has the error
			r = c.Run(t.Context(), store)
			return r.Err == nil, ""
		})
		return r
	}
}

func TestRetainedCopiesAreComplete(t *testing.T) {
	t.Parallel()
	const devices, topics = 10, 30 // more than Mosquitto sends without acknowledgements
	from, to := startMosquittoWithACL(t, "#"), startMosquittoWithACL(t, "#")
	backend := connectClient(t, harness.DeviceOptions{Address: from, ClientID: "backend", Version: 5})
	for i := range devices * topics {
		topic := fmt.Sprintf("devices/%d/%d", i%devices, i)
		publishRetained(t, backend, topic, topic)
	}
	publishRetained(t, backend, "devices/huge/firmware", strings.Repeat("x", retained.MaxBytes))
	publishRetained(t, backend, "devices/stays/config", "x")

	copyDevice := copyBetween(t, from, to)
	var copying sync.WaitGroup
	expect := func(key string, want fsm.RetainedOutcome) {
		copying.Go(func() {
			if r := copyDevice(fsm.DeviceKey(key)); r.Outcome != want {
				t.Errorf("%s: %+v, want %v", key, r, want)
			}
		})
	}
	expect("huge", fsm.RetainedTooLarge)
	expect("+", fsm.RetainedCopied) // has no topics
	for i := range devices {
		expect(fmt.Sprint(i), fsm.RetainedCopied)
	}
	copying.Wait()

	reader := connectClient(t,
		harness.DeviceOptions{Address: to, ClientID: "r", Version: 5, Subscribe: []string{"devices/#"}})
	await.True(t, "all copies", func() bool { return len(reader.Received()) >= devices*topics })
	for _, m := range reader.Received() {
		if string(m.Payload) != m.Topic || !m.Retain || m.QoS != 1 || m.Properties.ContentType != "text/plain" {
			t.Fatalf("the new broker has %.200v", m)
		}
	}
}

func TestRetainedCopyAdmitsMissingProof(t *testing.T) {
	t.Parallel()
	for unlisted, acls := range map[string][2][]string{
		"devices/a/#":      {{"devices/#"}, {"#"}},                    // no markers at the old broker
		"devices/a/config": {{"#"}, {"turnout/#", "write devices/#"}}, // no reading at the new one
	} {
		from, to := startMosquittoWithACL(t, acls[0]...), startMosquittoWithACL(t, acls[1]...)
		publishRetained(t, connectClient(t, harness.DeviceOptions{Address: from, ClientID: "b"}), "devices/a/config", "1")
		if r := copyBetween(t, from, to)("a"); r.Outcome != fsm.RetainedUnlisted || !slices.Contains(r.Unlisted, unlisted) {
			t.Errorf("%+v, want %s unlisted", r, unlisted)
		}
	}
}
