package application

import (
	"fmt"
	"testing"
	"time"
)

func TestPauseEndsBeforeTheWindowIsEmpty(t *testing.T) {
	for _, c := range []struct {
		perSecond uint64
		window    int
		want      time.Duration
	}{
		{0, 20, maxGather}, {1000, 20, maxGather}, {10_000, 20, oneTurn},
		{20_000, 20, oneTurn}, {20_000, 1000, maxGather}, {1000, 1, oneTurn},
	} {
		p := pace{since: time.Now()}
		got := p.limitPause(p.since.Add(time.Second), c.perSecond, c.window)
		wantEqual(t, fmt.Sprint("pause at ", c.perSecond, " a second with a window of ", c.window), got, c.want)
	}
}
