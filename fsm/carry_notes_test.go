package fsm

import "testing"

func TestNotesWithoutTheSettingChangeNothingElse(t *testing.T) {
	w := learning(t, 2)
	w.must(w.connect("d0", "w1", "to/d0"), w.connect("d1", "w1", "to/d1"), w.connect("b", "e1", "to/b"))
	w.unchanged(w.connect("d0", "w1"))
	w.unchanged(w.subscribe("d0", "w1", "to/d0"))
	w.must(w.batch("d0", "d1"), w.connect("d1", "e1", "to/d1"))
	w.wantCarried("")
	for _, key := range []DeviceKey{"d0", "d1", "b"} {
		w.wantSources(key, "e2")
		if s := w.StoredSession(key, Tenant{}); !s.isEmpty() {
			t.Errorf("%s has the session %+v", key, s)
		}
	}
	w.must(&ChangeMove{Move: 1, Action: MoveCancel}, assign("d0", "west"), assign("d1", "west"), assign("b", "west"))
	w.must(&RemoveCluster{Name: "east"})
	sound(t, w.reborn().Tables)
}

func TestCleanSessionsLeaveNoNotes(t *testing.T) {
	w := learning(t, 1)
	clean := w.connect("d0", "w1")
	clean.Changes[0].Clean, clean.Changes[0].Reset = true, true
	w.unchanged(clean)
	w.must(w.connect("d0", "w1", "to/d0"), clean)
	if r, _ := w.devices.get("d0"); r.sessions != "" {
		t.Errorf("sessions %q", r.sessions)
	}
	w.wantSets(0)
}

func TestCleanSessionAwayFromHomeLeavesItsPlace(t *testing.T) {
	w := learning(t, 1)
	away, home := w.connect("d0", "w2"), w.connect("d0", "w1")
	away.Changes[0].Clean, home.Changes[0].Clean = true, true
	w.must(away)
	if at, moved := w.LastPlace("d0"); at != away.Changes[0].At || moved {
		t.Errorf("the last place is %v, moved %v", at, moved)
	}
	w.VisitHoldings("d0", func(h *Holding) bool {
		if h.IsPersistent() {
			t.Error("the session counts as persistent")
		}
		return true
	})
	sound(t, w.reborn().Tables)
	w.must(home)
	if at, _ := w.LastPlace("d0"); at != (Place{}) {
		t.Errorf("back at home, the last place is %v", at)
	}
	w.must(away, w.connect("d0", "w2", "to/d0"))
	if _, complete := w.NotedSession("d0", Tenant{}); !complete {
		t.Error("a persistent session at the same place is not noted")
	}
	w.wantSets(1)
}

func TestNotesFromBeforeTheSetting(t *testing.T) {
	for name, c := range map[string]struct {
		history func(*world)
		want    string
	}{
		"asleep":  {func(*world) {}, "a:1"},
		"changed": {func(w *world) { w.must(w.subscribe("d0", "w1", "b"), w.unsubscribe("d0", "w1", "a")) }, "b:1"},
		"moved and reverted": {func(w *world) {
			w.must(w.batch("d0"), &ChangeMove{Move: 1, Action: MoveRevert})
			w.must(w.batch("d0"))
		}, "a:1"},
		"at another broker":           {func(w *world) { w.must(w.connect("d0", "w2", "b")) }, "b:1 ?"},
		"back from there":             {func(w *world) { w.must(w.connect("d0", "w2", "b"), w.connect("d0", "w1")) }, "?"},
		"late note of another broker": {func(w *world) { w.unchanged(w.subscribe("d0", "w2", "b")) }, "a:1"},
		"on, off and changed": {func(w *world) {
			w.separateBrokers("west")
			w.must(w.connect("d0", "w1"))
			w.separateBrokers()
			w.must(w.connect("d0", "w1"), w.subscribe("d0", "w1", "b"))
		}, "a:1 b:1"},
		"on, off and at another broker": {func(w *world) {
			w.separateBrokers("west")
			w.must(w.connect("d0", "w1"))
			w.separateBrokers()
			w.must(w.connect("d0", "w2"))
		}, "?"},
	} {
		t.Run(name, func(t *testing.T) {
			w := learning(t, 1)
			w.must(w.connect("d0", "w1", "a"))
			c.history(w)
			w.separateBrokers("west")
			w.wantSubscriptions("d0", c.want)
		})
	}
}

func TestNotedSessionIsCarried(t *testing.T) {
	w := learning(t, 1)
	w.must(w.connect("d0", "w1", "a"))
	w.separateBrokers("west")
	w.must(w.batch("d0"))
	w.wantCarried("1 not_connected")
	w.wantSources("d0", "e1", "w1")
	w.wantSubscriptions("d0", "a:1")
}

func TestUpgradeForgetsOutdatedNotes(t *testing.T) {
	w := carrying(t, 1, "west", "east")
	w.must(w.connect("d0", "w1", "a"), w.connect("b", "e1", "a"))
	w.separateBrokers("east")
	w.must(&RaiseFeatures{Level: Level7})
	w.separateBrokers("west", "east")
	w.wantSubscriptions("d0", "?")
	w.wantSubscriptions("b", "a:1")
}

func TestRestoreKeepsTheRunningNotes(t *testing.T) {
	w := learning(t, 1)
	w.must(w.connect("d0", "w1", "old"))
	backup := snapshot(t, w.Tables)
	w.must(w.connect("d0", "w1", "new/SN1"))
	w.Tables = w.restoreWithSessions(t, backup)
	w.index = w.Index()
	w.separateBrokers("west")
	w.wantSubscriptions("d0", "new/SN1:1")
}

func TestRestoreForgetsOutdatedNotes(t *testing.T) {
	w := carrying(t, 1, "west")
	w.must(w.connect("d0", "w1", "old"))
	w.separateBrokers()
	backup := snapshot(t, w.Tables)
	w.must(&RaiseFeatures{Level: Level7})
	got := rebased(t, backup, Rebase{Onto: w.Topology(), Index: w.Index() + 1})
	if list, complete := got.Subscriptions(SessionOwner{Key: "d0"}); complete || len(list) > 0 {
		t.Errorf("the backup brought back %v, complete %v", list, complete)
	}
}

func TestGoldenNotes(t *testing.T) {
	w := learning(t, 1)
	w.must(w.connect("d0", "w1"), w.subscribe("d0", "w1", "a/SN1", "b/SN1"), w.unsubscribe("d0", "w1", "c"))
	w.must(note(SessionChange{Owner: SessionOwner{Key: "d0"}, At: w.place("w1"), Incomplete: true}))
	w.Tables = goldenSnapshot(t, "snapshot-v3-notes", w)
	w.separateBrokers("west")
	w.declare("c", "d")
	w.wantSubscriptions("d0", "a/SN1:1 b/SN1:1 d:1 ?")
}

func TestChangingUserNamesStopWriting(t *testing.T) {
	w := learning(t, 1)
	w.separateBrokers("west", "east")
	logIn := func(node NodeName, user string) *NoteSessions {
		n := w.connect("d0", node)
		n.Changes[0].Login = DigestLogin([]byte(user))
		return n
	}
	wantOther := func(user string, want bool) {
		t.Helper()
		if s := w.reborn().StoredSession("d0", Tenant{}); s.IsOtherLogin(DigestLogin([]byte(user))) != want {
			t.Errorf("%q is another login: %v", user, !want)
		}
	}
	w.must(w.connect("d0", "w1", "a"))
	wantOther("guest", false)
	w.must(logIn("w1", "token 1"))
	w.unchanged(logIn("w1", "token 1"))
	wantOther("token 1", false)
	wantOther("guest", true)
	w.must(logIn("w1", "token 2"))
	w.unchanged(logIn("w1", "token 3"))
	wantOther("token 4", false)
	w.must(logIn("e1", "new"))
	wantOther("guest", true)
}
