package application

import (
	"testing"
	"time"
)

func TestLinkDoesNotSleepWhileItsWindowIsTheLimit(t *testing.T) {
	var p pace
	now := time.Now()
	wantEqual(t, "pause with room in the window", p.limitPause(now, 0), maxGather)
	wantEqual(t, "pause at the start of a burst", p.limitPause(now, 1), oneTurn)
	wantEqual(t, "pause between two batches", p.limitPause(now.Add(paceTime/2), 0), oneTurn)
	wantEqual(t, "pause after the burst", p.limitPause(now.Add(paceTime), 0), maxGather)
}
