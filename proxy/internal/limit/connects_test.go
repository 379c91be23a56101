package limit

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

func TestConnectWaitsLessThanItsKeepAlive(t *testing.T) {
	l, now, login := New(nil, nil, nil, NewOffenders()), time.Now(), &Login{Client: Client{Key: "m"}}
	limits := fsm.DeviceLimits{ConnectsPerMinute: 30, MessagesPerSecond: 1, BurstSeconds: 1}
	l.buckets.setDebt(now, l.hashBucket(&login.Client, KindMessages, limits), time.Minute)
	first := l.AdmitConnect(now, login, limits, 3)
	if first.Refused || first.Wait != time.Second {
		t.Errorf("after a flood: %+v", first)
	}
	l.SettleConnect(now, &first, Accepted)
	if !l.AdmitConnect(now, login, limits, 3).Refused || l.AdmitConnect(now, login, limits, 60).Refused {
		t.Error("only a device with a long keep alive may wait two seconds for its token")
	}
	if !l.AdmitConnect(now, login, limits, 60).Refused {
		t.Error("two CONNECTs of one login wait")
	}
	counts := map[Action]uint64{}
	for _, o := range l.offenders.List(now) {
		counts[o.Action] += o.Count
	}
	if counts[ActionRefused] != 2 || counts[ActionSlowed] != 1 {
		t.Errorf("the offenders count %v", counts)
	}
}
