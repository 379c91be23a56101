package traffic

import (
	"fmt"
	"strings"
	"testing"
)

// Messages 1, 2 and 4 are acknowledged during the faults, and 5 afterwards.
func TestLedgerNoticesLoss(t *testing.T) {
	for _, c := range []struct {
		received []int
		lateJoin bool
		want     string
	}{
		{[]int{1, 2, 2, 4, 5}, false, "[]"},
		{[]int{2, 3, 4, 5}, true, "[]"},
		{[]int{2, 4, 5}, false, "lost, first [1]"},
		{[]int{1, 4, 5}, true, "lost, first [2]"},
		{[]int{1, 2, 4}, false, "no message gets through"},
		{nil, true, "no message gets through"},
	} {
		l, s := ledger{accounts: map[stream]*account{}}, stream{"a", "b"}
		l.openAccount(s, c.lateJoin)
		for _, number := range []int{1, 2, 4} {
			l.noteAcknowledged(s, number)
		}
		counts := l.countAcknowledged()
		l.noteAcknowledged(s, 5)
		for _, number := range c.received {
			l.noteReceived(s, number)
		}
		if _, wrong := l.judge(counts); !strings.Contains(fmt.Sprint(wrong), c.want) {
			t.Errorf("%+v: %v", c, wrong)
		}
	}
}
