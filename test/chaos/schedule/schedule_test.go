package schedule

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestSameSeedSameSchedule(t *testing.T) {
	o := Options{Seed: 7, Duration: time.Hour}
	a, b := New(o), New(o)
	if !reflect.DeepEqual(a, b) {
		t.Error("the same seed gives two schedules")
	}
	o.Seed++
	if reflect.DeepEqual(a, New(o)) {
		t.Error("two seeds give the same schedule")
	}
}

// A longer run begins as a shorter one of the same seed, so that what a long run found can be looked for in a short one.
func TestLongerRunBeginsAlike(t *testing.T) {
	for _, lane := range Lanes() {
		of := func(d time.Duration) (out []Fault) {
			for _, f := range New(Options{Seed: 3, Duration: d}) {
				if f.Number = 0; f.Lane == lane {
					out = append(out, f)
				}
			}
			return out
		}
		short, long := of(2*time.Minute), of(time.Hour)
		if len(short) == 0 || !reflect.DeepEqual(short, long[:len(short)]) {
			t.Errorf("%s: %d faults of the short run are not the first of the long one", lane, len(short))
		}
	}
}

func TestEveryKindComesBeforeOneComesAgain(t *testing.T) {
	faults := New(Options{Seed: 1, Duration: 2 * time.Hour})
	for lane, kinds := range lanes {
		count := map[Kind]int{}
		n := 0
		for _, f := range faults {
			if f.Lane != lane {
				continue
			}
			count[f.Kind]++
			if n++; n == len(kinds) {
				break
			}
		}
		for _, k := range kinds {
			if count[k] != 1 {
				t.Errorf("%s comes %d times among the first %d of its lane", k, count[k], len(kinds))
			}
		}
	}
	added := 0
	for i, f := range faults {
		if f.Kind == ClusterAdded {
			added++
		}
		if f.Number != i+1 || i > 0 && f.At < faults[i-1].At || f.At >= 2*time.Hour || f.Hold < leastMoment || f.Hold > mostLong || f.Hold > max(mostHold, fixedHolds[f.Kind]) && f.At < lateOn {
			t.Errorf("bad entry %s", f)
		}
	}
	for _, wanted := range []struct{ least, most time.Duration }{{leastMoment, mostMoment}, {leastHold, mostHold}, {leastLong, mostLong}} {
		if !slices.ContainsFunc(faults, func(f Fault) bool { return wanted.least <= f.Hold && f.Hold <= wanted.most }) {
			t.Errorf("nothing is held between %s and %s", wanted.least, wanted.most)
		}
	}
	if added != 1 {
		t.Errorf("a cluster is added %d times", added)
	}
}

func TestOnly(t *testing.T) {
	kinds, err := Parse("kill-leader, node-killed")
	if err != nil {
		t.Fatal(err)
	}
	o := Options{Seed: 1, Duration: time.Minute, Only: kinds}
	faults := New(o)
	seen := map[Kind]bool{}
	for _, f := range faults {
		seen[f.Kind] = true
	}
	if len(seen) != 2 || !seen[KillLeader] || !seen[NodeKilled] {
		t.Errorf("played %v", seen)
	}
	if text := Print(o, faults); !strings.Contains(text, "seed 1") || strings.Count(text, "\n") != len(faults)+1 {
		t.Errorf("printed %q", text)
	}
	if _, err := Parse("nonsense"); err == nil {
		t.Error("a kind that does not exist is taken")
	}
}
