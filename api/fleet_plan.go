package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/fleetfile"
	"github.com/turnout-mqtt/turnout/fsm"
)

// fleetStep is one write of an apply.
type fleetStep struct {
	place   string // in the document
	command fsm.Command
	view    func(*fsm.Topology) any // shows what the command changes; nil if it always changes something
}

// fleetPlan turns a document into the commands that single requests would send, and rehearses them.
type fleetPlan struct {
	api      *API
	in       *applyFleetInput
	revision int
	before   *fsm.Topology
	stage    *fsm.Rehearsal
	steps    []fleetStep
	rules    []fsm.Rule // of the document and those that are kept
	result   client.FleetResult
}

// planFleet returns the steps that change something, in an order that the tables accept. Devices connect meanwhile, so
// the identity comes before anything that records one, and the rules come before the policy. Shared topics come
// before the clusters, so that a new cluster does not briefly join a topic that the document narrows or prunes.
func (a *API) planFleet(ctx context.Context, in *applyFleetInput) (*fleetPlan, *problem) {
	f := &fleetPlan{api: a, in: in, revision: cmp.Or(in.Revision, client.Revision), stage: a.tables.Rehearse()}
	f.before = f.stage.Topology()
	if p := cmp.Or(f.addSettings(), f.addSharedTopics(), f.addClusters(ctx)); p != nil {
		return nil, p
	}
	f.addRules()
	if sent := in.Body.Policy; sent != nil {
		cmd := &fsm.PutSettings{Unknown: mergePolicy(f.before.Settings.Unknown, *sent, f.revision)}
		f.steps = append(f.steps, fleetStep{"policy", cmd, func(t *fsm.Topology) any { return policyPutJSON(t) }})
	}
	f.addRemovals()
	if p := f.collectRefusals(f.steps, fsm.Command.Validate); p != nil {
		return nil, p
	}
	if p := f.rehearseSteps(); p != nil {
		return nil, p
	}
	if !in.Force {
		if p := a.refuseHidden(f.before.Rules.List(), f.rules, f.locateRule); p != nil {
			return nil, p
		}
	}
	f.result.Changes = fleetfile.Diff(fleetJSON(f.before), fleetJSON(f.stage.Topology()), impliedSpec())
	return f, nil
}

func (f *fleetPlan) addSettings() *problem {
	sent := f.in.Body.Settings
	if sent == nil {
		return nil
	}
	if sent.Identity != nil && f.api.opts.CheckIdentity(*sent.Identity) != nil {
		return unprocessable("body.settings.identity", identityRule)
	}
	view := func(t *fsm.Topology) any { return settingsPatchJSON(t) }
	// An export names every setting. Gateways of an older release must not get the unchanged ones that they do not know.
	changed := fleetfile.OmitEqual(*sent, *settingsPatchJSON(f.before))
	if changed.OtherTopics != nil {
		changed.OtherTopics = sent.OtherTopics // replaced as a whole
	}
	f.steps = append(f.steps, fleetStep{"settings", settingsFrom(&changed), view})
	return nil
}

func (f *fleetPlan) addClusters(ctx context.Context) *problem {
	if len(f.in.Body.Clusters) > fsm.MaxClusters {
		return unprocessable("body.clusters", fmt.Sprintf("no more than %d clusters", fsm.MaxClusters))
	}
	var withStandby []fleetStep
	for _, key := range slices.Sorted(maps.Keys(f.in.Body.Clusters)) {
		name, sent, place := fsm.ClusterName(key), f.in.Body.Clusters[key], "clusters."+cut(key, 64)
		if sent.Driver = f.findDriver(ctx, name, sent); sent.Driver == "" {
			return unprocessable("body."+place+".driver", "is needed, because no management URL answers")
		}
		cmd := &fsm.PutCluster{Name: name, Spec: mergeSpec(f.before, name, sent, f.revision)}
		f.keepNodes(cmd)
		f.keepEvenRing(cmd, place)
		if warning := warnOfCertificate(f.before.Cluster(name), sent.TLS); warning != "" {
			f.result.Warnings = append(f.result.Warnings, place+".tls.cert: "+warning)
		}
		step := fleetStep{place, cmd, func(t *fsm.Topology) any {
			if c := t.Cluster(name); c != nil {
				return specJSON(&c.Spec)
			}
			return nil
		}}
		if cmd.Spec.Standby == "" {
			f.steps = append(f.steps, step)
		} else {
			withStandby = append(withStandby, step)
		}
	}
	f.steps = append(f.steps, withStandby...)
	return nil
}

// findDriver returns the driver of a cluster whose document may name none, "" if that would be a guess.
func (f *fleetPlan) findDriver(ctx context.Context, name fsm.ClusterName, sent client.ClusterSpec) string {
	switch stored := f.before.Cluster(name); {
	case sent.Driver != "" || len(sent.ManagementURLs) == 0:
		return cmp.Or(sent.Driver, fsm.DriverStatic)
	case stored != nil && slices.Equal(stored.Spec.ManagementURLs, sent.ManagementURLs):
		return stored.Spec.Driver
	}
	if driver, guessed := f.api.chooseDriver(ctx, name, sent, f.revision); !guessed {
		return driver
	}
	return ""
}

// keepNodes adds the nodes of a static cluster that only prune may remove.
func (f *fleetPlan) keepNodes(cmd *fsm.PutCluster) {
	stored := f.before.Cluster(cmd.Name)
	if f.in.Prune || stored == nil || stored.Spec.Driver != fsm.DriverStatic || cmd.Spec.Driver != fsm.DriverStatic {
		return
	}
	all := map[fsm.NodeName]string{}
	maps.Copy(all, cmd.Spec.Addresses)
	for _, node := range slices.Sorted(maps.Keys(stored.Spec.Addresses)) {
		if _, listed := all[node]; !listed {
			all[node] = stored.Spec.Addresses[node]
			f.result.Kept = append(f.result.Kept, fmt.Sprintf("node %s/%s", cmd.Name, node))
		}
	}
	cmd.Spec.Addresses = all
}

// keepEvenRing keeps the ring that a rebalance gives a cluster. A file from before the rebalance names the old ring.
func (f *fleetPlan) keepEvenRing(cmd *fsm.PutCluster, place string) {
	stored := f.before.Cluster(cmd.Name)
	if f.in.ChangeRing || stored == nil || cmd.Spec.Ring == stored.Spec.Ring ||
		stored.Spec.Ring != stored.WithEvenRing().Spec.Ring || cmd.Validate() != nil {
		return
	}
	cmd.Spec.Ring = stored.Spec.Ring
	f.result.Warnings = append(f.result.Warnings, place+".ring: the cluster keeps its even ring, because the file may "+
		"be older than a rebalance; export the file again, or use --change-ring")
}

// addRules plans the list of rules. A rule that is kept stays ahead of the listed rule that followed it.
func (f *fleetPlan) addRules() {
	sent := f.in.Body.Rules
	if sent == nil {
		return
	}
	ahead := map[string][]fsm.Rule{}
	for _, r := range sent {
		ahead[r.Name] = nil
	}
	var kept []fsm.Rule
	for _, r := range f.before.Rules.List() {
		if _, listed := ahead[string(r.Name)]; listed {
			ahead[string(r.Name)], kept = kept, nil
		} else if !f.in.Prune {
			r.Version = 0
			kept, f.result.Kept = append(kept, r), append(f.result.Kept, "rule "+string(r.Name))
		}
	}
	for _, r := range sent {
		f.rules = append(append(f.rules, ahead[r.Name]...), mergeRule(f.before.Rules, r, f.revision))
		delete(ahead, r.Name)
	}
	if f.rules = append(f.rules, kept...); len(f.rules)+len(f.before.Rules.List()) == 0 {
		return
	}
	f.addRuleNodes()
	view := func(t *fsm.Topology) any { return t.Rules.ListVersion() }
	f.steps = append(f.steps, fleetStep{"rules", &fsm.ReplaceRules{Rules: f.rules}, view})
}

// addRuleNodes lists the new nodes of a static cluster at once if a rule names one. Discovery would come too late.
func (f *fleetPlan) addRuleNodes() {
	for _, step := range f.steps {
		put, ok := step.command.(*fsm.PutCluster)
		if !ok || put.Spec.Driver != fsm.DriverStatic {
			continue
		}
		stored := cmp.Or(f.before.Cluster(put.Name), &fsm.Cluster{})
		cmd, named := &fsm.UpdateNodes{Cluster: put.Name}, false
		for _, node := range slices.Sorted(maps.Keys(put.Spec.Addresses)) {
			if _, exists := stored.NodeByName(node); !exists {
				cmd.Upsert = append(cmd.Upsert, fsm.NodeChange{Name: node, Address: put.Spec.Addresses[node], State: fsm.NodeUp})
				named = named || slices.ContainsFunc(f.rules, func(r fsm.Rule) bool {
					return r.Cluster == put.Name && r.Node == node
				})
			}
		}
		if named && put.Validate() == nil {
			f.steps = append(f.steps, fleetStep{place: step.place, command: cmd})
		}
	}
}

func (f *fleetPlan) addRemovals() {
	for _, c := range f.before.Clusters {
		switch _, listed := f.in.Body.Clusters[string(c.Name)]; {
		case listed || f.in.Body.Clusters == nil:
		case f.in.Prune:
			// The assessment says more about waiting sessions than the refusal of the tables, so the rehearsal passes it.
			removal := f.api.newRemoval(c.Name, nil, f.in.Force || f.api.opts.Assessor != nil)
			f.steps = append(f.steps, fleetStep{place: "clusters." + string(c.Name), command: removal})
		default:
			f.result.Kept = append(f.result.Kept, "cluster "+string(c.Name))
		}
	}
}

func (f *fleetPlan) listCommands() []fsm.Command {
	commands := make([]fsm.Command, len(f.steps))
	for i, step := range f.steps {
		commands[i] = step.command
	}
	return commands
}

// rehearseSteps always takes the first step that the tables accept: one may depend on a later one, as a cluster does
// on its standby. It drops the steps that change nothing.
func (f *fleetPlan) rehearseSteps() *problem {
	waiting := f.steps
	for f.steps = nil; len(waiting) > 0; {
		old := f.stage.Topology()
		i := slices.IndexFunc(waiting, func(s fleetStep) bool { return f.stage.Try(s.command) == nil })
		if i < 0 {
			raced := refusal(fsm.NewError(fsm.CodeConflict, "", "devices changed meanwhile; apply again"), false)
			return cmp.Or(f.collectRefusals(waiting, f.stage.Try), raced)
		}
		if s := waiting[i]; s.view == nil || len(fleetfile.DiffFields(s.view(old), s.view(f.stage.Topology()))) > 0 {
			f.steps = append(f.steps, s)
		}
		waiting = slices.Delete(waiting, i, i+1)
	}
	return nil
}

// collectRefusals returns one problem for the steps that fail a check, with their places in the document.
func (f *fleetPlan) collectRefusals(steps []fleetStep, check func(fsm.Command) error) (p *problem) {
	var found []client.FieldError
	for _, step := range steps {
		err := check(step.command)
		if err == nil {
			continue
		}
		p = cmp.Or(p, refusal(err, false))
		if e, ok := errors.AsType[*fsm.Error](err); ok && len(found) < maxProblems {
			found = append(found, f.locateError(step, e))
		}
		p.Errors = found
	}
	return p
}

func (f *fleetPlan) locateError(step fleetStep, e *fsm.Error) client.FieldError {
	out := client.FieldError{Location: "body." + step.place, Message: e.Message}
	var i int
	switch n, _ := fmt.Sscanf(e.Field, "items[%d]", &i); {
	case n == 1:
		_, field, _ := strings.Cut(e.Field, "]")
		if out.Location = f.locateRule(i) + field; field == ".node" {
			out.Message += "; a rule can name a discovered node only after its cluster has been applied"
		}
	case step.command.Kind() == fsm.KindRemoveCluster:
		out.Message = "cannot be pruned: " + e.Message
	case e.Field != "" && e.Field != "name" && e.Field != "items":
		out.Location += "." + strings.TrimPrefix(e.Field, "unknown.")
	}
	return out
}

// locateRule returns the place in the document of a planned rule.
func (f *fleetPlan) locateRule(i int) string {
	for at, r := range slices.Backward(f.in.Body.Rules) {
		if mergeRule(f.before.Rules, r, f.revision) == f.rules[i] {
			return fmt.Sprintf("body.rules[%d]", at)
		}
	}
	return "body.rules"
}
