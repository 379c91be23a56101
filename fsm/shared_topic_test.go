package fsm

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
)

func goldenSharedTopics() []Command {
	return []Command{
		&PutSharedTopic{Filter: "groups/#", Clusters: []ClusterName{"east", "west"}, Credential: "env:SHARE"},
		&RemoveSharedTopic{Filter: "groups/#"},
		&NoteSharedTopic{ID: 3, Stop: "a loop", Members: []ShareMember{{Leg{1, 2}, true, true, 4, 5, 1_790_000_000_123, "down", 0, 0, false, false, 0}}},
	}
}

func TestGoldenSharedTopicEntries(t *testing.T) {
	for _, c := range goldenSharedTopics() {
		goldenEntry(t, fmt.Sprintf("entry-v1-%02d-%s.hex", c.Kind(), commandName(c)), c)
		if FeaturesOf(c) != Level7 {
			t.Errorf("%T would reach gateways that do not know it", c)
		}
	}
}

func shareTopic(filter string, clusters ...ClusterName) *PutSharedTopic {
	return &PutSharedTopic{Filter: filter, Clusters: clusters}
}

func newSharingWorld(t *testing.T) *world {
	w := populated(t)
	w.must(&RaiseFeatures{Level: Level7}, &PutCluster{Name: "north", Spec: staticSpec("n1")})
	return w
}

// wantShared compares id, filter, clusters, number of members and stop of all shared topics.
func wantShared(t *testing.T, tables *Tables, want string) {
	t.Helper()
	var got []string
	for _, s := range tables.Topology().SharedTopics {
		got = append(got, strings.TrimSpace(fmt.Sprintln(s.ID, s.Filter, s.Clusters, len(s.Members), s.Stopped)))
	}
	if strings.Join(got, "; ") != want {
		t.Fatalf("shared topics %q, want %q", got, want)
	}
}

func TestSharedTopicCommandsAreValidated(t *testing.T) {
	for _, filter := range []string{"#", "+", "/", "a//+/#", "$aws/things/#", "turnout", "turnouts/#"} {
		if err := shareTopic(filter).Validate(); err != nil {
			t.Errorf("%q: %v", filter, err)
		}
	}
	long := strings.Repeat("x", MaxSharedFilterBytes+1)
	bad := []Command{
		shareTopic("a", "no name"), &PutSharedTopic{Filter: "a", Credential: "user:s3cret"}, &RemoveSharedTopic{},
		&NoteSharedTopic{Stop: long}, &NoteSharedTopic{Members: []ShareMember{{Loss: long}}},
		&NoteSharedTopic{Members: make([]ShareMember, 2)},
	}
	for _, filter := range []string{"", "a#", "#/a", "#/#", "a/+b", "a\x00", "\xff", long, "$share/g/a", "$queue/a", "$SYS/#", "turnout/#", "d/{key}"} {
		bad = append(bad, shareTopic(filter))
	}
	for _, c := range bad {
		if err := c.Validate(); CodeOf(err) != CodeInvalid || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestLifeOfASharedTopic(t *testing.T) {
	w, members := newSharingWorld(t), []ShareMember{{Leg: Leg{1, 1}, Filled: true}}
	w.must(shareTopic("a/#", "west", "east", "west"), shareTopic("b", "west", "*"), &NoteSharedTopic{ID: 1, Members: members})
	wantShared(t, w.Tables, "1 a/# [east west] 1; 2 b [*] 0")
	w.unchanged(shareTopic("a/#", "east", "west"))
	w.unchanged(&NoteSharedTopic{ID: 1, Members: members})

	earlier := w.Topology()
	w.must(shareTopic("a/#"), &NoteSharedTopic{ID: 1, Stop: "loop"}, &NoteSharedTopic{ID: 1, Members: members})
	wantShared(t, w.Tables, "1 a/# [*] 1 loop; 2 b [*] 0")
	same(t, w.Tables, w.reborn().Tables)
	w.must(shareTopic("a/#"))
	wantShared(t, w.Tables, "2 b [*] 0; 3 a/# [*] 0")
	if s := earlier.SharedTopics[0]; s.ID != 1 || s.Stopped != "" || len(s.Clusters) != 2 {
		t.Errorf("an earlier topology changed: %+v", s)
	}

	w.must(&RemoveSharedTopic{Filter: "a/#"})
	w.refuse(&RemoveSharedTopic{Filter: "a/#"}, CodeNotFound, "filter", -1)
	w.refuse(&NoteSharedTopic{ID: 3}, CodeNotFound, "id", -1)
	w = w.reborn()
	w.must(shareTopic("a/#"))
	wantShared(t, w.Tables, "2 b [*] 0; 4 a/# [*] 0")
}

func TestSharedTopicsMustFitTheTables(t *testing.T) {
	w := newSharingWorld(t)
	w.refuse(shareTopic("a", "nowhere"), CodeInvalid, "clusters", -1)
	w.must(shareTopic("a/#", "west", "east"), shareTopic("a/b"), shareTopic("a/c", "west"), shareTopic("b", "north"))
	w.refuse(shareTopic("+/d", "west", "north"), CodeInvalid, "filter", -1)
	w.refuse(shareTopic("a/c", "north"), CodeInvalid, "filter", -1)
	w.refuse(&RemoveCluster{Name: "north"}, CodeInUse, "name", -1)
	w.must(shareTopic("b"), &RemoveCluster{Name: "north"})
	for i := len(w.Topology().SharedTopics); i < MaxSharedTopics; i++ {
		w.must(shareTopic(fmt.Sprint(i)))
	}
	w.refuse(shareTopic("more"), CodeInvalid, "filter", -1)
	w.must(shareTopic("b", "west"))
}

func TestHistoryOfSharedTopics(t *testing.T) {
	w := newSharingWorld(t)
	for _, c := range []Command{
		shareTopic("a"), shareTopic("a"), &NoteSharedTopic{ID: 1, Stop: "loop"},
		&PutSharedTopic{Filter: "a", Credential: "env:A"}, &RemoveSharedTopic{Filter: "a"},
	} {
		w.must(Record(Author{Millis: 1}, c))
	}
	var got []string
	for _, c := range w.Changes(0, 10) {
		got = append(got, fmt.Sprint(c.Operation, " ", c.Name, " ", c.Values))
	}
	want := []string{
		"share topic a [{clusters  * }]", "share topic a [{credential   secret} {stopped true  }]",
		"unshare topic a [{clusters *  } {credential   secret}]",
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

func TestRestoreReusesNoIDOfASharedTopic(t *testing.T) {
	w, members := newSharingWorld(t), []ShareMember{{Leg: Leg{1, 1}, Filled: true}}
	w.must(shareTopic("gone"), shareTopic("kept"), &NoteSharedTopic{ID: 1, Members: members})
	backup := snapshot(t, w.Tables)
	w.must(&RemoveSharedTopic{Filter: "gone"}, shareTopic("kept", "west"), shareTopic("new"),
		&NoteSharedTopic{ID: 2, Members: members, Stop: "loop"})
	rebase := Rebase{Onto: w.Topology(), Index: w.index + 1}
	wantShared(t, rebased(t, backup, rebase), "2 kept [*] 1 loop; 4 gone [*] 0")
	if w.must(shareTopic("meanwhile")); !rebase.Stale(w.Topology()) {
		t.Error("the restore would give an id a second time")
	}
	fresh := newSharingWorld(t)
	wantShared(t, rebased(t, backup, Rebase{Onto: fresh.Topology(), Index: w.index + 1}), "1 gone [*] 0; 2 kept [*] 0")
}

func TestRestoreResumesForeignSessionsOnlyOnRequest(t *testing.T) {
	lost, w := newSharingWorld(t), newSharingWorld(t)
	lost.Topology().Settings.ClusterID = "lost"
	lost.must(shareTopic("a"), shareTopic("both"), shareTopic("looped"), &NoteSharedTopic{ID: 3, Stop: "loop"})
	w.must(shareTopic("both"))
	restore := func(from, onto *Tables, resume bool) *Tables {
		w.index += 100
		return rebased(t, snapshot(t, from), Rebase{Onto: onto.Topology(), Index: w.index, OtherCluster: true, ResumeSharedTopics: resume})
	}
	wantResumed := func(tables *Tables, want ...string) {
		t.Helper()
		got, old := tables.Topology(), lost.Topology()
		for _, s := range got.SharedTopics {
			if same := got.ShareClientID(s) == old.ShareClientID(old.SharedTopic(s.Filter)); same != slices.Contains(want, s.Filter) {
				t.Errorf("%s has the old sessions: %v", s.Filter, same)
			}
		}
	}
	rehearsal := restore(lost.Tables, w.Tables, false)
	wantShared(t, rehearsal, "1 both [*] 0; 3 looped [*] 0 loop; 4 a [*] 0 "+StoppedByRestore)
	wantResumed(rehearsal)
	resumed := restore(lost.Tables, rehearsal, true)
	for _, tables := range []*Tables{
		resumed, restore(lost.Tables, resumed, true), restore(lost.Tables, resumed, false), restore(resumed, resumed, false),
	} {
		wantShared(t, tables, "3 looped [*] 0 loop; 5 a [*] 0; 6 both [*] 0")
		wantResumed(tables, "a", "both")
	}
	third := newSharingWorld(t)
	third.Topology().Settings.ClusterID = "third"
	wantResumed(restore(resumed, third.Tables, false))
	wantResumed(restore(resumed, third.Tables, true), "a", "both")

	w.Tables = resumed
	w.must(shareTopic("a", "west"), &RemoveSharedTopic{Filter: "both"}, shareTopic("both"))
	wantResumed(w.Tables, "a")
}

func TestBackupWithAnImpossibleSharedTopicIsRefused(t *testing.T) {
	for _, s := range []SharedTopic{
		{Filter: "$SYS/#", Clusters: []ClusterName{"*"}, ID: 1}, {Filter: "a", ID: 1},
		{Filter: "a", Clusters: []ClusterName{"nowhere"}, ID: 1}, {Filter: "a", Clusters: []ClusterName{"*"}, ID: 2},
		{Filter: "a", Clusters: []ClusterName{"*"}, ID: 1, ResumedClientID: "meter-1"},
	} {
		w := newSharingWorld(t)
		w.must(shareTopic("a"))
		*w.Topology().SharedTopics[0] = s
		rebase := Rebase{Onto: w.Topology(), Index: w.index + 1}
		if _, err := rebase.Copy(bytes.NewReader(snapshot(t, w.Tables)), io.Discard); CodeOf(err) != CodeInvalid {
			t.Errorf("%+v: %v", s, err)
		}
	}
}

// Both relations agree with matching every short topic against every short filter.
func TestFiltersOverlapAndCover(t *testing.T) {
	var extend func(prefix string, depth int, levels ...string) []string
	extend = func(prefix string, depth int, levels ...string) (all []string) {
		for _, level := range levels {
			if all = append(all, prefix+level); depth > 1 && level != "#" {
				all = append(all, extend(prefix+level+"/", depth-1, levels...)...)
			}
		}
		return all
	}
	matches := func(filter, topic string) bool {
		if topic[0] == '$' && filter[0] != '$' {
			return false
		}
		rest, ok := consumeTopic("/"+filter, "/"+topic, "")
		return ok && rest == ""
	}
	topics, filters := extend("", 4, "a", "$b", "c"), extend("", 3, "a", "$b", "+", "#")
	for _, a := range filters {
		for _, b := range filters {
			overlap := slices.ContainsFunc(topics, func(t string) bool { return matches(a, t) && matches(b, t) })
			covers := !slices.ContainsFunc(topics, func(t string) bool { return !matches(a, t) && matches(b, t) })
			if FiltersOverlap(a, b) != overlap || FilterCovers(a, b) != covers {
				t.Errorf("%s and %s: want overlap %v, covers %v", a, b, overlap, covers)
			}
		}
	}
}
