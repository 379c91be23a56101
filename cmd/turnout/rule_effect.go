package main

import (
	"context"
	"fmt"

	"github.com/turnout-mqtt/turnout/api/client"
)

// printRuleWrite prints a stored rule's result and effect. The write has succeeded, so a failed count is no error.
func (a *app) printRuleWrite(ctx context.Context, cl *client.Client, res client.WriteResult, name, done string) error {
	done = fmt.Sprintf("rule %s %s", cell(name), done)
	e, err := cl.RuleEffect(ctx, name)
	if err != nil {
		fmt.Fprintf(a.stderr, "turnout: the rule is stored, but its devices were not counted: %s\n", a.describe(err))
		return a.printWrite(res, done)
	}
	if a.output == outputJSON {
		return a.printJSON(struct {
			client.WriteResult
			Effect client.RuleEffect `json:"effect"`
		}{res, e})
	}
	if err := a.printWrite(res, done); err != nil {
		return err
	}
	_, err = fmt.Fprintln(a.stdout, describeEffect(e))
	return err
}

func describeEffect(e client.RuleEffect) string {
	text := "it affects " + counted(e.Affected, "recorded device")
	if e.Moved > 0 {
		text += fmt.Sprintf("; %d will change cluster at the next connect", e.Moved)
	}
	if e.Uncertain > 0 {
		text += fmt.Sprintf("\nit may affect %d more, depending on how they connect", e.Uncertain)
	}
	text += "\nit will not affect " + counted(e.Assigned, "assigned, pinned or blocked device")
	if e.Earlier > 0 {
		text += fmt.Sprintf(", nor %d that an earlier rule matches", e.Earlier)
	}
	return text
}
