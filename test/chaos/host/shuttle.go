//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// Devices that never reconnect by themselves. A reconnect would correct a wrong report before anybody sees it.
var (
	shuttleDevices = nameDevices("shuttle", 4) // moves and reverts take them back and forth
	tiedDevices    = nameDevices("tied", 2)    // the same moves name them, but a rule keeps them in the last cluster
)

// arriveSeconds is how long a move waits for a device.
const arriveSeconds = 8

func nameDevices(group string, count int) []string {
	names := make([]string, count)
	for i := range names {
		names[i] = fmt.Sprintf("device-%s-%02d", group, i+1)
	}
	return names
}

// startSteadyDevices writes the rule of the tied devices, and starts all devices that keep their sessions.
func (l *load) startSteadyDevices(ctx context.Context) error {
	o, err := l.newOperator(4)
	if err != nil {
		return err
	}
	defer o.client.Close()
	rule := client.Rule{ // the user name is no part of the key, so the key does not tell that the rule matches
		Match:   client.RuleMatch{ClientID: "device-tied-*", Username: userPrefix + "*"},
		Cluster: l.config.Clusters[len(l.config.Clusters)-1],
	}
	everywhere := client.RuleWrite{WriteOptions: client.WriteOptions{WaitAll: true}}
	if _, err := o.client.PutRule(ctx, "tied", rule, everywhere); err != nil {
		return fmt.Errorf("write rule: %w", err)
	}
	untouched := nameDevices("steady", l.config.Devices*3/4)
	for i, id := range slices.Concat(untouched, shuttleDevices, tiedDevices) {
		d := l.addDevice(id, i)
		d.stay = 1000 * time.Hour
		l.devices.Go(func() { d.run(ctx) })
	}
	return nil
}

// shuttle moves connected devices until ctx ends, reverts two of three moves, and records what the moves claim.
func (l *load) shuttle(ctx context.Context) {
	o, err := l.newOperator(4)
	if err != nil {
		return
	}
	defer o.client.Close()
	for round := 0; ctx.Err() == nil; round++ {
		wait(ctx, steerPause)
		o.cancelShuttles(ctx)
		o.shuttleOnce(ctx, round%3 != 2)
	}
}

// cancelShuttles frees the devices from moves that have stopped, or whose start was not answered.
func (o *operator) cancelShuttles(ctx context.Context) {
	list, _ := o.client.Moves(ctx) // the next round tries again
	for _, m := range list.Items {
		if m.Arrive == arriveSeconds && m.Ended == nil {
			_, _ = o.client.ChangeMove(ctx, m.ID, "cancel", client.WriteOptions{})
		}
	}
}

// shuttleOnce moves the devices that share the cluster of the first one to another cluster.
func (o *operator) shuttleOnce(ctx context.Context, revert bool) {
	spec := client.MoveSpec{Rate: 10, Arrive: arriveSeconds, To: o.load.config.Clusters[0]}
	for _, key := range slices.Concat(shuttleDevices, tiedDevices) {
		d, err := o.client.Device(ctx, key)
		if err != nil {
			return
		}
		if spec.From == "" || d.Cluster == spec.From {
			spec.From, spec.Keys = d.Cluster, append(spec.Keys, key)
		}
	}
	if spec.To == spec.From {
		spec.To = o.load.config.Clusters[1]
	}
	report := o.announceMove(spec.Keys, spec.To)
	res, err := o.client.StartMove(ctx, spec, client.WriteOptions{})
	if err != nil || !o.recordMove(ctx, res.Move.ID, "done", report) || !revert {
		return
	}
	wait(ctx, steerPause)
	report = o.announceMove(spec.Keys, spec.From)
	if _, err := o.client.ChangeMove(ctx, res.Move.ID, "revert", client.WriteOptions{}); err == nil {
		o.recordMove(ctx, res.Move.ID, "reverted", report)
	}
}

// announceMove records that devices may change their cluster, and begins the report. Nothing excuses the end of a
// tied device's session.
func (o *operator) announceMove(keys []string, to string) history.Event {
	now := history.Now()
	for _, key := range keys {
		if !slices.Contains(tiedDevices, key) {
			o.load.record.Add(history.Event{
				Kind: history.Write, Name: history.ByMove, Device: key, Cluster: to, Call: now, Outcome: history.Unknown,
			})
		}
	}
	return history.Event{Kind: history.MoveReport, Targets: keys, Cluster: to, Call: now}
}

// recordMove waits until a move has a state or has stopped, and records its counts. It reports whether it got there.
func (o *operator) recordMove(ctx context.Context, id uint64, state string, report history.Event) bool {
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), moveTime)
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(moveNotice, cancel) })()
	for ; last.Err() == nil; wait(last, movePause) {
		m, err := o.client.Move(last, id)
		if err != nil || m.State != state && m.State != "stopped" {
			continue
		}
		p := m.Progress
		report.Name, report.Text = m.State, fmt.Sprintf("move %d %+v %s", id, p, m.Reason)
		report.Moves = &history.MoveCounts{Moved: p.Moved, Arrived: p.Arrived, Missing: p.Missing}
		if state == "reverted" {
			report.Moves = &history.MoveCounts{Moved: p.Reverted, Missing: p.Missing}
		}
		o.load.record.Add(report)
		return m.State == state
	}
	return false
}
