package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func goldenApplications() []Command {
	id := ApplicationID{Listener: "apps", User: "backend", ClientID: "billing"}
	return []Command{
		&PutApplication{IfVersion: ptr(uint64(4)), Application: Application{
			ID: id, Clusters: []ClusterName{AllClusters}, Filters: []ApplicationFilter{{"devices/+/up", 1, true, true, 2, 7}},
			ExpirySeconds: NeverExpires, Legs: []ApplicationLeg{{Leg{1, 2}, 3, true, true, []string{"old/#"}, 0, false, 0, 0}},
			Gateway: "gw", Connection: 5, Left: 1_790_000_000_123,
		}},
		&RemoveApplication{ID: id, IfVersion: ptr(uint64(5))},
		&PutSettings{
			DeviceTopics: &DeviceTopicsChange{[]TopicTemplate{"+/{key}/#"}},
			OtherTopics:  &OtherTopics{OtherTopicsCluster, "west"},
		},
	}
}

func TestGoldenApplicationEntries(t *testing.T) {
	for _, c := range goldenApplications() {
		goldenEntry(t, "entry-v1-applications-"+commandName(c)+".hex", c)
		if FeaturesOf(c) != FeaturesFourth {
			t.Errorf("%T would reach gateways that do not know it", c)
		}
	}
}

func TestApplicationRecordsAreGuardedAndBounded(t *testing.T) {
	w := populated(t)
	put := func(n int, version uint64) Code {
		return w.do(&PutApplication{IfVersion: &version, Application: Application{
			ID:      ApplicationID{Listener: "apps", ClientID: fmt.Sprint(n)},
			Filters: []ApplicationFilter{{Filter: strings.Repeat("x", 65000)}},
		}}).Code
	}
	if first, second := put(0, 0), put(0, 0); first != CodeOK || second != CodeConflict {
		t.Fatalf("two gateways create one record: %q, %q", first, second)
	}
	before, n := w.Topology(), 1
	for put(n, 0) == CodeOK {
		n++
	}
	if n != 128 || len(before.Applications) != 1 {
		t.Errorf("%d large records fit, and an earlier topology has %d", n, len(before.Applications))
	}
	if code := put(0, before.Applications[0].Version); code != CodeOK {
		t.Errorf("a full table refuses to update a record: %s", code)
	}
	same(t, w.Tables, w.reborn().Tables)
}

func TestLegsKeepTheirSlots(t *testing.T) {
	var a Application
	for _, step := range []struct {
		legs []Leg
		want string
	}{
		{[]Leg{{1, 0}, {2, 0}}, "1:0 2:1 []"},
		{[]Leg{{3, 0}, {2, 0}}, "2:1 3:2 []"}, // not the slot that has just become free
		{[]Leg{{2, 0}, {3, 0}, {4, 0}, {5, 0}}, "2:1 3:2 4:0 [{5 0}]"},
	} {
		without, got := a.FollowLegs(step.legs, 3), ""
		for _, l := range a.Legs {
			got += fmt.Sprintf("%d:%d ", l.Leg.Cluster, l.Slot)
		}
		if got += fmt.Sprint(without); got != step.want {
			t.Errorf("got %s, want %s", got, step.want)
		}
	}
}

func TestTopicTemplates(t *testing.T) {
	for _, c := range [][3]string{
		{"devices/{key}/#", "devices/a", "[a]"},
		{"devices/{key}/#", "devices/a/b/cmd", "[a a/b a/b/cmd]"},
		{"devices/{key}/#", "devices/", "[]"},
		{"devices/{key}/#", "Devices/a", "[]"},
		{"+/to-{key}/+", "x/to-ü/y", "[ü]"},
		{"+/{key}", "$SYS/a", "[]"},
		{"$iot/{key}/cmd", "$iot/a/b/cmd", "[a/b]"},
		{"{key}/in/{key}", "a/in/a", "[a]"},
		{"{key}/in/{key}", "a/in/b", "[]"},
	} {
		template := TopicTemplate(c[0])
		if got := fmt.Sprint(slices.Collect(template.Keys(c[1]))); got != c[2] || template.validate("") != nil {
			t.Errorf("%q: got %s, %v", c, got, template.validate(""))
		}
	}
	for _, bad := range []TopicTemplate{"", "a/#", "#/{key}", "{key}#", "a+/{key}", "{tenant}/{key}", " {key}"} {
		if bad.validate("") == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

// A topic that is made from a template and a key yields that key.
func FuzzTopicTemplate(f *testing.F) {
	f.Add("+/to-{key}/#", "a/b")
	f.Fuzz(func(t *testing.T, text, name string) {
		template, key := TopicTemplate(text), DeviceKey(name)
		filter, ok := template.Filter(key)
		keys := slices.Collect(template.Keys(strings.NewReplacer("+", "x", "#", "y/z").Replace(filter)))
		if ok && template.validate("") == nil && key.Valid() && key[0] != '$' && !slices.Contains(keys, key) {
			t.Errorf("%q yields %q", filter, keys)
		}
	})
}
