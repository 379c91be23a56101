package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowDryRunSaysHowLongItHasRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		stop := reportWaiting(&out, "checking", 2*time.Second)
		time.Sleep(5 * time.Second)
		stop()
		time.Sleep(5 * time.Second)
		if want := "checking ... 2s\nchecking ... 4s\n"; out.String() != want {
			t.Errorf("printed %q, want %q", out.String(), want)
		}
	})
}
