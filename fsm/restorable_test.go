package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

// changed returns a snapshot of the tables as they would be after a change that no command makes.
func changed(t *testing.T, w *world, change func(*Topology)) []byte {
	t.Helper()
	c := w.reborn()
	topo := c.Topology().edit(c.Index())
	for i := range topo.Clusters {
		copied := *topo.Clusters[i]
		copied.Nodes = append([]Node(nil), copied.Nodes...)
		topo.Clusters[i] = &copied
	}
	change(topo)
	c.topo.Store(topo)
	c.setDevices(c.devices.rekeyed(hashKeyOf(topo.Settings.Secret)))
	return snapshot(t, c.Tables)
}

// What no proposal could have written is not restored from a backup, and what was applied is restored by Raft all the same.
func TestRestoreRefusesWhatNobodyCouldPropose(t *testing.T) {
	w := rich(t)
	w.must(&RaiseFeatures{Level: LatestFeatures})
	onto, index := w.Topology(), w.Index()+1000
	notATemplate := errors.New("no template")
	checkIdentity := func(s string) error {
		if s != onto.Settings.Identity {
			return notATemplate
		}
		return nil
	}
	take := func(data []byte) error {
		_, err := Rebase{Onto: onto, Index: index, CheckIdentity: checkIdentity}.Copy(bytes.NewReader(data), io.Discard)
		_, inspected := InspectBackup(bytes.NewReader(data), checkIdentity)
		_, checked := CheckBackup(bytes.NewReader(data), checkIdentity)
		if fmt.Sprint(inspected) != fmt.Sprint(err) || fmt.Sprint(checked) != fmt.Sprint(err) {
			t.Errorf("restore says %v, InspectBackup %v, CheckBackup %v", err, inspected, checked)
		}
		return err
	}
	if err := take(changed(t, w, func(*Topology) {})); err != nil {
		t.Fatalf("unchanged: %v", err)
	}
	spec := func(f func(*ClusterSpec)) func(*Topology) {
		return func(topo *Topology) { f(&topo.Clusters[1].Spec) }
	}
	for name, c := range map[string]struct {
		change func(*Topology)
		says   string
	}{
		"driver":             {spec(func(s *ClusterSpec) { s.Driver = "guess" }), "driver"},
		"no addresses":       {spec(func(s *ClusterSpec) { s.Driver, s.Addresses = DriverStatic, nil }), "addresses"},
		"credential":         {spec(func(s *ClusterSpec) { s.Credential = "key:secret" }), "credential"},
		"poll never":         {spec(func(s *ClusterSpec) { s.PollSeconds = 0 }), "poll_seconds"},
		"removed at once":    {spec(func(s *ClusterSpec) { s.RemoveAfter = 0 }), "remove_after"},
		"ring of nothing":    {spec(func(s *ClusterSpec) { s.Ring.Partitions = 0 }), "ring.partitions"},
		"ring of everything": {spec(func(s *ClusterSpec) { s.Ring.Replication = 1 << 31 }), "ring.replication"},
		"ring unknown":       {spec(func(s *ClusterSpec) { s.Ring.Algorithm = 9 }), "ring.algorithm"},
		"topic":              {spec(func(s *ClusterSpec) { s.Channel.Topic = "everybody/#" }), "channel.topic"},
		"channel":            {spec(func(s *ClusterSpec) { s.Channel.Kind = "post" }), "channel.kind"},
		"tls":                {spec(func(s *ClusterSpec) { s.TLS = &UpstreamTLS{CA: "-----BEGIN"} }), "tls.ca"},
		"proxy header":       {spec(func(s *ClusterSpec) { s.ProxyProtocol = "v9" }), "proxy_protocol"},
		"rate":               {spec(func(s *ClusterSpec) { s.ConnectsPerSecond = MaxRate + 1 }), "connects_per_second"},
		"newcomers":          {spec(func(s *ClusterSpec) { s.NewDevicesPerSecond = MaxRate + 1 }), "new_devices_per_second"},
		"node address":       {func(topo *Topology) { topo.Clusters[0].Nodes[0].Address = "10.0.0.1" }, "nodes[0].address"},
		"node state":         {func(topo *Topology) { topo.Clusters[0].Nodes[1].State = 7 }, "nodes[1].state"},
		"node name":          {func(topo *Topology) { topo.Clusters[0].Nodes[0].Name = "" }, "nodes[0].name"},
		"nodes of one name":  {func(topo *Topology) { topo.Clusters[0].Nodes[1].Name = topo.Clusters[0].Nodes[0].Name }, "one name"},
		"cluster name":       {func(topo *Topology) { topo.Clusters[0].Name = "A B" }, "broker cluster 1 of"},
		"trouble":            {func(topo *Topology) { topo.Clusters[0].Trouble = strings.Repeat("x", MaxNameBytes+1) }, "trouble"},
		"policy":             {func(topo *Topology) { topo.Settings.Unknown = Policy{Kind: "anywhere"} }, "unknown.policy"},
		"policy of no name":  {func(topo *Topology) { topo.Settings.Unknown = Policy{Kind: PolicyCluster} }, "unknown.cluster"},
		"secret":             {func(topo *Topology) { topo.Settings.Secret = []byte("short") }, "secret"},
		"identity of bytes":  {func(topo *Topology) { topo.Settings.Identity = "{client_id}\x00" }, "identity"},
		"identity":           {func(topo *Topology) { topo.Settings.Identity = "{password}" }, "identity"},
		"closing":            {func(topo *Topology) { topo.Settings.Closing.PerSecond = MaxRate + 1 }, "closing.per_second"},
		"expiry":             {func(topo *Topology) { topo.Settings.Expiry.Days = MaxExpireDays + 1 }, "expiry.days"},
		"expiry of all":      {func(topo *Topology) { topo.Settings.Expiry.PerDay = 1 << 31 }, "expiry.per_day"},
	} {
		data := changed(t, w, c.change)
		err := take(data)
		if CodeOf(err) != CodeInvalid || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v, want one that names %s", name, err, c.says)
		}
		if err != nil && (strings.Contains(err.Error(), "A B") || strings.Contains(err.Error(), "{password}") || strings.Contains(err.Error(), "key:secret")) {
			t.Errorf("%s: %v repeats a value", name, err)
		}
		if err := New().Restore(nopCloser(data)); err != nil {
			t.Errorf("%s: Raft could not restore what was applied: %v", name, err)
		}
	}
}

// What is of a later feature level than the one in force is not put into the tables by a backup.
func TestRestoreRefusesWhatIsOfALaterLevel(t *testing.T) {
	topo := rich(t).Topology()
	if err := topo.restorable(FeaturesFirst, nil); err != nil {
		t.Fatalf("at its level: %v", err)
	}
	if err := topo.restorable(FeaturesFirst-1, nil); CodeOf(err) != CodeUnsupported {
		t.Errorf("below its level: %v", err)
	}
}

// Largest specs and members are within what a proposal may have, so that a backup of them is taken.
func TestRestoreTakesTheLargestCluster(t *testing.T) {
	w := populated(t)
	long := NodeName(strings.Repeat("n", MaxNameBytes-3))
	data := changed(t, w, func(topo *Topology) {
		c := topo.Clusters[0]
		c.Nodes = nil
		c.Spec.Addresses = map[NodeName]string{}
		for i := range MaxClusterNodes {
			name := long + NodeName([]byte{'a' + byte(i/26), 'a' + byte(i%26)})
			topo.lastNode++
			address := strings.Repeat("h", MaxNameBytes) + ":65535"
			c.Nodes = append(c.Nodes, Node{ID: topo.lastNode, Name: name, Address: address, State: NodeUp})
			c.Spec.Addresses[name] = address
		}
		topo.setCluster(c)
	})
	if _, err := (Rebase{Onto: w.Topology(), Index: w.Index() + 1000}).Copy(bytes.NewReader(data), io.Discard); err != nil {
		t.Error(err)
	}
}

// A restore keeps one record for a key that comes twice, and refuses the checksum. Counting alone must refuse it too.
func TestRowCounterRefusesRepeatedKeys(t *testing.T) {
	w := populated(t)
	devices := all(w.Tables, DeviceFilter{}, 10)
	var counter rowCounter
	table := newDeviceTable(w.devices.key)
	for _, d := range devices {
		if !counter.count(table, d.Key, row{}) {
			t.Fatalf("%q is refused in the order of a listing", d.Key)
		}
	}
	for _, d := range devices {
		if counter.count(table, d.Key, row{}) {
			t.Errorf("%q is counted twice", d.Key)
		}
	}
}
