package sharing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

func TestRankingSpreadsTopicsAndKeepsThem(t *testing.T) {
	all, carried := []fsm.GatewayID{"a", "b", "c"}, map[fsm.GatewayID]int{}
	for topic := range uint64(fsm.MaxSharedTopics) {
		first := rankGateways(slices.Clone(all), topic)[0]
		carried[first]++
		if without := rankGateways([]fsm.GatewayID{"b", "a"}, topic)[0]; first != "c" && without != first {
			t.Errorf("topic %d moves from %s to %s when another gateway leaves", topic, first, without)
		}
	}
	for _, id := range all {
		if carried[id] < fsm.MaxSharedTopics/6 {
			t.Errorf("topics by gateway: %v", carried)
		}
	}
}

// failingPeer fails each call after a delay.
type failingPeer struct {
	Peer
	delay time.Duration
}

func (p failingPeer) Ask(context.Context, fsm.GatewayID, string, []byte) ([]byte, error) {
	time.Sleep(p.delay)
	return nil, errors.New("no answer")
}

func TestBusyGatewayKeepsItsTopicsLongerThanADeadOne(t *testing.T) {
	const stalled = 5 * time.Second // this gateway itself
	for delay, want := range map[time.Duration]string{
		0: "[true false false]", time.Second: "[true true false]", stalled: "[true true true]",
	} {
		synctest.Test(t, func(t *testing.T) {
			s := survey{carrier: &Carrier{Peer: failingPeer{delay: delay}}, silent: map[fsm.GatewayID]int{}}
			var willing []bool
			for range 3 {
				s.begin()
				willing = append(willing, s.isWilling(t.Context(), "a"))
			}
			if got := fmt.Sprint(willing); got != want {
				t.Errorf("calls that fail after %v: willing %s, want %s", delay, got, want)
			}
		})
	}
}
