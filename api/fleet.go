package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/fleetfile"
	"github.com/turnout-mqtt/turnout/fsm"
)

func (a *API) registerFleet() {
	export := read("export-fleet", "/v1/fleet:export", "Export clusters, rules, policy, settings and shared topics as one document")
	register(a, RoleRead, export, a.exportFleet)
	apply := op("apply-fleet", http.MethodPost, "/v1/fleet:apply",
		"Write the clusters, rules, policy, settings and shared topics that differ from a document; if it is invalid, nothing is written")
	apply.Description = "The body is a definitions file as JSON, of up to 256 MiB. Unlike turnout apply, this request does " +
		"not test the brokers, except for the logins of shared topics. " +
		"Each cluster, each shared topic, the rules, the policy and the settings are " +
		"separate writes, with their own entries in the history of changes. A concurrent change stops the " +
		"request, except that of a shared topic, which has no version: there the last write wins."
	apply.MaxBodyBytes = fleetfile.MaxBytes
	register(a, RoleAdmin, apply, a.applyFleet)
}

func (a *API) exportFleet(context.Context, *struct{}) (*answer[client.Fleet], error) {
	index, fleet := a.tables.Index(), fleetJSON(a.tables.Topology())
	for name, spec := range fleet.Clusters {
		fleet.Clusters[name] = fleetfile.OmitEqual(spec, impliedSpec())
	}
	fleet.Settings.Closing.Stopped = nil // an emergency stop, which a routine apply must not end
	return list(index, fleet), nil
}

// impliedSpec has the values that a document need not name. Driver and ring have no fixed default.
func impliedSpec() client.ClusterSpec {
	spec := fsm.DefaultSpec()
	spec.Driver, spec.Ring = "", fsm.RingSpec{}
	return specJSON(&spec)
}

// fleetJSON returns the configuration in a topology, with all defaults.
func fleetJSON(topo *fsm.Topology) client.Fleet {
	out := client.Fleet{
		Clusters: map[string]client.ClusterSpec{}, Rules: []client.Rule{},
		Policy: policyPutJSON(topo), Settings: settingsPatchJSON(topo), SharedTopics: fleetSharedTopicsJSON(topo),
	}
	for _, c := range topo.Clusters {
		out.Clusters[string(c.Name)] = specJSON(&c.Spec)
	}
	for _, r := range topo.Rules.List() {
		if r.Version = 0; r.Action == fsm.RuleCluster {
			r.Action = ""
		}
		out.Rules = append(out.Rules, ruleJSON(&r))
	}
	return out
}

func policyPutJSON(topo *fsm.Topology) *client.PolicyPut {
	p := topo.Settings.Unknown
	return &client.PolicyPut{
		Policy: p.Kind, Cluster: string(p.Cluster), URL: p.URL, Fallback: p.Fallback, TimeoutMS: p.TimeoutMillis,
	}
}

// settingsPatchJSON is the inverse of settingsFrom.
func settingsPatchJSON(topo *fsm.Topology) *client.SettingsPatch {
	closing, expiry, topics := closingJSON(topo.Settings.Closing), expiryJSON(topo), topicsJSON(topo)
	if topics.Default {
		topics.DeviceTopics = []string{}
	}
	return &client.SettingsPatch{
		Identity:     new(topo.Settings.Identity),
		Closing:      &client.ClosingPatch{PerSecond: &closing.PerSecond, Stopped: &closing.Stopped},
		Expiry:       &client.ExpiryPatch{Days: &expiry.Days, Never: &expiry.Never, PerDay: &expiry.PerDay},
		Rebalance:    rebalanceSettingsJSON(topo),
		DeviceTopics: &topics.DeviceTopics, OtherTopics: &topics.OtherTopics,
	}
}

type applyFleetInput struct {
	WriteParams
	ForceParam
	Revision   int  `header:"Turnout-Revision" minimum:"1" doc:"Fields of later revisions of the API stay as they are"`
	DryRun     bool `query:"dry_run" doc:"true: change nothing, and return the differences"`
	Prune      bool `query:"prune" doc:"true: remove the clusters, static nodes, rules and shared topics that a given section lacks"`
	ChangeRing bool `query:"change_ring" doc:"true: also replace the ring that a rebalance gives a cluster"`
	Body       client.Fleet
	rawRequest
}

func (a *API) applyFleet(ctx context.Context, in *applyFleetInput) (*answer[client.FleetResult], error) {
	wait, p := in.timeout()
	if p != nil {
		return nil, p
	}
	setWriteDeadline(in.writer, time.Time{}) // each step has its own limit
	defer func() { setWriteDeadline(in.writer, deadline(writeTimeout)) }()
	if a.catchUp(ctx) != nil { // "no changes" must not come from stale tables
		return nil, newProblem(http.StatusServiceUnavailable, client.CodeNoLeader,
			"the document cannot be compared without a leader; nothing was written").with("Retry-After", "1")
	}
	plan, p := a.planFleet(ctx, in)
	if p != nil {
		return nil, p
	}
	out := plan.result
	if a.opts.Assessor != nil {
		var err error
		if out.Assessment, err = a.assess(ctx, plan.listCommands(), in.DryRun, in.Force); err != nil {
			return nil, err
		}
		if !in.DryRun {
			out.Assessment = omitEmpty(out.Assessment)
		}
	}
	if in.DryRun {
		infoFrom(ctx).outcome = "dry_run"
		if rules := plan.stage.Topology().Rules; rules != plan.before.Rules && a.opts.Rules != nil {
			forecast, err := a.opts.Rules.ForecastRules(ctx, rules.List())
			if err != nil {
				return nil, err
			}
			out.Devices = &forecast
		}
	} else if out.Index, p = a.commitSteps(context.WithoutCancel(ctx), plan); p != nil {
		return nil, p
	}
	if wait > 0 && out.Index > 0 {
		out.Lagging = a.lagging(ctx, max(out.Index, a.tables.Topology().Index), wait) // with the nodes that discovery has written
	}
	return list(max(out.Index, plan.before.Index), out), nil
}

// commitSteps proposes the steps of a plan. Each is refused if somebody else has changed its record since the plan.
// Shared topics have no version, so the last write wins.
func (a *API) commitSteps(ctx context.Context, plan *fleetPlan) (index uint64, _ *problem) {
	before, steps := plan.before, plan.steps
	settingsVersion := before.Settings.Version
	var changed []fsm.ClusterName
	for i, step := range steps {
		switch c := step.command.(type) {
		case *fsm.PutCluster:
			c.IfVersion, changed = new(clusterVersion(before, c.Name)), append(changed, c.Name)
		case *fsm.RemoveCluster:
			c.IfVersion, c.Force = new(clusterVersion(before, c.Name)), c.Force && plan.in.Force
		case *fsm.ReplaceRules:
			c.IfVersion = new(before.Rules.ListVersion())
		case *fsm.PutSettings:
			c.IfVersion = new(settingsVersion)
		}
		res, p := a.propose(ctx, step.command, false)
		if p != nil {
			p.Detail = fmt.Sprintf("stopped after %d of %d writes, so apply again; at %s: %s",
				i, len(steps), step.place, p.Detail)
			p.Errors = nil
			return 0, p
		}
		if index = res.Index; step.command.Kind() == fsm.KindPutSettings {
			settingsVersion = res.Version // policy and settings share it
		}
	}
	a.awaitNodes(ctx, slices.DeleteFunc(changed, func(name fsm.ClusterName) bool {
		return !changesNodes(before.Cluster(name), a.tables.Topology().Cluster(name))
	})...)
	return index, nil
}
