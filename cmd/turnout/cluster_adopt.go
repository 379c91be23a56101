package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// adoptTries is how often a page is tried, so that an election does not end a long run.
const adoptTries = 5

func (a *app) clusterAdopt() *cobra.Command {
	c := &cobra.Command{
		Use: "adopt NAME", Short: "Record the clients of a running cluster at their present nodes",
		Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeCluster(0),
		Long: clusterAdoptHelp,
		Example: `  turnout cluster adopt west --dry-run
  turnout cluster adopt west`,
	}
	dryRun := c.Flags().Bool("dry-run", false, "count the clients, but record nothing")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		total, err := a.adoptAllPages(ctx, cl, args[0], *dryRun)
		switch {
		case err != nil && total.Recorded > 0 && !*dryRun:
			return fmt.Errorf("%w; %d devices were recorded before that; run the command again", err, total.Recorded)
		case err != nil:
			return err
		case a.output == outputJSON:
			return a.printJSON(total)
		}
		return a.printAdoption(total, *dryRun)
	})
}

func (a *app) adoptAllPages(ctx context.Context, cl *client.Client, name string, dryRun bool) (client.Adoption, error) {
	p := a.newProgress("cluster adopt")
	defer p.end()
	total := client.Adoption{Skipped: []client.AdoptSkip{}}
	for try := 1; ; try++ {
		page, err := cl.AdoptPage(ctx, name, client.AdoptRequest{DryRun: dryRun, Cursor: total.NextCursor})
		if err == nil {
			if total.Add(page); total.NextCursor == "" {
				return total, nil
			}
			p.print(fmt.Sprintf("%d clients read", total.Clients), "")
			try = 0
			continue
		}
		if total.NextCursor == "" || try == adoptTries || !passing(err) {
			return total, err
		}
		select {
		case <-ctx.Done():
			return total, err
		case <-time.After(time.Duration(try) * cmp.Or(a.pause, followPause)):
		}
	}
}

func (a *app) printAdoption(total client.Adoption, dryRun bool) error {
	recorded := "recorded"
	if dryRun {
		recorded = "would be recorded"
	}
	fmt.Fprintf(a.stdout, "%d clients: %d %s, %d recorded already, %d skipped\n",
		total.Clients, total.Recorded, recorded, total.Unchanged, total.Clients-total.Recorded-total.Unchanged)
	for _, s := range total.Skipped {
		fmt.Fprintf(a.stdout, "skipped %d, such as %s: %s\n", s.Clients, cell(s.Example), oneLine(s.Text))
	}
	for _, warning := range total.Warnings {
		fmt.Fprintf(a.stdout, "warning: %s\n", oneLine(warning))
	}
	var rows [][]string
	for _, node := range slices.Sorted(maps.Keys(total.Nodes)) {
		rows = append(rows, []string{node, number(total.Nodes[node])})
	}
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(a.stdout)
	return a.printTable("cluster adopt", []string{"NODE", "DEVICES"}, rows)
}
