package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) ruleCommand() *cobra.Command {
	g := group("rule", "Routing rules: which devices belong to which cluster",
		a.ruleAdd(), a.ruleSet(), a.ruleMove(), a.ruleList(), a.ruleShow(), a.ruleRemove(), a.ruleApply())
	g.Long = ruleHelp
	return g
}

// ruleFlags describe a rule.
type ruleFlags struct {
	match          client.RuleMatch
	cluster, node  string
	refuse, resume bool
	limits         deviceLimitFlags
}

func addRuleFlags(c *cobra.Command) *ruleFlags {
	k := &ruleFlags{}
	f := c.Flags()
	f.StringVar(&k.match.ClientID, "client-id", "", "devices with this client identifier; a `PATTERN`")
	f.StringVar(&k.match.Username, "username", "", "devices with this user name; a `PATTERN`")
	f.StringVar(&k.match.Key, "key", "", "devices with this device key; a `PATTERN`")
	f.StringVar(&k.match.CertificateCN, "certificate-cn", "", "devices with this common name in their certificate; a `PATTERN`")
	f.StringVar(&k.match.ServerName, "server-name", "", "devices that ask for this server name in the TLS handshake (SNI); a `PATTERN` in lower case")
	f.StringVar(&k.match.Listener, "listener", "", "devices that connect to this listener; a `PATTERN`")
	f.StringVar(&k.match.Source, "source", "", "devices that connect from this `NETWORK` or address, such as 10.20.0.0/16")
	choiceFlag(c, &k.match.Protocol, "protocol", "", "devices that speak this version of MQTT", "", "3.1", "3.1.1", "5.0")
	f.StringVar(&k.cluster, "cluster", "", "the devices belong to this `CLUSTER`")
	f.StringVar(&k.node, "node", "", "the devices belong to this `NODE` of the cluster; others take them while it is down, draining or gone")
	f.BoolVar(&k.refuse, "refuse", false, "refuse the devices")
	f.BoolVar(&k.resume, "continue", false, "exempt the devices from all later rules")
	k.limits.add(c, "the limit of its cluster")
	c.MarkFlagsMutuallyExclusive("cluster", "refuse", "continue")
	return k
}

// layOver writes the given flags into a rule. changed reports whether a flag was given.
func (k *ruleFlags) layOver(r *client.Rule, changed func(string) bool) {
	k.limits.layOver(&r.DeviceLimits, changed)
	m, from := &r.Match, &k.match
	for _, f := range []struct {
		flag     string
		to, from *string
	}{
		{"client-id", &m.ClientID, &from.ClientID}, {"username", &m.Username, &from.Username}, {"key", &m.Key, &from.Key}, {"certificate-cn", &m.CertificateCN, &from.CertificateCN},
		{"server-name", &m.ServerName, &from.ServerName}, {"listener", &m.Listener, &from.Listener}, {"source", &m.Source, &from.Source}, {"protocol", &m.Protocol, &from.Protocol},
	} {
		if changed(f.flag) {
			*f.to = *f.from
		}
	}
	if changed("cluster") {
		if k.cluster != r.Cluster {
			r.Node = ""
		}
		r.Action, r.Cluster = "cluster", k.cluster
	}
	if changed("node") {
		r.Node = k.node
	}
	if k.refuse {
		r.Action, r.Cluster, r.Node = "refuse", "", ""
	}
	if k.resume {
		r.Action, r.Cluster, r.Node = "continue", "", ""
	}
}

// placeFlags say where in the list a rule goes.
type placeFlags struct {
	before, after string
	position      int
}

func (p *placeFlags) add(a *app, c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&p.before, "before", "", "put the rule in front of this `RULE`")
	f.StringVar(&p.after, "after", "", "put the rule behind this `RULE`")
	f.IntVar(&p.position, "position", 0, "put the rule at this `NUMBER` in the list, from 1")
	c.MarkFlagsMutuallyExclusive("before", "after", "position")
	for _, name := range []string{"before", "after"} {
		complete := func(c *cobra.Command, _ []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
			return a.completeRule(c, nil, prefix)
		}
		if err := c.RegisterFlagCompletionFunc(name, complete); err != nil {
			panic("the flag was added above: " + err.Error())
		}
	}
}

const forceRuleUsage = "also store a rule that could never apply"

// putRule stores a rule. A rule without a version must be new.
func (a *app) putRule(
	ctx context.Context, cl *client.Client, w *changeFlags, p placeFlags, name string, r client.Rule, done string,
) error {
	return runChange(ctx, a, w, assessedChange[client.WriteResult]{
		send: func(o client.WriteOptions) (client.WriteResult, error) {
			o.IfMatch, o.IfNoneMatch = r.Version, r.Version == 0
			write := client.RuleWrite{WriteOptions: o, Before: p.before, After: p.after, Position: p.position}
			return cl.PutRule(ctx, name, r, write)
		},
		assessment:  assessmentOfWrite,
		printResult: func(res client.WriteResult) error { return a.printRuleWrite(ctx, cl, res, name, done) },
	})
}

func (a *app) ruleAdd() *cobra.Command {
	c := &cobra.Command{
		Use: "add NAME", Short: "Add a routing rule", Args: cobra.ExactArgs(1),
		Long: ruleAddHelp + "\n\n" + patternHelp,
		Example: `  turnout rule add pumps --client-id 'pump-*' --cluster east
  turnout rule add lab --source 10.99.0.0/16 --continue --before pumps
  turnout rule add old --protocol 3.1 --refuse --position 1`,
	}
	k := addRuleFlags(c)
	registerClusterFlag(a, c)
	var place placeFlags
	place.add(a, c)
	w := addChangeFlags(c, forceRuleUsage)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		var r client.Rule
		k.layOver(&r, c.Flags().Changed)
		switch {
		case r.Action == "":
			return usageError("needs one of --cluster, --refuse and --continue")
		case r.Match == client.RuleMatch{}:
			return usageError("says nothing about the devices; --client-id '*' means all of them")
		}
		a.warnOfEmptyConditions(c, "client-id", "username", "key", "certificate-cn", "server-name", "listener", "source")
		return a.putRule(ctx, cl, w, place, args[0], r, "added")
	})
}

func (a *app) ruleSet() *cobra.Command {
	c := &cobra.Command{
		Use: "set NAME", Short: "Change a routing rule", Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeRule,
		Long: `Change a routing rule. Settings without a flag stay, and an empty value removes a condition. The change is refused if somebody else changed the
rule at the same time.

` + patternHelp,
		Example: `  turnout rule set pumps --cluster west
  turnout rule set pumps --source 10.20.0.0/16 --username=`,
	}
	k := addRuleFlags(c)
	registerClusterFlag(a, c)
	var place placeFlags
	place.add(a, c)
	w := addChangeFlags(c, forceRuleUsage)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		return a.changeRule(ctx, cl, w, place, args[0], func(r *client.Rule) string {
			k.layOver(r, c.Flags().Changed)
			return "changed"
		})
	})
}

func (a *app) ruleMove() *cobra.Command {
	c := &cobra.Command{
		Use: "move NAME", Short: "Move a routing rule to another place in the list", Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeRule,
		Example: `  turnout rule move lab --before pumps`,
	}
	var place placeFlags
	place.add(a, c)
	c.MarkFlagsOneRequired("before", "after", "position")
	w := addChangeFlags(c, forceRuleUsage)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		return a.changeRule(ctx, cl, w, place, args[0], func(*client.Rule) string { return "moved" })
	})
}

// changeRule writes a rule back if nobody changed it meanwhile. change returns what was done.
func (a *app) changeRule(
	ctx context.Context, cl *client.Client, w *changeFlags, place placeFlags,
	name string, change func(*client.Rule) string,
) error {
	r, err := cl.Rule(ctx, name)
	if err != nil {
		return err
	}
	done := change(&r)
	return a.putRule(ctx, cl, w, place, name, r, done)
}

func (a *app) ruleList() *cobra.Command {
	c := &cobra.Command{Use: "list", Short: "List the routing rules in their order", Args: cobra.NoArgs}
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		rules, err := cl.Rules(ctx)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(rules)
		}
		var rows [][]string
		for i, r := range rules.Items {
			rows = append(rows, []string{number(i + 1), r.Name, matchText(r.Match), targetText(r)})
		}
		return a.printTable("rule list", []string{"NO", "NAME", "DEVICES", "GO TO"}, rows)
	})
}

func (a *app) ruleShow() *cobra.Command {
	c := &cobra.Command{Use: "show NAME", Short: "Show a routing rule", Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeRule}
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		r, err := cl.Rule(ctx, args[0])
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(r)
		}
		return a.printFields(slices.Concat([]field{{"name", r.Name}}, matchFields(r.Match), []field{{"go to", targetText(r)}},
			listLimitFields(r.DeviceLimits), []field{{"version", number(r.Version)}}))
	})
}

func (a *app) ruleRemove() *cobra.Command {
	c := &cobra.Command{
		Use: "remove NAME", Short: "Remove a routing rule; its devices follow the next matching rule, or their record", Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeRule,
	}
	w := addChangeFlags(c, "")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		done := fmt.Sprintf("rule %s removed", cell(args[0]))
		return a.runWrite(ctx, w, done, func(o client.WriteOptions) (client.WriteResult, error) {
			return cl.DeleteRule(ctx, args[0], o)
		})
	})
}

// matchFields are the conditions of a rule by the names of their flags.
func matchFields(m client.RuleMatch) []field {
	return []field{
		{"client-id", m.ClientID}, {"username", m.Username}, {"key", m.Key}, {"certificate-cn", m.CertificateCN}, {"server-name", m.ServerName}, {"listener", m.Listener},
		{"source", m.Source}, {"protocol", m.Protocol},
	}
}

func matchText(m client.RuleMatch) string {
	var parts []string
	for _, f := range matchFields(m) {
		if f.value != "" {
			parts = append(parts, f.name+"="+f.value)
		}
	}
	if len(parts) == 0 {
		return "all"
	}
	return strings.Join(parts, " ")
}

// targetText says where the devices of a rule go.
func targetText(r client.Rule) string {
	switch {
	case r.Action == "refuse":
		return "(refused)"
	case r.Action == "continue":
		return "(no later rule)"
	case r.Node != "":
		return r.Cluster + " " + r.Node
	}
	return r.Cluster
}

// completeRule completes the name of a rule.
func (a *app) completeRule(c *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.completions(c.Context(), func(ctx context.Context, cl *client.Client) ([]candidate, error) {
		rules, err := cl.Rules(ctx)
		var names []candidate
		for _, r := range rules.Items {
			names = append(names, candidate{r.Name, matchText(r.Match)})
		}
		return names, err
	})
}
