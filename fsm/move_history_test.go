package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// traced has the devices d0 to d2 at w1, and a feature level.
func traced(t *testing.T, level Features) *world {
	w := populated(t)
	w.must(&RaiseFeatures{Level: level}, &PutSettings{Unknown: &Policy{Kind: PolicyCluster, Cluster: "west"}})
	for _, key := range []DeviceKey{"d0", "d1", "d2"} {
		w.arrive(key, "west", "w1")
	}
	return w
}

func (w *world) arrive(key DeviceKey, cluster ClusterName, node NodeName) {
	w.bind(key, w.cluster(cluster), w.node(cluster, node).ID)
}

func (w *world) mustAs(token string, c Command) Result {
	w.tb.Helper()
	return w.must(Record(Author{Token: token, Millis: int64(w.index)}, c))
}

// runMove starts a move, gives the devices their turn, and ends it.
func (w *world) runMove(from, to ClusterName, keys ...DeviceKey) MoveID {
	w.tb.Helper()
	spec := westToEast()
	spec.From, spec.To, spec.Rebalance = from, to, from == to
	id := w.mustAs("ann", &StartMove{Spec: spec, Total: 3, By: "ann"}).Move
	w.must(&MoveDevices{Move: id, To: "z", Keys: keys, Live: make([]byte, (len(keys)+7)/8)}, &ChangeMove{Move: id, Action: MoveFinish})
	return id
}

func (w *world) runRevert(id MoveID, keys ...DeviceKey) {
	w.tb.Helper()
	w.mustAs("bob", &ChangeMove{Move: id, Action: MoveRevert})
	w.must(&MoveDevices{Move: id, To: "z", Keys: keys, Live: make([]byte, (len(keys)+7)/8)}, &ChangeMove{Move: id, Action: MoveFinish})
}

func (w *world) restoreBackup(t *testing.T, backup []byte) *world {
	o := Rebase{Onto: w.Topology(), Index: w.Index() + 100, Changes: w.History(), Author: &Author{Millis: 1}, OtherCluster: true}
	return &world{Tables: rebased(t, backup, o), tb: t, index: o.Index}
}

// wantHistory compares the moves of a device and then its doubts, also after a snapshot.
func (w *world) wantHistory(key DeviceKey, want ...string) {
	w.tb.Helper()
	sound(w.tb, w.Tables)
	for _, tables := range []*Tables{w.Tables, w.reborn().Tables} {
		var got []string
		h := tables.DeviceHistory(key)
		for _, m := range h.Moves {
			got = append(got, fmt.Sprintf("%d %s/%s>%s/%s %s", m.Move, m.From, m.FromNode, m.To, m.ToNode, m.Author.Token))
		}
		for doubt, ids := range h.Doubts {
			got = append(got, fmt.Sprint(ids, " ", doubt))
		}
		if !slices.Equal(got, want) {
			w.tb.Fatalf("history of %s: %q, want %q", key, got, want)
		}
	}
}

func TestHistoryOutlastsLaterChanges(t *testing.T) {
	w := traced(t, Level7)
	w.runMove("west", "east", "d0", "d1")
	w.wantHistory("d0", "1 west/w1>east/ ann")
	w.arrive("d0", "east", "e2")
	w.mustAs("eve", assign("d1", "west"))
	w.runRevert(1, "d0", "d1", "d2")
	w.runMove("west", "west", "d0")
	w.arrive("d0", "west", "w2")
	w.wantHistory("d0", "1 west/w1>east/e2 ann", "1 east/e2>west/w1 bob", "2 west/w1>west/w2 ann")
	w.wantHistory("d1", "1 west/w1>east/ ann")
	w.wantHistory("d2")
	w.wantHistory("nobody")

	w.must(assign("b", "west"), &RemoveCluster{Name: "east"})
	w.wantHistory("d1", "1 west/w1>east/ ann")
}

func TestHistoryAdmitsWhatItHasLost(t *testing.T) {
	t.Run("removed record", func(t *testing.T) {
		w := traced(t, Level7)
		w.runMove("west", "east", "d0")
		w.mustAs("eve", &RemoveDevices{Keys: []DeviceKey{"d0"}})
		w.arrive("d0", "west", "w1")
		w.wantHistory("d0", "[1] "+string(DoubtRemoved))
		w.wantHistory("nobody")
	})
	t.Run("expired record", func(t *testing.T) {
		w := traced(t, Level7)
		w.runMove("west", "east", "d0")
		w.days(DefaultExpireDays + 1)
		w.must(&Expire{Keys: []DeviceKey{"d0"}})
		w.wantHistory("d0", "[1] "+string(DoubtExpired))
		w.wantHistory("d1") // unchanged since before the move
	})
	t.Run("many moves", func(t *testing.T) {
		w := traced(t, Level7)
		w.runRevert(w.runMove("west", "east", "d0"), "d0")
		w.runRevert(w.runMove("west", "east", "d0"), "d0")
		w.runRevert(w.runMove("west", "east", "d0"), "d0")
		w.wantHistory("d0", "2 west/w1>east/ ann", "2 east/>west/w1 bob", "3 west/w1>east/ ann", "3 east/>west/w1 bob",
			"[1] "+string(DoubtCut))
	})
	t.Run("forgotten move", func(t *testing.T) {
		w := traced(t, Level7)
		w.runMove("west", "east", "d0")
		for range MaxFinishedMoves {
			w.runMove("west", "east")
		}
		w.mustAs("eve", assign("d1", "east"))
		w.wantHistory("d0", "1 west/w1>east/ ann")
		w.wantHistory("d1", "[1] "+string(DoubtForgotten))
		w.wantHistory("d2")
	})
	t.Run("older level", func(t *testing.T) {
		w := traced(t, FeaturesFourth)
		w.runMove("west", "east", "d0", "d1")
		w.mustAs("eve", assign("d1", "west"))
		if r, _ := w.devices.get("d0"); r.trail != "" {
			t.Error("an older release could not read this record")
		}
		w.wantHistory("d0", "1 west/w1>east/ ann")
		w.wantHistory("d1", "[1] "+string(DoubtUntraced))
		w.must(&RaiseFeatures{Level: Level7})
		w.runRevert(1, "d0")
		w.wantHistory("d0", "1 west/w1>east/ ann", "1 east/>west/w1 bob")
	})
	t.Run("restore", func(t *testing.T) {
		w := traced(t, Level7)
		w.runMove("west", "east", "d0")
		backup := snapshot(t, w.Tables)
		w.restoreBackup(t, backup).wantHistory("d1")
		w.runRevert(1, "d0")
		w.restoreBackup(t, backup).wantHistory("d0", "1 west/w1>east/ ann", "[1] "+string(DoubtRestored))
		w.runMove("west", "east", "d1")
		w.restoreBackup(t, backup).wantHistory("d1", "[2] "+string(DoubtRestored))
	})
}

func TestHistoryOfAnotherClusterIsRenumbered(t *testing.T) {
	theirs, ours := traced(t, Level7), traced(t, Level7)
	theirs.runMove("west", "east", "d0")
	theirs.arrive("d0", "east", "e1")
	ours.runMove("west", "east")
	ours.Topology().Settings.ClusterID = strings.Repeat("f", len(ours.Topology().Settings.ClusterID))
	ours.restoreBackup(t, snapshot(t, theirs.Tables)).wantHistory("d0", "2 west/w1>east/e1 ann", "[1] "+string(DoubtRestored))
}

// TestHistoryAgainstWitness compares each history with what a witness has seen happen to the record.
func TestHistoryAgainstWitness(t *testing.T) {
	keys, clusters := []DeviceKey{"d0", "d1", "d2"}, []ClusterName{"west", "east"}
	type step struct {
		move   MoveID
		revert bool
	}
	for seed := range uint64(40) {
		random, w, seen := rand.New(rand.NewPCG(seed, 1)), traced(t, Level7-Features(seed%2)), map[step][]DeviceKey{}
		backup := snapshot(t, w.Tables)
		watch := func(s step, run func()) {
			var before []Device
			for _, key := range keys {
				d, _ := w.Device(key)
				before = append(before, d)
			}
			run()
			for i, key := range keys {
				if d, _ := w.Device(key); d.Cluster != before[i].Cluster {
					seen[s] = append(seen[s], key)
				}
			}
		}
		for range 25 {
			key, side, last := keys[random.IntN(3)], random.IntN(2), w.moves.last()
			_, known := w.Device(key)
			switch action := random.IntN(12); {
			case action < 4:
				watch(step{last + 1, false}, func() { w.runMove(clusters[side], clusters[1-side], keys[random.IntN(3):]...) })
			case action < 6 && last > 0:
				if id := MoveID(1 + random.IntN(int(last))); w.Move(id).State != MoveReverted {
					watch(step{id, true}, func() { w.runRevert(id, keys...) })
				}
			case action == 6 && known:
				w.mustAs("eve", &RemoveDevices{Keys: []DeviceKey{key}})
			case action == 7:
				backup = snapshot(t, w.Tables)
			case action == 8:
				w = w.restoreBackup(t, backup)
			case action == 9:
				w.must(&RaiseFeatures{Level: Level7})
			default:
				w.mustAs("eve", assign(key, clusters[side]))
			}
			for _, key := range keys {
				h, told := w.DeviceHistory(key), map[step]bool{}
				for _, m := range h.Moves {
					if told[step{m.Move, m.Revert}] = true; !slices.Contains(seen[step{m.Move, m.Revert}], key) {
						t.Fatalf("seed %d: %+v did not take %s", seed, m, key)
					}
				}
				for _, ids := range h.Doubts {
					for _, id := range ids {
						told[step{id, false}], told[step{id, true}] = true, true
					}
				}
				for s, taken := range seen {
					if slices.Contains(taken, key) && !told[s] {
						t.Fatalf("seed %d: the history of %s looks complete without %+v: %+v", seed, key, s, h)
					}
				}
			}
		}
	}
}
