package sharing

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStrandedGatewayLeavesItsTopicToOneThatReachesTheBrokers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := startCarriers(t)
		for _, step := range []struct {
			first, second bool // reaches a broker
			want          *Carrier
		}{{false, false, first}, {false, true, second}, {false, false, first}, {false, true, second}, {true, true, first}} {
			first.Peer.(wiredPeer).reaches.Store(step.first)
			second.Peer.(wiredPeer).reaches.Store(step.second)
			time.Sleep(2 * strandedInterval)
			for range 20 {
				if len(step.want.listShares()) != 1 || len(first.listShares())+len(second.listShares()) != 1 {
					t.Fatalf("reached %t and %t: the wrong gateway carries the topic", step.first, step.second)
				}
				time.Sleep(time.Second)
			}
		}
	})
}
