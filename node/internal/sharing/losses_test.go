package sharing

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application"
)

func TestUnwrittenLossOutlastsItsTopic(t *testing.T) {
	now := time.Now()
	lostAgo := func(age time.Duration) []application.MemberStatus {
		return []application.MemberStatus{{ShareMember: fsm.ShareMember{Leg: fsm.Leg{Cluster: 1}, LossMillis: now.Add(-age).UnixMilli()}}}
	}
	for name, tc := range map[string]struct {
		stored         time.Duration
		members, named []application.MemberStatus
		want           int
	}{
		"the topic stays":          {time.Hour, lostAgo(time.Second), lostAgo(time.Minute), 1},
		"it leaves after a write":  {time.Minute, nil, lostAgo(time.Minute), 0},
		"it leaves without one":    {time.Hour, nil, lostAgo(time.Minute), 1},
		"it returns without one":   {time.Hour, lostAgo(time.Hour), lostAgo(time.Minute), 1},
		"the loss has grown stale": {time.Hour, nil, lostAgo(lossMemory), 0},
	} {
		topic := &fsm.SharedTopic{Members: []fsm.ShareMember{lostAgo(tc.stored)[0].ShareMember}}
		if got := listLosses(topic, tc.members, tc.named); len(got) != tc.want {
			t.Errorf("%s: the alarm names %v", name, got)
		}
	}
}
