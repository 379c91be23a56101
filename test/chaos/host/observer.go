//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// observer asks one gateway for one kind of report, again and again, and records the answers.
type observer struct {
	*operator
	gateway  string
	commands int // sent so far
}

// question fills an event with a gateway's answer.
type question func(*observer, context.Context, *history.Event) error

// startObservers asks every gateway for every kind of report until ctx ends. A slow answer delays no other question.
func (l *load) startObservers(ctx context.Context) {
	for name, url := range l.config.Gateways {
		start := func(ask question, pause time.Duration) {
			l.observers.Go(func() { l.observe(ctx, name, url, ask, pause) })
		}
		start((*observer).listSessions, 3*l.config.Pace)
		start((*observer).listNodes, 2*l.config.Pace)
		start((*observer).listAlarms, 3*l.config.Pace)
		start((*observer).readVerdict, 3*l.config.Pace)
		start((*observer).sendCommand, l.config.Pace/2)
	}
}

func (l *load) observe(ctx context.Context, gateway, url string, ask question, pause time.Duration) {
	c, err := client.New(client.Options{URL: url, Token: l.config.Token, Timeout: operatorTimeout})
	if err != nil {
		return // the checker misses the reports
	}
	defer c.Close()
	o := &observer{gateway: gateway, operator: &operator{load: l, client: c, names: map[string]string{}}}
	for wait(ctx, rand.N(pause)); ctx.Err() == nil; wait(ctx, pause) {
		e := history.Event{Gateway: gateway, Call: history.Now()}
		if ask(o, ctx, &e) == nil {
			l.record.Add(e)
		}
	}
}

// trimHost returns the name that recordings use for a node.
func trimHost(node string) string {
	name, _, _ := strings.Cut(node, "@")
	return name
}

// isRecorded reports whether a device belongs to this load, and not to turnout-bench.
func isRecorded(device string) bool { return strings.HasPrefix(device, "device-") }

func (o *observer) listSessions(ctx context.Context, e *history.Event) error {
	e.Kind = history.SessionList
	for query := (client.SessionQuery{}); ; {
		page, err := o.client.SessionPage(ctx, query)
		if err != nil {
			return err
		}
		e.Lagging = append(e.Lagging, o.named(ctx, page.Missing)...)
		for _, s := range page.Items {
			row := history.Row{Name: s.Key, Gateway: s.GatewayName, Cluster: s.Cluster}
			if s.Node != nil {
				row.Node = trimHost(s.Node.Name)
			}
			if isRecorded(s.Key) {
				e.Rows = append(e.Rows, row)
			}
		}
		if query.Cursor = page.NextCursor; query.Cursor == "" {
			return nil
		}
	}
}

func (o *observer) listNodes(ctx context.Context, e *history.Event) error {
	e.Kind = history.NodeList
	for _, cluster := range o.load.config.Watched {
		nodes, err := o.client.Nodes(ctx, cluster)
		if err != nil {
			return err
		}
		for _, n := range nodes {
			e.Rows = append(e.Rows, history.Row{Cluster: cluster, Node: trimHost(n.Name), State: n.State})
		}
	}
	return nil
}

func (o *observer) listAlarms(ctx context.Context, e *history.Event) error {
	list, err := o.client.Alarms(ctx)
	e.Kind, e.Lagging = history.AlarmList, o.named(ctx, list.Missing)
	for _, a := range list.Items {
		e.Rows = append(e.Rows, history.Row{Name: a.Name, Gateway: a.GatewayName, Text: a.Text})
	}
	return err
}

// readVerdict records the alarms behind the verdict that CLI and console show.
func (o *observer) readVerdict(ctx context.Context, e *history.Event) error {
	health, err := o.client.FleetHealth(ctx)
	e.Kind, e.Text, e.Lagging = history.AlarmList, health.Verdict, o.named(ctx, health.Missing)
	for _, p := range health.Problems {
		if p.Alarm == "" || health.Verdict == "healthy" {
			continue
		}
		row := history.Row{Name: p.Alarm, Text: p.Text}
		if len(p.Gateways) > 0 {
			row.Gateway = p.Gateways[0]
		}
		e.Rows = append(e.Rows, row)
	}
	return err
}

// sendCommand sends a command to any device that has started, whether it is still there or not.
func (o *observer) sendCommand(ctx context.Context, e *history.Event) error {
	devices := o.load.listDevices()
	if len(devices) == 0 {
		return errors.New("no device has started")
	}
	o.commands++
	id := fmt.Sprintf("%s-%d", o.gateway, o.commands)
	e.Kind, e.Name, e.Device = history.Command, id, devices[rand.N(len(devices))].id
	res, err := o.client.SendCommand(ctx, e.Device, client.Command{ID: id, Payload: &id, QoS: new(uint8(1))})
	e.Text, e.Cluster, e.Node = res.Outcome, res.Cluster, trimHost(res.Node)
	return err
}
