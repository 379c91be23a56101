package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) nodeDrain() *cobra.Command {
	order := client.CloseOrder{}
	var follow bool
	c := &cobra.Command{
		Use: "drain CLUSTER NODE", Short: "Drain a node: it gets no new devices, and its devices move to other nodes",
		Args: cobra.ExactArgs(2), ValidArgsFunction: a.completeNode,
		Long: `Drain a node, for example before maintenance. It gets no new devices, and its devices move to other nodes
when they reconnect. Devices that are pinned to the node stay.

With --close, the gateways also close its connections, so that the devices reconnect now. Devices get no DISCONNECT,
because some clients do not reconnect after one. Nothing is closed while no other node of the cluster is up, while
EMQX itself evacuates the node, or while closing is stopped in the settings. A restored backup keeps the drain, but
closes nothing.

A node without connected devices may still hold sessions of sleeping devices and queues of applications. So --follow
ends by saying whether it is safe to stop the node, and exits with 0 either way. Ctrl-C ends only the display.
Scripts test the answer with "turnout cluster node show --check".`,
		Example: `  turnout cluster node drain west w2 --dry-run
  turnout cluster node drain west w2 --close disconnect --rate 50 --follow
  turnout cluster node undrain west w2`,
	}
	f := c.Flags()
	choiceFlag(c, &order.Mode, "close", "", "what happens to the connections on the node: next_connect leaves them until the device reconnects (default for a new drain), "+
		"close ends them and the node publishes the will, disconnect ends them without the will", "next_connect", "close", "disconnect")
	f.Uint32Var(&order.PerSecond, "rate", 0, "maximum `NUMBER` of connections that all gateways together close per second; 0 means the rate of the settings, which is never exceeded")
	f.BoolVar(&follow, "follow", false,
		"show how many connections remain, until there are none; then say whether it is safe to stop the node")
	w := addChangeFlags(c, "")
	c.MarkFlagsMutuallyExclusive("dry-run", "follow")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		draining := true
		patch := client.NodePatch{Draining: &draining}
		switch {
		case f.Changed("close"):
			patch.Close = &order
		case f.Changed("rate"):
			return usageError("--rate needs --close")
		}
		if f.Changed("rate") && order.PerSecond == 0 {
			return usageError("--rate must be at least 1; without it, the rate of the settings counts")
		}
		done := fmt.Sprintf("node %s of cluster %s is draining", cell(args[1]), cell(args[0]))
		err := a.runWrite(ctx, w, done, func(o client.WriteOptions) (client.WriteResult, error) {
			return cl.PatchNode(ctx, args[0], args[1], patch, o)
		})
		if err != nil || w.dry {
			return err
		}
		if follow {
			return a.followDrain(ctx, cl, args[0], args[1])
		}
		if patch.Close != nil {
			if n, err := cl.Node(ctx, args[0], args[1]); err == nil && n.Held != "" {
				fmt.Fprintf(a.stderr, "turnout: cluster node drain: its connections stay for now: %s\n", n.Held)
			}
		}
		return nil
	})
}

// drainPatience is how many times the number of sessions may be the same before pins are looked for.
const drainPatience = 5

// followDrain shows how many sessions are left on a node, and ends with whether it is safe to stop it.
func (a *app) followDrain(ctx context.Context, cl *client.Client, cluster, node string) error {
	first, last, same := -1, -1, 0 // numbers of sessions, and how many times the last one was seen again
	var began time.Time
	stuck := "" // what to say while the number stays the same
	err := a.watch(ctx, "cluster node drain", "the drain goes on; \"turnout cluster node undrain\" ends it", func(ctx context.Context, p *progress) (bool, error) {
		n, err := cl.Node(ctx, cluster, node)
		if err != nil {
			return false, err
		}
		if !n.Draining {
			return true, fmt.Errorf("somebody ended the drain of node %s", cell(node))
		}
		counts, err := cl.SessionCounts(ctx)
		if err != nil {
			return false, err
		}
		left, now := *sessionCounts{counts, true}.of(cluster, node), time.Now()
		if left > first { // devices may still have been on their way
			first, began = left, now
		}
		if same++; left != last {
			last, same, stuck = left, 0, ""
		}
		if counts.Partial {
			p.show(first-left, first, fmt.Sprintf("%d connections left", left), "no answer from "+cells(gatewayNames(ctx, cl, counts.Missing))+"; remove a gateway that is gone for good")
			return false, nil
		}
		if left == 0 {
			p.show(first, first, "no connections left", "")
			return true, nil
		}
		text, note := fmt.Sprintf("%d of %d connections left", left, first), cmp.Or(n.Held, stuck)
		if left < first && note == "" {
			text += ", about " + remaining(now.Sub(began)*time.Duration(left)/time.Duration(first-left))
		}
		p.show(first-left, first, text, note)
		if n.Held == "" && same >= drainPatience {
			same = 0
			if err := pinnedTo(ctx, cl, cluster, node); err != nil {
				return true, err
			}
			if n.Close != nil {
				stuck = "nothing changes; \"turnout cluster show\" tells whether the other nodes accept devices"
			}
		}
		return false, nil
	})
	if err != nil {
		return err
	}
	answer := a.awaitSafeStop(ctx, cl, "cluster node drain", cluster, node)
	if a.output == outputJSON { // standard output has the one object of the write
		return answer.print(a.stderr)
	}
	state := "has no connected devices"
	if answer.Safe || answer.tooOld {
		state = "is empty"
	}
	fmt.Fprintf(a.stdout, "node %s of cluster %s %s\n", cell(node), cell(cluster), state)
	return answer.print(a.stdout)
}

// pinnedTo returns an error if the sessions on a node stay because their devices are pinned to it. It looks at one page of them.
func pinnedTo(ctx context.Context, cl *client.Client, cluster, node string) error {
	page, err := cl.SessionPage(ctx, client.SessionQuery{Cluster: cluster, Node: node, Limit: 100})
	if err != nil || len(page.Items) == 0 {
		return nil // the next look at the node says more
	}
	for _, s := range page.Items {
		if s.Key == "" {
			return nil
		}
		d, err := cl.Device(ctx, s.Key)
		if err != nil || d.Pin == nil || d.Pin.Name != node {
			return nil
		}
	}
	return fmt.Errorf("the devices that remain are pinned to the node, such as %s; pin them to another one, or take the pins away with \"turnout device pin KEY ''\"", cell(page.Items[0].Key))
}
