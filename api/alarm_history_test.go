package api

import (
	"testing"
	"time"
)

func TestPeriodOfAlarmHistory(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	for in, want := range map[alarmHistoryInput]string{
		{}:                                "24h0m0s 0s",
		{Since: "1h"}:                     "1h0m0s 0s",
		{At: "10m"}:                       "11m0s 9m0s",
		{At: "10s"}:                       "1m10s 0s",
		{At: "2026-03-01T12:30:00+01:00"}: "31m0s 29m0s",
		{At: "-10m"}:                      "refused",
		{At: "0000-01-01T00:00:00Z"}:      "refused",
		{At: "yesterday"}:                 "refused",
		{Since: "-1h"}:                    "refused",
		{At: "10m", Since: "1h"}:          "refused",
	} {
		got := "refused"
		if from, to, p := in.parsePeriod(now); p == nil {
			got = now.Sub(from).String() + " " + now.Sub(to).String()
		}
		if got != want {
			t.Errorf("%+v: got %s, want %s", in, got, want)
		}
	}
}
