package locator

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

var errFrozen = errors.New("the gateway answers only when the request has timed out")

// lone is a fleet of one gateway without sessions, whose requests end with err.
type lone struct {
	Locator
	rpc.Asker
	err              error
	alive, upgrading bool
	asked            int
}

func newLone(t *testing.T, err error) *lone {
	g := &lone{err: err}
	g.Gateways = &rpc.Gateways{Tables: tables.WithBudget(t, 0, 0, 1).Tables, Asker: g}
	g.Upgrading = func(fsm.GatewayID) bool { return g.upgrading }
	g.List = func(ctx context.Context, id fsm.GatewayID, _ []fsm.DeviceKey) ([]Session, error) {
		return nil, g.answer(ctx, id)
	}
	return g
}

func (g *lone) Alive(fsm.GatewayID) bool { return g.alive }

func (g *lone) answer(ctx context.Context, _ fsm.GatewayID) error {
	if g.asked++; g.err == errFrozen {
		<-ctx.Done()
	}
	return g.err
}

func (g *lone) isUnsure(ctx context.Context) bool {
	_, unsure := g.Survey(ctx, g.answer)
	return unsure
}

func TestWhatSilenceProves(t *testing.T) {
	for _, tc := range []struct {
		name             string
		err              error
		alive, upgrading bool
		search           Presence
		unsure, skipped  bool // after a survey, and in the next one
	}{
		{name: "an answer", search: Nowhere},
		{name: "a refusal", err: fsm.ErrInvalid, unsure: true},
		{name: "a partial answer", err: ErrPartial, unsure: true},
		{name: "a timeout", err: errFrozen, unsure: true, skipped: true},
		{name: "a first timeout in gossip", err: errFrozen, alive: true, unsure: true},
		{name: "unreachable and gone", err: rpc.ErrUnreachable, skipped: true},
		{name: "unreachable but in gossip", err: rpc.ErrUnreachable, alive: true, unsure: true, skipped: true},
		{name: "unreachable during an upgrade", err: rpc.ErrUnreachable, upgrading: true, unsure: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newLone(t, tc.err)
			g.alive, g.upgrading = tc.alive, tc.upgrading
			keys := []fsm.DeviceKey{"a", "b"}
			for _, found := range slices.Concat(
				g.FindMany(t.Context(), keys[:1]), g.FindMany(t.Context(), keys), g.FindAt(t.Context(), keys, g.Gateways.Roster()),
			) {
				if found.Presence() != tc.search {
					t.Errorf("%s: a search found %+v", tc.name, found)
				}
			}
			g.asked = 0
			if first, second := g.isUnsure(t.Context()), g.isUnsure(t.Context()); first != tc.unsure || second != tc.unsure || g.asked == 1 != tc.skipped {
				t.Errorf("%s: unsure %t and %t, asked %d times", tc.name, first, second, g.asked)
			}
		})
	}
}

func TestOnlyLastingTimeoutsCountAsAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, began := newLone(t, errFrozen), time.Now()
		for g.isUnsure(t.Context()) && time.Since(began) < time.Minute {
			time.Sleep(time.Second)
		}
		if took := time.Since(began); took < slowTime || took > slowTime+2*time.Second { // by the clock of the bubble
			t.Errorf("a frozen gateway counts as stopped after %v", took)
		}
		if time.Sleep(time.Hour); !g.isUnsure(t.Context()) {
			t.Error("one timeout counts as a stop, because of timeouts long ago")
		}
	})
}

func TestSecondTimeoutStartsThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newLone(t, errFrozen)
		g.alive = true
		for range 4 {
			g.isUnsure(t.Context())
		}
		if g.asked != 2 {
			t.Errorf("asked %d times, want 2", g.asked)
		}
	})
}

func TestAnAnswerEndsThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newLone(t, errFrozen)
		g.isUnsure(t.Context())
		g.err = nil
		if g.Find(t.Context(), "a"); g.isUnsure(t.Context()) {
			t.Error("a gateway is skipped although it answered another search")
		}
	})
}

func TestACallerThatGivesUpLearnsNothing(t *testing.T) {
	g := newLone(t, nil)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, unsure := g.Survey(ctx, func(context.Context, fsm.GatewayID) error { cancel(); return rpc.ErrUnreachable })
	if g.isUnsure(t.Context()); !unsure || g.asked != 1 {
		t.Errorf("unsure %t, asked %d times afterwards", unsure, g.asked)
	}
}
