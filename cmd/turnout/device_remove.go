package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) deviceRemove() *cobra.Command {
	c := &cobra.Command{
		Use: "remove KEY...", Short: "Delete the records of devices", Args: cobra.MinimumNArgs(1),
		Long: "Delete the records of devices. A device that connects again is routed like a new one.",
		Example: `  turnout device remove meter-17 meter-18
  turnout device remove --file scrapped.csv --dry-run
  turnout device remove --cluster lab --yes`,
	}
	s := a.addSelection(c, cobra.NoArgs)
	w := addChangeFlags(c, "")
	c.Flags().Lookup("yes").Usage += "; needed with --prefix or --cluster"
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		switch {
		case !s.many():
			return a.removeKeys(ctx, cl, w, args)
		case s.file == "" && !w.yes && !w.dry:
			return usageError("this deletes every matching record; see how many with --dry-run, then confirm with --yes")
		}
		return s.run(ctx, a, cl, w, client.DeviceLine{}, cl.RemoveDevices, "removed")
	})
}

// removeKeys deletes records one by one, and stops at the first error. All of them have one dry run and one question.
func (a *app) removeKeys(ctx context.Context, cl *client.Client, w *changeFlags, keys []string) error {
	send := func(o client.WriteOptions) (client.WriteResult, error) {
		all, removed := &client.Assessment{Findings: []client.Finding{}}, 0
		for i, key := range keys {
			res, err := cl.DeleteDevice(ctx, key, o)
			if err == nil && o.DryRun && slices.Contains(keys[:i], key) {
				err = errors.New("the key is given twice")
			}
			if err != nil {
				return res, fmt.Errorf("%s (%d of %d removed): %w", cell(key), removed, len(keys), err)
			}
			if o.DryRun {
				addAssessment(all, res.Assessment)
				continue
			}
			removed++
			a.printFindings(w, res.Assessment) // at once, because a later key may fail
			if err := a.printWrite(res, fmt.Sprintf("device %s removed", cell(key))); err != nil {
				return res, err
			}
		}
		return client.WriteResult{Assessment: all}, nil
	}
	return runChange(ctx, a, w, assessedChange[client.WriteResult]{
		send: send, assessment: assessmentOfWrite, printResult: func(client.WriteResult) error { return nil },
	})
}

// addAssessment adds the assessment of other devices to a sum. other may be nil.
func addAssessment(sum, other *client.Assessment) {
	if other == nil {
		return
	}
	sum.Findings = append(sum.Findings, other.Findings...)
	for _, r := range other.Relocations {
		same := func(s client.Relocation) bool { return s.From == r.From && s.To == r.To }
		if i := slices.IndexFunc(sum.Relocations, same); i >= 0 {
			sum.Relocations[i].Devices += r.Devices
		} else {
			sum.Relocations = append(sum.Relocations, r)
		}
	}
}
