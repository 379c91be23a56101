package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) ruleApply() *cobra.Command {
	c := &cobra.Command{
		Use: "apply FILE", Short: "Replace all routing rules by those in a file", Args: cobra.ExactArgs(1),
		Long: ruleApplyHelp,
		Example: `  turnout rule apply rules.yaml --dry-run

  rules:
    - name: pumps
      match: {client_id: "pump-*"}
      cluster: east
    - name: old
      match: {protocol: "3.1"}
      action: refuse`,
	}
	w := addChangeFlags(c, forceRuleUsage)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		file, err := a.readRules(args[0])
		if err != nil {
			return err
		}
		rules := file.rules()
		w.input = args[0]
		return file.locate(runChange(ctx, a, w, assessedChange[client.RulesResult]{
			send: func(o client.WriteOptions) (client.RulesResult, error) {
				o.IfMatch = file.Version
				return cl.ReplaceRules(ctx, rules, o.Force, o)
			},
			assessment:  func(res client.RulesResult) *client.Assessment { return res.Assessment },
			printDryRun: func(res client.RulesResult) error { return a.printRuleChanges(res.Changes) },
			printResult: func(res client.RulesResult) error {
				return a.printWrite(res.WriteResult, "routing rules replaced, now "+number(len(rules)))
			},
		}))
	})
}

func (a *app) printRuleChanges(c *client.RuleChanges) error {
	if c == nil {
		return errors.New("the gateway did not say what would change")
	} else if a.output == outputJSON {
		return a.printJSON(c)
	}
	order := ""
	if c.Reordered {
		order = "in another order"
	}
	d := c.Devices
	var moved []string
	for _, cluster := range slices.Sorted(maps.Keys(d.MovedTo)) {
		moved = append(moved, fmt.Sprintf("%d to %s", d.MovedTo[cluster], cluster))
	}
	if err := a.printFields([]field{
		{"added", strings.Join(c.Added, " ")}, {"changed", strings.Join(c.Changed, " ")}, {"removed", strings.Join(c.Removed, " ")}, {"remaining rules", order},
		{"recorded devices", number(d.Records)}, {"would move", strings.Join(append([]string{number(d.Moved)}, moved...), ", ")}, {"would be refused", number(d.Refused)},
		{"fixed by operators", number(d.Fixed)}, {"uncertain", number(d.Uncertain)},
	}); err != nil {
		return err
	}
	for _, h := range c.Hidden {
		fmt.Fprintf(a.stderr, "turnout: rule apply: the rule %s could never apply, because %s is ahead of it and matches the same devices\n", cell(h.Name), cell(h.By))
	}
	for _, text := range c.Warnings {
		fmt.Fprintf(a.stderr, "turnout: rule apply: %s\n", oneLine(text))
	}
	_, err := fmt.Fprintln(a.stdout, "\nnothing was written")
	return err
}
