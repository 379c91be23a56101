package main

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) clusterNodeCommand() *cobra.Command {
	g := group("node", "Nodes of a broker cluster",
		a.nodeList(),
		a.nodeShow(),
		a.nodeDrain(),
		a.nodeWrite("undrain", "End the drain of a node: it gets new devices again", "is no longer draining",
			func(ctx context.Context, cl *client.Client, cluster, node string, o client.WriteOptions) (client.WriteResult, error) {
				return cl.DrainNode(ctx, cluster, node, false, o)
			}),
		a.nodeRemove(),
	)
	g.Long = nodeHelp
	return g
}

func (a *app) nodeRemove() *cobra.Command {
	c := a.nodeWrite("remove", "Remove a node from its cluster; discovery adds it again if it still finds the node", "removed",
		func(ctx context.Context, cl *client.Client, cluster, node string, o client.WriteOptions) (client.WriteResult, error) {
			return cl.DeleteNode(ctx, cluster, node, o)
		})
	c.Long = nodeRemoveHelp
	return c
}

func (a *app) nodeList() *cobra.Command {
	c := &cobra.Command{
		Use: "list CLUSTER", Short: "List the nodes of a broker cluster", Args: cobra.ExactArgs(1),
		Long:              nodeListHelp,
		ValidArgsFunction: a.completeCluster(0),
	}
	limit := addLimitFlags(c, "nodes", 0)
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		nodes, err := cl.Nodes(ctx, args[0])
		if err != nil {
			return err
		}
		nodes = firstOf(a, "cluster node list", "nodes", limit, nodes)
		list := countNodes(args[0], nodes, a.countSessions(ctx, cl, "cluster node list"))
		if a.output == outputJSON {
			return a.printJSON(items[countedNode]{list})
		}
		return a.printNodes("cluster node list", list, ownFailures(nodes))
	})
}

func (a *app) nodeShow() *cobra.Command {
	c := &cobra.Command{
		Use: "show CLUSTER NODE", Short: "Show a node, and whether it is safe to stop its broker",
		Args: cobra.ExactArgs(2), ValidArgsFunction: a.completeNode,
		Long: `Show a node, and whether it is safe to stop its broker. It is safe if no device is connected there or will
connect again, and no session, retained message or queue of an application waits there. If the gateway cannot find out,
the answer is "unknown".`,
		Example: `  turnout cluster node show west w2
  until turnout cluster node show west w2 --check; do sleep 10; done`,
	}
	check := addCheckFlag(c, "the node")
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		node, err := cl.Node(ctx, args[0], args[1])
		if err != nil {
			return err
		}
		n := countedNode{node, a.countSessions(ctx, cl, "cluster node show").of(args[0], node.Name)}
		answer := a.checkStopForShow(ctx, cl, args[0], args[1], *check)
		if a.output == outputJSON {
			return cmp.Or(a.printJSON(struct {
				countedNode
				StopCheck stopAnswer `json:"stop_check"`
			}{n, answer}), answer.verdict(*check))
		}
		err = a.printFields([]field{
			{"node", n.Name}, {"cluster", args[0]}, {"id", number(n.ID)}, {"address", n.Address}, {"state", n.State},
			{"draining", yes(n.Draining)}, {"close", closeOrder(n.Close)}, {"held", n.Held},
			{"sessions", optional(n.Sessions)}, {"problem", problemOf(n.Name, ownFailures([]client.Node{node}))},
		})
		return cmp.Or(err, answer.print(a.stdout), answer.verdict(*check))
	})
}

func countNodes(cluster string, nodes []client.Node, counts sessionCounts) []countedNode {
	list := make([]countedNode, len(nodes))
	for i, n := range nodes {
		list[i] = countedNode{n, counts.of(cluster, n.Name)}
	}
	return list
}

// printNodes prints a table of nodes. It has a column for problems if there are any.
func (a *app) printNodes(verb string, nodes []countedNode, failures []client.NodeFailure) error {
	header := []string{"NODE", "ID", "ADDRESS", "STATE", "DRAINING", "SESSIONS"}
	if len(failures) > 0 {
		header = append(header, "PROBLEM")
	}
	var rows [][]string
	for _, n := range nodes {
		row := []string{n.Name, number(n.ID), n.Address, n.State, yes(n.Draining), optional(n.Sessions)}
		if len(failures) > 0 {
			row = append(row, problemOf(n.Name, failures))
		}
		rows = append(rows, row)
	}
	return a.printTable(verb, header, rows, "ID")
}

// nodeWrite is a verb that changes one node.
func (a *app) nodeWrite(verb, short, done string,
	write func(ctx context.Context, cl *client.Client, cluster, node string, o client.WriteOptions) (client.WriteResult, error),
) *cobra.Command {
	c := &cobra.Command{Use: verb + " CLUSTER NODE", Short: short, Args: cobra.ExactArgs(2), ValidArgsFunction: a.completeNode}
	w := addChangeFlags(c, "")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		done := fmt.Sprintf("node %s of cluster %s %s", cell(args[1]), cell(args[0]), done)
		return a.runWrite(ctx, w, done, func(o client.WriteOptions) (client.WriteResult, error) {
			return write(ctx, cl, args[0], args[1], o)
		})
	})
}
