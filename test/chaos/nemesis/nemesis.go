//go:build linux

// Package nemesis plays a schedule of faults on a stand, and writes down what it breaks before it breaks it and what it mended after it did.
//
// For each kind of fault there is one function that chooses the targets, breaks them and mends them. It also says what the fault may keep its targets
// from, which is all that the checker knows of it: whatever else goes wrong meanwhile is a failure of the gateways.
package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
	"github.com/turnout-mqtt/turnout/test/chaos/schedule"
	"github.com/turnout-mqtt/turnout/test/chaos/stand"
)

// Nemesis plays faults.
type Nemesis struct {
	Stand  *stand.Stand
	Record *history.Recorder
	Log    func(format string, args ...any)
	// Duration bounds when faults begin. Those whose turn comes later, because others took long to heal, are left out.
	Duration time.Duration

	begin time.Time
	// brokers keeps faults of brokers out of the time between a backup and its restore, which would undo their writes.
	// It also keeps them out of the time without devices, in which they would prove nothing, and out of the loss of a site.
	brokers sync.Mutex
}

// fault is one fault that is being played.
type fault struct {
	schedule.Fault
	*Nemesis
}

// plays are the functions of all kinds. Each returns when the fault is over and mended.
var plays = map[schedule.Kind]func(fault, context.Context) error{
	schedule.KillOne:        func(f fault, ctx context.Context) error { return f.kill(ctx, one) },
	schedule.KillLeader:     func(f fault, ctx context.Context) error { return f.kill(ctx, leader) },
	schedule.KillAll:        func(f fault, ctx context.Context) error { return f.kill(ctx, all) },
	schedule.PauseOne:       func(f fault, ctx context.Context) error { return f.pause(ctx, one) },
	schedule.PauseLeader:    func(f fault, ctx context.Context) error { return f.pause(ctx, leader) },
	schedule.Disconnect:     fault.disconnect,
	schedule.SplitHalves:    fault.splitHalves,
	schedule.LeaderDeaf:     func(f fault, ctx context.Context) error { return f.oneWay(ctx, true) },
	schedule.LeaderMute:     func(f fault, ctx context.Context) error { return f.oneWay(ctx, false) },
	schedule.Lossy:          fault.lossy,
	schedule.SlowLink:       fault.slowLink,
	schedule.Latency:        fault.latency,
	schedule.FullDisk:       fault.fullDisk,
	schedule.SlowSync:       func(f fault, ctx context.Context) error { return f.sync(ctx, "slow 300ms") },
	schedule.HungSync:       func(f fault, ctx context.Context) error { return f.sync(ctx, "hang") },
	schedule.Wipe:           fault.wipe,
	schedule.ReplaceOne:     fault.replaceOne,
	schedule.RollingRestart: fault.rollingRestart,
	schedule.ScaleToSeven:   fault.scaleToSeven,
	schedule.LongSplit:      fault.splitHalves,
	schedule.NewAddress:     fault.changeAddress,
	schedule.RestartAll:     fault.restartAll,
	schedule.Restore:        fault.restoreBackup,
	schedule.SiteLost:       fault.loseSite,

	schedule.UpgradeAll:        fault.upgradeAll,
	schedule.UpgradeSplit:      fault.upgradeSplit,
	schedule.KillSuccessor:     fault.killSuccessorEarly,
	schedule.KillSuccessorLate: fault.killSuccessorLate,

	schedule.NodeKilled: func(f fault, ctx context.Context) error {
		return f.node(ctx, (*stand.Stand).KillNode, (*stand.Stand).StartNode)
	},
	schedule.NodeStopped: func(f fault, ctx context.Context) error {
		return f.node(ctx, (*stand.Stand).StopNode, (*stand.Stand).StartNode)
	},
	schedule.NodePaused: func(f fault, ctx context.Context) error {
		return f.node(ctx, (*stand.Stand).PauseNode, (*stand.Stand).UnpauseNode)
	},
	schedule.NodeAdded:    fault.nodeAdded,
	schedule.NodeRemoved:  fault.nodeRemoved,
	schedule.NodeDraining: fault.nodeDraining,
	schedule.ManagerGone:  fault.managerGone,
	schedule.ClusterAdded: fault.clusterAdded,
	schedule.ClusterLost:  fault.clusterLost,
	schedule.ClusterDown: func(f fault, ctx context.Context) error {
		return f.breakCluster(ctx, (*stand.Cluster).KillNodes, (*stand.Cluster).StartNodes)
	},
	schedule.ClusterRefusing: func(f fault, ctx context.Context) error {
		return f.breakCluster(ctx, (*stand.Cluster).RefuseDevices, (*stand.Cluster).AcceptDevices)
	},

	schedule.ReceiverDown:  fault.stopReceiver,
	schedule.DevicesSilent: fault.silenceDevices,
	schedule.DevicesGone:   fault.dropDevices,
}

// Introduce writes down who is there.
func (n *Nemesis) Introduce(gateways []*stand.Gateway, clusters []*stand.Cluster) {
	for _, g := range gateways {
		n.Record.Add(history.Event{Kind: history.GatewayAt, Name: g.Name, Gateway: g.Address})
	}
	for _, c := range clusters {
		n.Record.Add(history.Event{Kind: history.Topology, Cluster: c.Name})
		for _, node := range c.Nodes {
			n.Record.Add(history.Event{Kind: history.Topology, Cluster: c.Name, Node: node.Name})
		}
	}
}

// Play plays the schedule and returns when the last fault is mended. The lanes go on beside each other; an error of the stand's ends all.
func (n *Nemesis) Play(ctx context.Context, faults []schedule.Fault) error {
	n.begin = time.Now()
	for name, why := range n.Stand.Without() {
		n.Record.Add(history.Event{Kind: history.LeftOut, Name: name, Text: why})
		n.Log("left out: %s: %s", name, why)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	for _, lane := range schedule.Lanes() {
		wg.Go(func() {
			for _, f := range faults {
				if f.Lane != lane {
					continue
				}
				if err := n.play(ctx, f); err != nil {
					cancel(fmt.Errorf("%s: %w", f, err))
					return
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// endTimeout bounds each step by which the load ends, for a short run. What is written down at the end grows with the run.
const endTimeout = 3 * time.Minute

// Rest ends a run: the load goes on for a while with nothing broken, and the devices of the static clusters come; then the writers stop, the tables are
// compared, the devices leave, and the records are read at every gateway.
func (n *Nemesis) Rest(ctx context.Context, aftermath time.Duration) ([]stand.Visit, error) {
	visits, err := n.aftermath(ctx, aftermath)
	n.Record.Add(history.Event{Kind: history.RestEnd})
	within := endTimeout + n.Duration/10
	if err := errors.Join(err, n.Stand.QuiesceLoad(ctx, within), n.Stand.FinishLoad(ctx, within)); err != nil {
		return visits, err
	}
	tables, err := n.Stand.Tables(ctx)
	for _, st := range tables {
		n.Record.Add(history.Event{Kind: history.Table, Gateway: st.Name, Index: st.Index, Checksum: st.Checksum})
	}
	return visits, err
}

// aftermath waits until all is well, and lasts that long at least.
func (n *Nemesis) aftermath(ctx context.Context, least time.Duration) ([]stand.Visit, error) {
	if err := n.Stand.Settle(ctx); err != nil {
		return nil, err
	}
	began := time.Now()
	visits, err := n.Stand.Visit(ctx)
	return visits, errors.Join(err, hold(ctx, least-time.Since(began)))
}

func (n *Nemesis) play(ctx context.Context, f schedule.Fault) error {
	why := n.Stand.LeftOut(f.Kind)
	if over := time.Since(n.begin) - n.Duration; why == "" && over > 0 {
		why = fmt.Sprintf("its turn came %.0f s after the end", over.Seconds())
	}
	if why != "" {
		n.Record.Add(history.Event{Kind: history.LeftOut, Fault: f.Number, Name: string(f.Kind), Text: why})
		n.Log("%s  left out: %s", f, why)
		return nil
	}
	if err := hold(ctx, time.Until(n.begin.Add(f.At))); err != nil {
		return err
	}
	if f.Lane == schedule.Brokers || f.Kind == schedule.Restore || f.Kind == schedule.DevicesGone || f.Kind == schedule.SiteLost {
		n.brokers.Lock()
		defer n.brokers.Unlock()
	}
	began := time.Now()
	if err := plays[f.Kind](fault{f, n}, ctx); err != nil {
		return err
	}
	n.Log("%7.1fs  #%d %s is over after %.1fs", time.Since(n.begin).Seconds(), f.Number, f.Kind, time.Since(began).Seconds())
	return nil
}

func hold(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// breaks writes down that the fault begins for these targets, and returns what writes down that it is over for them.
func (f fault) breaks(targets []string, quorum bool, effects ...history.Effect) (mended func()) {
	e := history.Event{Kind: history.FaultBegin, Fault: f.Number, Name: string(f.Kind), Targets: targets, Effects: effects, Quorum: quorum}
	f.Record.Add(e)
	f.Log("%7.1fs  #%d %s: %v", time.Since(f.begin).Seconds(), f.Number, f.Kind, targets)
	return func() {
		e.Kind = history.FaultEnd
		f.Record.Add(e)
	}
}

// settle waits until all is well with the gateways, and writes down whether it came about. Going on without would make one fault out of two.
func (f fault) settle(ctx context.Context) error {
	err := f.Stand.Settle(ctx)
	e := history.Event{Kind: history.Settled, Fault: f.Number, Name: string(f.Kind)}
	if err != nil {
		e.Kind, e.Text = history.Unsettled, err.Error()
	}
	f.Record.Add(e)
	return err
}

// during breaks, holds, mends and settles.
func (f fault) during(ctx context.Context, targets []*stand.Gateway, quorum bool, effects []history.Effect, breaks, mends func() error) error {
	mended := f.breaks(names(targets), quorum, effects...)
	if err := errors.Join(breaks(), hold(ctx, f.Hold)); err != nil {
		return errors.Join(err, mends())
	}
	if err := mends(); err != nil {
		return err
	}
	mended()
	return f.settle(ctx)
}

func names(gateways []*stand.Gateway) []string {
	var out []string
	for _, g := range gateways {
		out = append(out, g.Name)
	}
	return out
}

// pick chooses one by the fault's number of chance.
func pick[T any](f fault, from []T) T { return from[f.Pick%uint64(len(from))] }

// choice says which gateways a fault is for.
type choice int

const (
	one choice = iota
	leader
	all
)

// choose returns the targets and whether the others have a quorum.
func (f fault) choose(ctx context.Context, c choice) ([]*stand.Gateway, bool, error) {
	led, voting, err := f.Stand.Roles(ctx)
	if err != nil {
		return nil, false, err
	}
	targets := f.Stand.Gateways
	switch c {
	case one:
		targets = []*stand.Gateway{pick(f, f.Stand.Gateways)}
	case leader:
		targets = []*stand.Gateway{led}
	case all:
		targets = slices.Clone(targets)
	}
	return targets, quorum(voting, targets), nil
}

// quorum reports whether the voters without those gateways are a majority.
func quorum(voting map[string]bool, without []*stand.Gateway) bool {
	left := len(voting)
	for _, g := range without {
		if voting[g.Name] {
			left--
		}
	}
	return left > len(voting)/2
}
