package directory

import (
	"testing"
	"time"
)

func TestLateOwnerGetsTimeToCatchUp(t *testing.T) {
	d := departure{asked: time.Now()}
	late := 3 * time.Second
	for _, step := range []struct {
		after time.Duration
		want  bool
	}{{time.Millisecond, true}, {late, false}, {late + time.Second, false}, {late + catchUpTime, true}} {
		if got := d.believeGone(d.asked.Add(step.after), time.Second); got != step.want {
			t.Errorf("an answer after %s is believed: %v", step.after, got)
		}
	}
}
