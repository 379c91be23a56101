package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// learning is carrying at Level7.
func learning(tb testing.TB, devices int, clusters ...ClusterName) *world {
	w := carrying(tb, devices, clusters...)
	w.must(&RaiseFeatures{Level: Level7})
	return w
}

func (w *world) declare(templates ...SubscriptionTemplate) {
	w.editSpec("west", func(s *ClusterSpec) { s.DeviceSubscriptions = templates })
}

func (w *world) subscribe(key DeviceKey, node NodeName, filters ...string) *NoteSessions {
	c := w.connect(key, node, filters...)
	c.Changes[0].Connect, c.Changes[0].Reset = false, false
	return c
}

func (w *world) unsubscribe(key DeviceKey, node NodeName, filters ...string) *NoteSessions {
	return note(SessionChange{Owner: SessionOwner{Key: key}, At: w.place(node), Unsubscribe: filters})
}

// wantSubscriptions compares with "FILTER:QOS ...", and a final "?" if they are incomplete.
func (w *world) wantSubscriptions(key DeviceKey, want string) {
	w.tb.Helper()
	sound(w.tb, w.Tables)
	for _, tables := range []*Tables{w.Tables, w.reborn().Tables} {
		list, complete := tables.Subscriptions(SessionOwner{Key: key, ClientID: "id"})
		var got []string
		for _, s := range list {
			got = append(got, fmt.Sprint(s.Filter, ":", s.Options))
		}
		if slices.Sort(got); !complete {
			got = append(got, "?")
		}
		if got := strings.Join(got, " "); got != want {
			w.tb.Fatalf("%s has %q, want %q", key, got, want)
		}
	}
}

func TestStatedSubscriptionsCompleteTheNotes(t *testing.T) {
	w := learning(t, 4, "west")
	w.must(w.connect("d1", "w1"), w.subscribe("d1", "w1", "all/#", "own"), w.unsubscribe("d1", "w1", "c/id"))
	w.must(w.connect("d2", "w1", "own"))
	w.must(w.connect("d3", "w1"), w.subscribe("d3", "w1", strings.Repeat("x", MaxSubscriptionBytes)))
	w.wantSubscriptions("d0", "?")
	w.wantSubscriptions("d1", "all/#:1 own:1 ?")

	w.declare("to/{key}", "c/{client_id} qos=2", "all/# qos=0")
	w.wantSubscriptions("d0", "all/#:0 c/id:2 to/d0:1")
	w.wantSubscriptions("d1", "all/#:1 own:1 to/d1:1")
	w.wantSubscriptions("d2", "own:1")
	w.wantSubscriptions("d3", "all/#:0 c/id:2 to/d3:1 ?")

	for i := range MaxSubscriptions + 1 {
		w.must(w.unsubscribe("d1", "w1", fmt.Sprint("reply/", i)))
	}
	w.must(w.unsubscribe("d1", "w1", "to/d1"), w.subscribe("d1", "w1", "c/id"))
	w.wantSubscriptions("d1", "all/#:1 c/id:1 own:1")

	w.must(w.batch("d0"))
	w.wantSubscriptions("d0", "all/#:0 c/id:2 to/d0:1") // the cluster of the session counts, not the new home
	w.declare()
	w.wantSubscriptions("d0", "?")
}

func TestNamesCannotWidenAStatedFilter(t *testing.T) {
	w := learning(t, 0, "west")
	w.declare("{key}/cmd", "all")
	for key, want := range map[DeviceKey]string{
		"+": "all:1 ?", "a/#": "all:1 ?", "$share/g": "all:1 ?",
		"a/b": "a/b/cmd:1 all:1", "{client_id}": "all:1 {client_id}/cmd:1",
	} {
		w.must(assign(key, "west"), w.connect(key, "w1"))
		w.wantSubscriptions(key, want)
	}
	w.declare("c/{client_id}")
	if list, complete := w.Subscriptions(SessionOwner{Key: "a/b"}); complete || len(list) > 0 {
		t.Errorf("a device without a client identifier has %v, complete %v", list, complete)
	}
}

func TestStatedSubscriptionsAreChecked(t *testing.T) {
	for list, cause := range map[string]string{
		"#|+/{key}/+/#|$share/g/a/{client_id} qos=0|$SYS/x|a:2|/": "",

		"a||b": "[1]: is empty", " qos=1": "is empty", "a,b": "comma", "a b": "space", " a": "space",
		"a\u00a0": "space", "a\tb": "printable", "a qos=3": "qos=2", "a qos=": "qos=2", "a;QoS=0": "space before",
		"a/{id}": "placeholders", "a/{key": "placeholders", "a/#/b": "whole", "a+": "whole", "{key}#": "whole",
		"$share": "GROUP", "$share/g": "GROUP", "$share/g/": "GROUP", "$share//a": "GROUP", "$share/{key}/a": "GROUP",
		`"a"`: "quotes", "\u201ca\u201d": "quotes", "\ufeffa": "invisible", "a;b": "semicolon",
		"to/%c/#": "placeholders", "to/${client_id}": "placeholders",
		"a|a qos=0": "[1]: repeats", strings.Repeat("a|", MaxDeviceSubscriptions) + "b": "at most 64",
	} {
		spec := DefaultSpec()
		spec.Driver, spec.Addresses = DriverStatic, map[NodeName]string{"n": "n:1883"}
		for item := range strings.SplitSeq(list, "|") {
			spec.DeviceSubscriptions = append(spec.DeviceSubscriptions, SubscriptionTemplate(item))
		}
		if err := spec.Validate(); (err == nil) != (cause == "") || !strings.Contains(fmt.Sprint(err), cause) {
			t.Errorf("%q: %v, want %q", list, err, cause)
		}
	}
}

func TestGoldenStatedSubscriptions(t *testing.T) {
	c := &PutCluster{Name: "west", Spec: DefaultSpec()}
	c.Spec.Driver, c.Spec.Addresses = DriverStatic, map[NodeName]string{"n": "n:1883"}
	c.Spec.DeviceSubscriptions = []SubscriptionTemplate{"to/{key}", "all/# qos=0"}
	goldenEntry(t, "entry-v1-PutCluster-subscriptions.hex", c)
	if FeaturesOf(c) != Level7 {
		t.Errorf("level %d: older gateways would ignore the field", FeaturesOf(c))
	}
}
