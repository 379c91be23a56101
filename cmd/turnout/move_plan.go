package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) movePlan() *cobra.Command {
	c := &cobra.Command{
		Use: "plan", Short: "Propose the moves that bring clusters to their weights", Args: cobra.NoArgs,
		Long: `Propose the moves that bring clusters to their weights, within their capacities. It changes nothing, and prints commands to run in
that order. They move only devices that the policy placed: assigned, pinned and blocked devices stay, and so do those of routing rules.`,
		Example: `  turnout cluster set east --weight 2
  turnout move plan`,
	}
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		plan, err := cl.PlanWeights(ctx)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(plan)
		}
		var rows [][]string
		for _, c := range plan.Clusters {
			rows = append(rows, []string{
				c.Name, number(c.Weight), positive(c.Capacity, ""), number(c.Devices), number(c.Movable), number(c.Target),
			})
		}
		if err := a.printTable(a.running, []string{"CLUSTER", "WEIGHT", "CAPACITY", "DEVICES", "MOVABLE", "TARGET"}, rows); err != nil {
			return err
		}
		for _, text := range plan.Warnings {
			fmt.Fprintf(a.stderr, "turnout: %s: %s\n", a.running, oneLine(text))
		}
		_, err = fmt.Fprintf(a.stdout, "\n%s", formatProposedMoves(plan.Moves, repeatConnectionFlags(c)))
		return err
	})
}

// formatProposedMoves writes a command for each move. They have --follow, because two moves cannot leave a cluster at once.
func formatProposedMoves(moves []client.ProposedMove, flags string) string {
	if len(moves) == 0 {
		return "nothing to move: each cluster is near its target\n"
	}
	var b strings.Builder
	for i, m := range moves {
		note := counted(m.Devices, "device")
		if i > 0 { // its percentage may include the devices of earlier moves
			note += ", after the move above is done"
		}
		fmt.Fprintf(&b, "# %s\nturnout move start --from %s --to %s --placed-only --percent %s --follow%s\n",
			note, cell(m.Spec.From), cell(m.Spec.To), strconv.FormatFloat(m.Spec.Percent, 'f', -1, 64), flags)
	}
	return b.String()
}

// repeatConnectionFlags returns the given flags that lead to the gateway, so that printed commands reach the same fleet.
func repeatConnectionFlags(c *cobra.Command) (flags string) {
	for _, name := range []string{"url", "token-file", "ca-file"} {
		if f := c.Flags().Lookup(name); f.Changed {
			flags += " --" + name + " '" + strings.ReplaceAll(f.Value.String(), "'", `'\''`) + "'"
		}
	}
	return flags
}
