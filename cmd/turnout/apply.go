package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/fleetfile"
)

func (a *app) exportCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "export", Short: "Print clusters, rules, policy and settings as a file for apply", Args: cobra.NoArgs,
		Long: `Print clusters, rules, policy, settings and shared topics as YAML that turnout apply reads. Credentials appear
as references, never as secrets. For devices use turnout device export.

The file leaves out closing.stopped, so that a routine apply does not end an emergency stop.`,
		Example: "  turnout export > definitions.yaml",
	}
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		fleet, err := fetchFleet(ctx, cl)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(fleet)
		}
		return fleetfile.Write(a.stdout, fleet)
	})
}

func fetchFleet(ctx context.Context, cl *client.Client) (client.Fleet, error) {
	fleet, err := cl.ExportFleet(ctx)
	if p, ok := errors.AsType[*client.Problem](err); ok && p.Status == http.StatusNotFound && p.Code != "" {
		return fleet, errors.New("this gateway is too old for apply and export; use an upgraded one")
	}
	return fleet, err
}

func (a *app) applyCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "apply -f FILE", Short: "Make clusters, rules, policy and settings match a file", Args: cobra.NoArgs,
		Long: `Make clusters, rules, policy, settings and shared topics match a definitions file, and print the
differences. The file is YAML or JSON of up to 256 MiB. A second run changes nothing. Apply and its dry run need the
role admin, and have the same exit code.

If the file leaves something out:

  - A section or a setting stays as it is, even with --prune.
  - A cluster, static node, rule or shared topic stays, unless you add --prune. A kept rule stays ahead of the
    listed rule that followed it, or else goes last.
  - A field of a cluster, a rule or the policy gets its default, but a cluster keeps its ring. The default driver is
    static, or the product at management_urls. An empty credential, CA, certificate or server name counts as left
    out.
  - A shared topic without clusters joins all of them; an empty list is an error. Without a credential, it uses that
    of each cluster's channel.

The whole file is checked first. Nothing is written if a key is unknown, repeated or has no value, or if:

  - a cluster cannot work, a rule looks like a mistake, or the change would destroy messages or lock out a pinned
    device. --force overrides this. A broker that is down is only a warning.
  - a rule names a node that is not discovered yet. Apply its cluster first.
  - the identity template changes while devices are recorded. Add --change-identity.
  - two shared filters overlap, and after some write neither would have all clusters of the other. Share one with
    the clusters of both first.
  - a pruned cluster has devices or an unfinished move, or a shared topic names it. Change that first.

A rebalanced cluster keeps its ring even if an older file names another, unless you add --change-ring. A shared
topic that a gateway has stopped stays stopped while its entry is unchanged. Apply tests the login of a new or
changed shared topic, as "turnout topic share" does.`,
		Example: `  turnout export > definitions.yaml
  turnout apply -f definitions.yaml --dry-run
  turnout apply -f definitions.yaml --prune`,
	}
	var o client.ApplyOptions
	f := c.Flags()
	names := f.StringArrayP("file", "f", nil, "the `FILE` to apply; - is standard input")
	f.BoolVar(&o.Prune, "prune", false, "remove the clusters, static nodes, rules and shared topics that the file's sections lack")
	f.BoolVar(&o.ChangeRing, "change-ring", false, "also replace the ring that a rebalance gives a cluster")
	changeIdentity := f.Bool("change-identity", false, "change the identity template although devices are recorded")
	w := addChangeFlags(c, "also store clusters without testing them, and rules that look like mistakes")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		if len(*names) != 1 {
			return usageError("needs exactly one -f FILE")
		}
		file, err := a.readFleet((*names)[0])
		if err != nil {
			return err
		}
		for _, text := range file.MissingValues() {
			fmt.Fprintf(a.stderr, "turnout: apply: warning: %s\n", oneLine(text))
		}
		if s := file.Fleet.Settings; s != nil {
			s.Force = *changeIdentity
		}
		o.Force, w.input = w.force, (*names)[0]
		preview, err := a.previewFleet(ctx, cl, file, o)
		if err != nil {
			return locateInFleet(file, err)
		}
		return locateInFleet(file, runChange(ctx, a, w, assessedChange[client.FleetResult]{
			send: func(write client.WriteOptions) (client.FleetResult, error) {
				if write.DryRun || len(preview.Changes) == 0 {
					return preview, nil
				}
				return cl.ApplyFleet(ctx, file.Fleet, o, write)
			},
			assessment:  func(res client.FleetResult) *client.Assessment { return res.Assessment },
			printDryRun: func(res client.FleetResult) error { return a.printFleetResult(res, true) },
			printResult: func(res client.FleetResult) error {
				defer a.awaitNewShares(ctx, cl, res.Changes)
				return a.printFleetResult(res, false)
			},
		}))
	})
}

// awaitNewShares lets a script publish on a shared topic as soon as apply has added it.
func (a *app) awaitNewShares(ctx context.Context, cl *client.Client, changes []client.FleetChange) {
	ctx, cancel := context.WithTimeout(ctx, shareStartLimit)
	defer cancel()
	for _, change := range changes {
		if filter, ok := strings.CutPrefix(change.Name, "shared topic "); ok && change.Kind == "settings" && change.Action != "remove" {
			a.reportShareStart(ctx, cl, "apply: topic "+cell(filter), filter)
		}
	}
}

func (a *app) readFleet(name string) (*fleetfile.File, error) {
	if name == "-" {
		return fleetfile.Read(a.stdin)
	}
	in, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	return fleetfile.Read(in)
}

// previewFleet makes every check, so that a dry run has the verdict of the real one.
func (a *app) previewFleet(
	ctx context.Context, cl *client.Client, file *fleetfile.File, o client.ApplyOptions,
) (res client.FleetResult, err error) {
	trusted, err := fetchFleet(ctx, cl)
	if o.Force {
		trusted = file.Fleet
	}
	if err = cmp.Or(err, file.CheckConditions(trusted.Rules)); err != nil {
		return res, err
	}
	o.DryRun = true
	if res, err = cl.ApplyFleet(ctx, file.Fleet, o, client.WriteOptions{}); err != nil || o.Force {
		return res, err
	}
	for _, change := range res.Changes {
		refuses := slices.ContainsFunc(change.Fields, concernsBrokers)
		if change.Kind == "cluster" && (refuses || slices.ContainsFunc(change.Fields, concernsRights)) {
			if err := a.checkFleetCluster(ctx, cl, file, change.Name, refuses); err != nil {
				return res, err
			}
		}
	}
	return res, nil
}

// concernsBrokers reports whether a change of this field is stored only if the cluster can work.
func concernsBrokers(f client.FleetField) bool {
	return slices.Contains(checkedFlags, findFlag(f.Name)) && !concernsRights(f)
}

// concernsRights reports whether a change of this field starts a check that only warns.
func concernsRights(f client.FleetField) bool {
	return slices.Contains(advisedFlags, findFlag(f.Name)) || f.Name == "channel.reply_credential"
}

// checkFleetCluster has the gateway test a cluster. What cannot work is an error if refuses is set; all else is a warning.
func (a *app) checkFleetCluster(ctx context.Context, cl *client.Client, file *fleetfile.File, name string, refuses bool) error {
	spec := file.Fleet.Clusters[name]
	if len(spec.ManagementURLs) == 0 {
		spec.Driver = cmp.Or(spec.Driver, "static")
	}
	check, err := cl.CheckCluster(ctx, name, spec)
	if err != nil {
		check.Findings = []client.ClusterFinding{{Message: "not tested: " + a.describe(err)}}
	}
	for _, f := range check.Findings {
		text := file.Locate("clusters."+name+strings.TrimPrefix(f.Location, "body")) + ": " + f.Message
		if f.Wrong && refuses {
			return errors.New(text + "; nothing was written; --force stores it anyway")
		}
		fmt.Fprintf(a.stderr, "turnout: apply: warning: %s\n", oneLine(text))
	}
	return nil
}

// locateInFleet adds the lines of the file to a refusal.
func locateInFleet(file *fleetfile.File, err error) error {
	if p, ok := errors.AsType[*client.Problem](err); ok {
		for i, e := range p.Errors {
			if key, ok := strings.CutPrefix(e.Location, "body."); ok {
				p.Errors[i].Location = "body." + file.Locate(key) // problemText leaves out the part of the request
			}
			if e.Location == "body.settings.identity" && p.Code == client.CodeInUse {
				p.Errors[i].Message += "; --change-identity changes it anyway"
			}
		}
	}
	return err
}

func (a *app) printFleetResult(res client.FleetResult, dry bool) error {
	if a.output == outputJSON {
		return a.printJSON(res)
	}
	for _, text := range res.Warnings {
		fmt.Fprintf(a.stderr, "turnout: apply: warning: %s\n", oneLine(text))
	}
	signs := map[string]string{client.FleetAdd: "+", client.FleetUpdate: "~", client.FleetRemove: "-"}
	var out strings.Builder
	for _, c := range res.Changes {
		fmt.Fprintln(&out, signs[c.Action], strings.TrimSpace(c.Kind+" "+c.Name))
		for _, f := range c.Fields {
			text := cmp.Or(f.New, "(not set)")
			if c.Action == client.FleetUpdate {
				text = cmp.Or(f.Old, "(not set)") + " -> " + text
			}
			fmt.Fprintf(&out, "    %s: %s\n", cell(f.Name), oneLine(text))
		}
	}
	if len(res.Kept) > 0 {
		fmt.Fprintf(&out, "not in the file, and kept without --prune: %s\n", oneLine(strings.Join(res.Kept, ", ")))
	}
	if d := res.Devices; d != nil && d.Records > 0 {
		fmt.Fprintf(&out, "of %s, the rules would move %d and refuse %d; uncertain: %d\n",
			counted(d.Records, "recorded device"), d.Moved, d.Refused, d.Uncertain)
	}
	switch changes := counted(len(res.Changes), "change"); {
	case len(res.Changes) == 0:
		out.WriteString("no changes")
	case dry:
		out.WriteString(changes + "; nothing was written")
	default:
		out.WriteString(changes + " applied" + lagging(res.Lagging))
	}
	_, err := fmt.Fprintln(a.stdout, out.String())
	return err
}
