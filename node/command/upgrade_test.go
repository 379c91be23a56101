package command

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/node/transit/transittest"
)

func TestIDsOutliveAnUpgrade(t *testing.T) {
	for _, succeeds := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			ask := func(k *Keeper, a action, id, try uint64) keeperAnswer {
				return k.answerRequests([]keeperRequest{{Action: a, Name: [2]uint64{id}, Try: try, Result: "sent"}})[0]
			}
			old, next := NewKeeper(), NewKeeper()
			ask(old, actionSettle, 1, 1)
			time.Sleep(retention / 2)
			pair := transittest.Start(t, old, next)
			ask(next, actionClaim, 2, 1)
			check := func(k *Keeper, first keeperAnswer) {
				t.Helper()
				if a, b := ask(k, actionPeek, 1, 2), ask(k, actionPeek, 2, 2); a != first || b.Status != statusPending {
					t.Errorf("succeeds %v: %+v and %+v", succeeds, a, b)
				}
			}
			settled, survivor := keeperAnswer{Status: statusSettled, Result: "sent"}, next
			check(old, settled)
			check(next, settled)
			if succeeds {
				pair.Finish()
			} else {
				pair.KillSuccessor()
				survivor = old
			}
			check(survivor, settled)
			time.Sleep(retention/2 + 2*generationTime)
			check(survivor, keeperAnswer{Status: statusFree})
		})
	}
}
