//go:build linux

package nemesis

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
	"github.com/turnout-mqtt/turnout/test/chaos/stand"
)

var (
	everything = []history.Effect{history.Serving, history.Reach, history.Peers}
	rebirth    = []history.Effect{history.Serving, history.Reach, history.Peers, history.Restart}
	killed     = append(slices.Clone(rebirth), history.Ended)
	wiped      = append(slices.Clone(rebirth), history.Wiped)
	onlyPeers  = []history.Effect{history.Peers}
	unready    = []history.Effect{history.Serving, history.Peers}
)

func (f fault) kill(ctx context.Context, c choice) error {
	targets, quorum, err := f.choose(ctx, c)
	if err != nil {
		return err
	}
	return f.during(ctx, targets, quorum, killed,
		func() error { return f.Stand.Kill(ctx, targets...) }, func() error { return f.Stand.Start(ctx, targets...) })
}

func (f fault) pause(ctx context.Context, c choice) error {
	targets, quorum, err := f.choose(ctx, c)
	if err != nil {
		return err
	}
	return f.during(ctx, targets, quorum, everything,
		func() error { return f.Stand.Pause(ctx, targets[0]) }, func() error { return f.Stand.Unpause(ctx, targets[0]) })
}

func (f fault) disconnect(ctx context.Context) error {
	targets, quorum, err := f.choose(ctx, one)
	if err != nil {
		return err
	}
	return f.during(ctx, targets, quorum, everything,
		func() error { return f.Stand.Disconnect(ctx, targets[0]) }, func() error { return f.Stand.Connect(ctx, targets[0]) })
}

// partition drops packets at gateways and heals what was done.
func (f fault) partition(ctx context.Context, targets []*stand.Gateway, quorum bool, drop func(*stand.Gateway) error) error {
	return f.during(ctx, targets, quorum, onlyPeers,
		func() error { return atOnce(targets, drop) },
		func() error { return atOnce(targets, func(g *stand.Gateway) error { return f.Stand.Heal(ctx, g) }) })
}

// splitHalves makes two parts that do not hear each other. One of them has a majority of the voters.
func (f fault) splitHalves(ctx context.Context) error {
	shuffled := slices.Clone(f.Stand.Gateways)
	r := rand.New(rand.NewPCG(f.Pick, 0))
	r.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
	few, many := shuffled[:len(shuffled)/2], shuffled[len(shuffled)/2:]
	return f.partition(ctx, few, true, func(g *stand.Gateway) error { return f.Stand.Drop(ctx, g, many, true, true, 1) })
}

// oneWay has the leader not hear the others, or the others not hear the leader.
func (f fault) oneWay(ctx context.Context, deaf bool) error {
	targets, quorum, err := f.choose(ctx, leader)
	if err != nil {
		return err
	}
	return f.partition(ctx, targets, quorum, func(g *stand.Gateway) error {
		return f.Stand.Drop(ctx, g, without(f.Stand.Gateways, g), deaf, !deaf, 1)
	})
}

// lossy has every gateway lose a part of what the others send. Whether anything can be written then is a matter of chance.
func (f fault) lossy(ctx context.Context) error {
	chance := 0.05 + float64(f.Pick%100)/400 // up to 30 %
	targets := slices.Clone(f.Stand.Gateways)
	return f.partition(ctx, targets, false, func(g *stand.Gateway) error {
		return f.Stand.Drop(ctx, g, without(targets, g), true, false, chance)
	})
}

// slowLink has one gateway send at a crawl. If it leads, writes do too.
func (f fault) slowLink(ctx context.Context) error {
	targets, quorum, led, err := f.aware(ctx, f.Stand.Gateways)
	if err != nil {
		return err
	}
	return f.during(ctx, targets, quorum && !led, everything,
		func() error { return f.Stand.Throttle(ctx, targets[0]) }, func() error { return f.Stand.Unthrottle(ctx, targets[0]) })
}

// latency has everything arrive later that gateways say to each other.
func (f fault) latency(ctx context.Context) error {
	delay := time.Duration(50+f.Pick%150) * time.Millisecond
	targets := slices.Clone(f.Stand.Gateways)
	return f.during(ctx, targets, true, onlyPeers,
		func() error {
			return atOnce(targets, func(g *stand.Gateway) error { return f.Stand.Delay(ctx, g, delay) })
		},
		func() error { return atOnce(targets, func(g *stand.Gateway) error { return f.Stand.Undelay(ctx, g) }) })
}

// aware chooses one of some gateways, and says whether the others are a quorum and whether it leads.
func (f fault) aware(ctx context.Context, from []*stand.Gateway) (targets []*stand.Gateway, enough, leads bool, err error) {
	led, voting, err := f.Stand.Roles(ctx)
	if err != nil {
		return nil, false, false, err
	}
	targets = []*stand.Gateway{pick(f, from)}
	return targets, quorum(voting, targets), targets[0] == led, nil
}

// fullDisk fills the volume of one gateway. If it leads, writes may wait until there is room.
func (f fault) fullDisk(ctx context.Context) error {
	targets, quorum, led, err := f.aware(ctx, f.Stand.OnVolume(stand.Small))
	if err != nil {
		return err
	}
	return f.during(ctx, targets, quorum && !led, onlyPeers,
		func() error { return f.Stand.Fill(targets[0]) }, func() error { return f.Stand.Free(targets[0]) })
}

// sync makes fsync of one gateway slow, or hang. A slow leader is slow; one that hangs has to give way.
func (f fault) sync(ctx context.Context, how string) error {
	targets, quorum, led, err := f.aware(ctx, f.Stand.OnVolume(stand.Stubborn))
	if err != nil {
		return err
	}
	return f.during(ctx, targets, quorum && (!led || how == "hang"), unready,
		func() error { return f.Stand.Sync(targets[0], how) }, func() error { return f.Stand.Sync(targets[0], "fine") })
}

func (f fault) wipe(ctx context.Context) error {
	targets, quorum, err := f.choose(ctx, one)
	if err != nil {
		return err
	}
	return f.during(ctx, targets, quorum, wiped, func() error { return f.Stand.Kill(ctx, targets[0]) },
		func() error { return errors.Join(f.Stand.Wipe(targets[0]), f.Stand.Start(ctx, targets[0])) })
}

// replaceOne has one gateway leave for good and an empty one come in its place. Nobody may notice but the devices that were connected through it.
func (f fault) replaceOne(ctx context.Context) error {
	targets, quorum, err := f.choose(ctx, one)
	if err != nil {
		return err
	}
	return f.during(ctx, targets, quorum, wiped, func() error { return f.Stand.Retire(ctx, targets[0]) }, func() error { return f.Stand.Start(ctx, targets[0]) })
}

// rollingRestart stops and starts one gateway after the other, the next one when all is well.
func (f fault) rollingRestart(ctx context.Context) error {
	for _, g := range f.Stand.Gateways {
		mended := f.breaks([]string{g.Name}, true, rebirth...)
		if err := errors.Join(f.Stand.Stop(ctx, g), f.Stand.Start(ctx, g)); err != nil {
			return err
		}
		mended()
		if err := f.settle(ctx); err != nil {
			return err
		}
	}
	return nil
}

// scaleToSeven adds two gateways, and removes them again.
func (f fault) scaleToSeven(ctx context.Context) error {
	extra := []string{"gw-6", "gw-7"}
	mended := f.breaks(extra, true, rebirth...)
	if err := f.Stand.AddGateways(ctx); err != nil {
		return err
	}
	f.Introduce(f.Stand.Gateways, nil)
	mended()
	if err := errors.Join(f.settle(ctx), hold(ctx, f.Hold)); err != nil {
		return err
	}
	mended = f.breaks(extra, true, wiped...)
	if err := f.Stand.RemoveGateways(ctx); err != nil {
		return err
	}
	mended()
	return f.settle(ctx)
}

// changeAddress kills a gateway and starts it with its data at another address.
func (f fault) changeAddress(ctx context.Context) error {
	targets, quorum, err := f.choose(ctx, one)
	if err != nil {
		return err
	}
	g := targets[0]
	f.Record.Add(history.Event{Kind: history.GatewayAt, Name: g.Name, Gateway: f.Stand.OtherAddress(g)})
	return f.during(ctx, targets, quorum, killed, func() error { return f.Stand.Kill(ctx, g) },
		func() error { return errors.Join(f.Stand.Readdress(ctx, g), f.Stand.Start(ctx, g)) })
}

// restartAll stops all gateways at once in an orderly way, and starts them.
func (f fault) restartAll(ctx context.Context) error {
	targets := slices.Clone(f.Stand.Gateways)
	return f.during(ctx, targets, false, rebirth,
		func() error { return atOnce(targets, func(g *stand.Gateway) error { return f.Stand.Stop(ctx, g) }) },
		func() error { return f.Stand.Start(ctx, targets...) })
}

// restoreBackup saves a backup, blocks devices by mistake, and restores the backup while a follower is cut off. The
// operators pause meanwhile, so the restore may lose none of their writes.
func (f fault) restoreBackup(ctx context.Context) error {
	defer f.breaks([]string{"operators"}, false)()
	release, err := f.Stand.HoldRoamers(ctx)
	defer release()
	if err := errors.Join(err, f.Stand.QuiesceLoad(ctx, endTimeout)); err != nil {
		return err
	}
	led, _, err := f.Stand.Roles(ctx)
	if err != nil {
		return err
	}
	follower := pick(f, without(f.Stand.Gateways, led))
	backup, err := f.Stand.SaveBackup(ctx, follower)
	if err := errors.Join(err, f.Stand.BlockVisitors(ctx)); err != nil {
		return err
	}
	return f.partition(ctx, []*stand.Gateway{follower}, true, func(g *stand.Gateway) error {
		return errors.Join(f.Stand.Drop(ctx, g, without(f.Stand.Gateways, g), true, true, 1),
			f.Stand.RestoreBackup(ctx, led, backup), f.Stand.ResumeLoad(ctx))
	})
}

func without(all []*stand.Gateway, g *stand.Gateway) []*stand.Gateway {
	return slices.DeleteFunc(slices.Clone(all), func(other *stand.Gateway) bool { return other == g })
}

func atOnce(all []*stand.Gateway, do func(*stand.Gateway) error) error {
	errs := make([]error, len(all))
	var wg sync.WaitGroup
	for i, g := range all {
		wg.Go(func() { errs[i] = do(g) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
