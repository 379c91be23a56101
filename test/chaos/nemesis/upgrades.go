//go:build linux

package nemesis

import (
	"context"
	"errors"
	"slices"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
	"github.com/turnout-mqtt/turnout/test/chaos/stand"
)

// upgrade upgrades one gateway. That excuses no broken session and no false webhook event.
func (f fault) upgrade(ctx context.Context, g *stand.Gateway) error {
	defer f.breaks([]string{g.Name}, true, history.HandOver)()
	return f.Stand.Upgrade(ctx, g)
}

// upgradeAll upgrades one gateway after the other, each during a move. The leader, which runs the moves, is first.
func (f fault) upgradeAll(ctx context.Context) error {
	led, _, err := f.Stand.Roles(ctx)
	if err != nil {
		return err
	}
	for _, g := range slices.Insert(without(f.Stand.Gateways, led), 0, led) {
		if err := errors.Join(f.Stand.AwaitMove(ctx), f.upgrade(ctx, g), f.settle(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// upgradeSplit cuts one gateway off, and upgrades it and one of the others before the partition heals.
func (f fault) upgradeSplit(ctx context.Context) error {
	alone := pick(f, f.Stand.Gateways)
	others := without(f.Stand.Gateways, alone)
	both := []*stand.Gateway{alone, pick(f, others)}
	mended := f.breaks([]string{alone.Name}, true, history.Peers)
	err := errors.Join(
		f.Stand.Drop(ctx, alone, others, true, true, 1), hold(ctx, f.Hold/2),
		atOnce(both, func(g *stand.Gateway) error { return f.upgrade(ctx, g) }),
		hold(ctx, f.Hold/2), f.Stand.Heal(ctx, alone),
	)
	mended()
	return errors.Join(err, f.settle(ctx))
}

// killSuccessorEarly kills a successor before, and another one after, the old process has stopped Raft. A third one
// takes over.
func (f fault) killSuccessorEarly(ctx context.Context) error {
	g := pick(f, f.Stand.Gateways)
	mended := f.breaks([]string{g.Name}, true, history.HandOver)
	err := errors.Join(f.Stand.KillSuccessorEarly(ctx, g, "check"), f.Stand.KillSuccessorEarly(ctx, g, "load"))
	mended()
	return errors.Join(err, f.settle(ctx), f.upgrade(ctx, g), f.settle(ctx))
}

// killSuccessorLate kills a successor that may have sessions. That excuses as much as a crash.
func (f fault) killSuccessorLate(ctx context.Context) error {
	g := pick(f, f.Stand.Gateways)
	mended := f.breaks([]string{g.Name}, true, killed...)
	err := f.Stand.KillSuccessorLate(ctx, g, pick(f, []string{"serve", "sessions"}))
	mended()
	return errors.Join(err, f.settle(ctx))
}
