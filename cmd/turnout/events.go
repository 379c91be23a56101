package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) eventsCommand() *cobra.Command {
	var q client.EventQuery
	c := &cobra.Command{
		Use: "events", Short: "Follow what happens at all gateways, until Ctrl-C", Args: cobra.NoArgs,
		Long: `Follow what happens at all gateways, until Ctrl-C: devices that are refused, connect and leave, changes by
operators, states of nodes, alarms, and gateways that join and leave. The command resumes after a broken
connection; events may then repeat.

Each gateway's events arrive in order, about half a second late. A "missed" line says that some are lost.
With connection_log_bytes: 0 there are no events about devices. With --output json, each line is one event.`,
		Example: `  turnout events --type refused --cluster west`,
	}
	f := c.Flags()
	f.Bool("follow", true, "always on; \"device log\" and \"refusal list\" show the past")
	f.StringSliceVar(&q.Types, "type", nil, "only events of these `TYPES`: "+strings.Join(client.EventTypes, ", "))
	f.StringVar(&q.Device, "device", "", "only events of the device with this `KEY` or client identifier")
	f.StringVar(&q.Reason, "reason", "", "only events with this `REASON`")
	f.StringVar(&q.Username, "username", "", "only devices with this user name `TEXT`")
	f.StringVar(&q.Source, "source", "", "only devices from this `ADDRESS` or network")
	f.StringVar(&q.Cluster, "cluster", "", "only events of this `CLUSTER`")
	f.StringVar(&q.Gateway, "gateway", "", "only events that this `GATEWAY` saw, by id or name")
	f.StringVar(&q.After, "after", "", "begin after the event with this `ID`")
	registerClusterFlag(a, c)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		q.Interrupted = func(err error) {
			fmt.Fprintf(a.stderr, "turnout: events: %s; connecting again\n", oneLine(a.describe(err)))
		}
		t := a.newTable([]string{"TIME", "EVENT", "SUBJECT", "CLUSTER", "NODE", "GATEWAY", "CAUSE"}, "GATEWAY", "NODE", "CLUSTER")
		return cl.FollowEvents(ctx, q, func(e client.Event) error {
			if a.output == outputJSON {
				return a.printJSONLine(e)
			}
			return t.print([][]string{eventRow(&e)})
		})
	})
}

func eventRow(e *client.Event) []string {
	gateway := e.GatewayName
	if gateway == "" {
		gateway = e.Gateway
	}
	subject, cause := e.ClientID, e.Cause
	if subject == "" {
		subject = e.Key
	}
	what := e.Type
	if e.State != "" {
		what += " " + e.State
	}
	switch e.Type {
	case "refused":
		if subject == "" {
			subject = e.Remote
		}
	case "change":
		if e.Change != nil {
			subject, cause = changedThing(e.Change), strings.TrimSpace(e.Change.By+" "+e.Change.Operation+" "+changedValues(e.Change))
		}
	case "alarm":
		subject = e.Reason
	case "gateway":
		subject = gateway
	case "cluster":
		subject = e.Cluster
	case "node":
		subject = e.Node
	case "missed":
		subject = "some events"
		if e.Count > 0 {
			subject = number(e.Count) + " events"
		}
	}
	return []string{e.Time.UTC().Format(time.RFC3339), what, subject, e.Cluster, e.Node, gateway, cause}
}
