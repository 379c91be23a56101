package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/devicelist"
	"github.com/turnout-mqtt/turnout/fsm"
)

// RulePath is the part of a path that names a routing rule.
type RulePath struct {
	Rule string `path:"rule" doc:"Name of a routing rule"`
}

func (a *API) registerRules() {
	const path = "/v1/rules/{rule}"
	register(a, RoleRead, read("list-rules", "/v1/rules", "List the routing rules in their order"), a.listRules)
	register(a, RoleRead, read("get-rule", path, "Get a routing rule"), a.getRule)
	register(a, RoleRead, read("get-rule-effect", path+"/effect", "Count the devices of a rule"), a.getRuleEffect)
	register(a, RoleAdmin, op("put-rule", http.MethodPut, path, "Add a routing rule, or replace or move the one of this name"), a.putRule)
	register(a, RoleAdmin, op("delete-rule", http.MethodDelete, path, "Remove a routing rule; its devices follow the next matching rule, or their record"), a.deleteRule)
	register(a, RoleAdmin, op("replace-rules", http.MethodPut, "/v1/rules", "Replace all routing rules, or say what that would do"), a.replaceRules)
}

func (a *API) listRules(context.Context, *struct{}) (*answer[client.RuleList], error) {
	index, rules := a.tables.Index(), a.tables.Topology().Rules
	out := client.RuleList{Items: make([]client.Rule, len(rules.List())), Version: rules.ListVersion()}
	for i := range rules.List() {
		out.Items[i] = ruleJSON(&rules.Items[i])
	}
	return record(index, out.Version, out), nil
}

func (a *API) getRule(_ context.Context, in *RulePath) (*answer[client.Rule], error) {
	index, rules := a.tables.Index(), a.tables.Topology().Rules
	i := rules.Find(fsm.RuleName(in.Rule))
	if i < 0 {
		return nil, refusal(fsm.NewError(fsm.CodeNotFound, "rule", "no such rule"), false)
	}
	return record(index, rules.Items[i].Version, ruleJSON(&rules.Items[i])), nil
}

// ForceParam stores rules of which some could never apply.
type ForceParam struct {
	Force bool `query:"force" doc:"true: store the rules although one of them could never apply or hardly means what it says, or a finding blocks the change"`
}

type putRuleInput struct {
	RevisionParams
	RulePath
	CreateParams
	WriteParams
	ForceParam
	DryRun   bool   `query:"dry_run" doc:"true: change nothing, and return the assessment"`
	Before   string `query:"before" doc:"Name of the rule in front of which this one goes"`
	After    string `query:"after" doc:"Name of the rule behind which this one goes"`
	Position uint32 `query:"position" minimum:"1" doc:"Place in the list, from 1; without a place, the rule stays where it is, and a new one goes to the end"`
	Body     client.Rule
}

func (a *API) putRule(ctx context.Context, in *putRuleInput) (*answer[client.WriteResult], error) {
	want, p := in.CreateParams.version()
	if p != nil {
		return nil, p
	}
	if in.Body.Name != "" && in.Body.Name != in.Rule {
		return nil, unprocessable("body.name", "must be the name in the path, or missing")
	}
	in.Body.Name = in.Rule
	revision := knownRevision[client.Rule](ctx, in.RevisionParams)
	old := a.readRulesToMerge(ctx, revision)
	cmd := &fsm.PutRule{Rule: mergeRule(old, in.Body, revision), IfVersion: want, Place: fsm.RulePlace{Before: fsm.RuleName(in.Before), After: fsm.RuleName(in.After), Position: in.Position}}
	if err := cmd.Validate(); err != nil {
		return nil, err
	}
	if next, ok := cmd.Preview(old); ok && !in.Force {
		if p := a.refuseHidden(old.List(), next, func(int) string { return "body" }); p != nil {
			return nil, p
		}
	}
	var before uint64
	if i := old.Find(cmd.Rule.Name); i >= 0 {
		before = old.Items[i].Version
	}
	return a.change(ctx, cmd, ChangeParams{in.WriteParams, in.DryRun, in.Force}, before, want != nil)
}

type deleteRuleInput struct {
	RulePath
	MatchParams
	ChangeParams
}

func (a *API) deleteRule(ctx context.Context, in *deleteRuleInput) (*answer[client.WriteResult], error) {
	want, p := in.version()
	if p != nil {
		return nil, p
	}
	var before uint64
	name, rules := fsm.RuleName(in.Rule), a.tables.Topology().Rules
	if i := rules.Find(name); i >= 0 {
		before = rules.Items[i].Version
	}
	return a.change(ctx, &fsm.RemoveRule{Name: name, IfVersion: want}, in.ChangeParams, before, want != nil)
}

type replaceRulesInput struct {
	RevisionParams
	MatchParams
	WriteParams
	ForceParam
	DryRun bool `query:"dry_run" doc:"true: change nothing, and say what the request would do"`
	Body   client.RuleList
}

func (a *API) replaceRules(ctx context.Context, in *replaceRulesInput) (*answer[client.RulesResult], error) {
	want, p := in.version()
	if p != nil {
		return nil, p
	}
	cmd := &fsm.ReplaceRules{Rules: make([]fsm.Rule, len(in.Body.Items)), IfVersion: want}
	revision := knownRevision[client.RuleList](ctx, in.RevisionParams)
	old := a.readRulesToMerge(ctx, revision)
	for i := range in.Body.Items {
		cmd.Rules[i] = mergeRule(old, in.Body.Items[i], revision)
	}
	if err := cmd.Validate(); err != nil {
		return nil, err
	}
	topo := a.tables.Topology()
	if !in.Force {
		if p := a.refuseHidden(topo.Rules.List(), cmd.Rules, func(i int) string { return fmt.Sprintf("body.items[%d]", i) }); p != nil {
			return nil, p
		}
	}
	if in.DryRun {
		return a.previewRules(ctx, topo, cmd)
	}
	res, err := a.change(ctx, cmd, ChangeParams{WriteParams: in.WriteParams, Force: in.Force}, topo.Rules.ListVersion(), want != nil)
	if err != nil {
		return nil, err
	}
	return &answer[client.RulesResult]{Index: res.Index, ETag: res.ETag, Body: client.RulesResult{WriteResult: res.Body}}, nil
}

func (a *API) previewRules(ctx context.Context, topo *fsm.Topology, cmd *fsm.ReplaceRules) (*answer[client.RulesResult], error) {
	infoFrom(ctx).outcome = "dry_run"
	if err := cmd.Check(topo); err != nil {
		return nil, refusal(err, cmd.IfVersion != nil)
	}
	changes := compareRules(topo.Rules.List(), cmd.Rules)
	for i := range cmd.Rules {
		changes.Warnings = append(changes.Warnings, doubtful(&cmd.Rules[i])...)
	}
	if a.opts.Rules != nil {
		changes.Hidden = a.opts.Rules.HiddenRules(cmd.Rules)
		var err error
		if changes.Devices, err = a.opts.Rules.ForecastRules(ctx, cmd.Rules); err != nil {
			return nil, err
		}
	}
	if a.opts.Assessor != nil {
		var err error
		if changes.Assessment, err = a.assess(ctx, []fsm.Command{cmd}, true, false); err != nil {
			return nil, refusal(err, cmd.IfVersion != nil)
		}
	}
	out := client.RulesResult{WriteResult: client.WriteResult{Assessment: changes.Assessment}, Changes: &changes}
	return list(topo.Index, out), nil
}

// refuseHidden refuses rules that could never apply or hardly mean what they say, unless that is so already. at returns the place of a rule in the request.
func (a *API) refuseHidden(old, next []fsm.Rule, at func(i int) string) *problem {
	var found []client.FieldError
	if a.opts.Rules != nil {
		known := a.opts.Rules.HiddenRules(old)
		for _, h := range a.opts.Rules.HiddenRules(next) {
			if !slices.Contains(known, h) {
				i := slices.IndexFunc(next, func(r fsm.Rule) bool { return string(r.Name) == h.Name })
				found = append(found, client.FieldError{Location: at(i), Message: fmt.Sprintf("the rule %q could never apply, because %q is ahead of it and matches the same devices", h.Name, h.By)})
			}
		}
	}
	for i := range next {
		if !slices.ContainsFunc(old, func(r fsm.Rule) bool { return r.Match == next[i].Match }) {
			for _, text := range doubtful(&next[i]) {
				found = append(found, client.FieldError{Location: at(i), Message: text})
			}
		}
	}
	if len(found) == 0 {
		return nil
	}
	p := newProblem(http.StatusConflict, client.CodeRuleHidden, "a rule would not do what it seems to; change it or the order, or use force to store it all the same")
	p.Errors = found[:min(len(found), 16)]
	return p
}

// doubtful says which conditions of a rule hardly mean what they say: a regular expression without its slashes is compared letter by letter,
// 10.20.5.0/16 is a larger network than it looks, and text that was copied may have characters that nobody sees.
func doubtful(r *fsm.Rule) (found []string) {
	for _, f := range r.Match.Patterns() {
		if fsm.LacksSlashes(f.Pattern) {
			found = append(found, fmt.Sprintf("the %s of the rule %q looks like a regular expression, but is compared letter by letter; put it between slashes", f.Field, r.Name))
		}
		if text := devicelist.Strange(f.Pattern); text != "" {
			found = append(found, fmt.Sprintf("the %s of the rule %q: %s", f.Field, r.Name, text))
		}
	}
	if p, err := netip.ParsePrefix(r.Match.Source); err == nil && p != p.Masked() {
		found = append(found, fmt.Sprintf("the source of the rule %q, %s, is all of %s; write that, or a longer prefix", r.Name, p, p.Masked()))
	}
	return found
}

// compareRules says how two lists differ.
func compareRules(old, next []fsm.Rule) client.RuleChanges {
	out := client.RuleChanges{Added: []string{}, Changed: []string{}, Removed: []string{}}
	before := make(map[fsm.RuleName]fsm.Rule, len(old))
	for _, r := range old {
		r.Version = 0
		before[r.Name] = r
	}
	var stay, order []fsm.RuleName // rules of both lists, in the new and in the old order
	kept := map[fsm.RuleName]bool{}
	for _, r := range next {
		was, ok := before[r.Name]
		switch {
		case !ok:
			out.Added = append(out.Added, string(r.Name))
			continue
		case was != r:
			out.Changed = append(out.Changed, string(r.Name))
		}
		kept[r.Name] = true
		stay = append(stay, r.Name)
	}
	for _, r := range old {
		if kept[r.Name] {
			order = append(order, r.Name)
		} else {
			out.Removed = append(out.Removed, string(r.Name))
		}
	}
	out.Reordered = !slices.Equal(stay, order)
	return out
}

// protocols are the protocol levels by the names of the versions.
var protocols = map[string]uint8{"3.1": 3, "3.1.1": 4, "5.0": 5}

// readRulesToMerge returns the stored rules. For an older client it catches up first, so that mergeRule does not write
// outdated values back.
func (a *API) readRulesToMerge(ctx context.Context, revision int) *fsm.Rules {
	if revision < client.Revision {
		a.catchUpBriefly(ctx)
	}
	return a.tables.Topology().Rules
}

// mergeRule is ruleFrom that keeps the stored fields which a client of this revision cannot know.
func mergeRule(stored *fsm.Rules, sent client.Rule, revision int) fsm.Rule {
	if i := stored.Find(fsm.RuleName(sent.Name)); i >= 0 {
		sent = keepLaterFields(sent, ruleJSON(&stored.Items[i]), revision)
	}
	return ruleFrom(&sent)
}

// ruleFrom turns a rule of a request into one of the tables. A rule without an action leads to its cluster.
func ruleFrom(in *client.Rule) fsm.Rule {
	m := &in.Match
	return fsm.Rule{
		Name: fsm.RuleName(in.Name), Action: cmp.Or(in.Action, fsm.RuleCluster), Cluster: fsm.ClusterName(in.Cluster), Node: fsm.NodeName(in.Node),
		DeviceLimits: fsm.DeviceLimits(in.DeviceLimits),
		Match: fsm.RuleMatch{
			ClientID: m.ClientID, Username: m.Username, Key: m.Key, CommonName: m.CertificateCN, ServerName: m.ServerName, Listener: m.Listener, Source: m.Source,
			Protocol: protocols[m.Protocol],
		},
	}
}

// ruleJSON is the inverse of ruleFrom.
func ruleJSON(r *fsm.Rule) client.Rule {
	m := &r.Match
	out := client.Rule{
		Name: string(r.Name), Action: r.Action, Cluster: string(r.Cluster), Node: string(r.Node), Version: r.Version,
		DeviceLimits: client.DeviceLimits(r.DeviceLimits),
		Match: client.RuleMatch{
			ClientID: m.ClientID, Username: m.Username, Key: m.Key, CertificateCN: m.CommonName, ServerName: m.ServerName, Listener: m.Listener, Source: m.Source,
		},
	}
	for name, level := range protocols {
		if level == m.Protocol {
			out.Match.Protocol = name
		}
	}
	return out
}

// ruleLocation turns a field of a rule into a place in the request.
func ruleLocation(field string) (location string, ok bool) {
	switch {
	case field == "rule", field == "rule.name":
		return "path.rule", true
	case field == "place":
		return "query", true
	}
	rest, ok := strings.CutPrefix(field, "rule.")
	return "body." + rest, ok
}
