package api

import (
	"cmp"
	"context"
	"net/http"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func (a *API) registerSettings() {
	register(a, RoleRead, read("get-policy", "/v1/policy", "Get the policy for unknown devices"), a.getPolicy)
	register(a, RoleAdmin, op("put-policy", http.MethodPut, "/v1/policy", "Replace the policy for unknown devices"), a.putPolicy)
	register(a, RoleRead, read("get-settings", "/v1/settings", "Get the replicated settings"), a.getSettings)
	register(a, RoleAdmin, op("patch-settings", http.MethodPatch, "/v1/settings", "Change the replicated settings; fields that are missing in the body stay as they are"), a.patchSettings)
	a.registerFleet()
}

func (a *API) getPolicy(context.Context, *struct{}) (*answer[client.Policy], error) {
	index, s := a.tables.Index(), a.tables.Topology().Settings
	return record(index, s.Version, client.Policy{
		Policy: s.Unknown.Kind, Cluster: string(s.Unknown.Cluster), Version: s.Version,
		URL: s.Unknown.URL, Fallback: s.Unknown.Fallback, TimeoutMS: s.Unknown.TimeoutMillis,
	}), nil
}

type putPolicyInput struct {
	MatchParams
	ChangeParams
	RevisionParams
	Body client.PolicyPut
}

func (a *API) putPolicy(ctx context.Context, in *putPolicyInput) (*answer[client.WriteResult], error) {
	want, p := in.version()
	if p != nil {
		return nil, p
	}
	revision := knownRevision[client.PolicyPut](ctx, in.RevisionParams)
	return a.writeMerged(ctx, mergedWrite{
		version: func(topo *fsm.Topology) uint64 { return topo.Settings.Version },
		command: func(topo *fsm.Topology, ifVersion *uint64) fsm.Command {
			return &fsm.PutSettings{Unknown: mergePolicy(topo.Settings.Unknown, in.Body, revision), IfVersion: ifVersion}
		},
	}, in.ChangeParams, want)
}

// mergePolicy returns the policy after a PUT by a client of this revision. Another kind of policy keeps nothing.
func mergePolicy(stored fsm.Policy, sent client.PolicyPut, revision int) *fsm.Policy {
	if sent.Policy == stored.Kind {
		later := client.PolicyPut{URL: stored.URL, Fallback: stored.Fallback, TimeoutMS: stored.TimeoutMillis}
		sent = keepLaterFields(sent, later, revision)
	}
	policy := &fsm.Policy{
		Kind: sent.Policy, Cluster: fsm.ClusterName(sent.Cluster), URL: sent.URL, Fallback: sent.Fallback, TimeoutMillis: sent.TimeoutMS,
	}
	if policy.Kind == fsm.PolicyAsk && policy.Fallback == "" {
		policy.Fallback = fsm.FallbackLater
	}
	return policy
}

func (a *API) getSettings(context.Context, *struct{}) (*answer[client.Settings], error) {
	index, topo := a.tables.Index(), a.tables.Topology()
	s := topo.Settings
	return record(index, s.Version, client.Settings{
		ClusterID: s.ClusterID, Identity: s.Identity, Version: s.Version, Closing: closingJSON(s.Closing), Expiry: expiryJSON(topo),
		Topics: topicsJSON(topo), Rebalance: rebalanceSettingsJSON(topo),
	}), nil
}

func expiryJSON(topo *fsm.Topology) client.ExpirySettings {
	s := topo.Settings.Expiry
	days, ok := s.After()
	return client.ExpirySettings{Days: uint32(days), Never: !ok, PerDay: uint32(s.Cap()), Day: uint32(topo.Day)}
}

func closingJSON(s fsm.ClosingSettings) client.ClosingSettings {
	return client.ClosingSettings{PerSecond: cmp.Or(s.PerSecond, fsm.DefaultClosePerSecond), Stopped: s.Stopped}
}

type patchSettingsInput struct {
	MatchParams
	ChangeParams
	Body client.SettingsPatch
}

func (a *API) patchSettings(ctx context.Context, in *patchSettingsInput) (*answer[client.WriteResult], error) {
	want, p := in.version()
	if p != nil {
		return nil, p
	}
	closing, expiry := in.Body.Closing, in.Body.Expiry
	if in.Body.Identity == nil && in.Body.DeviceTopics == nil && in.Body.OtherTopics == nil &&
		rebalanceChangeFrom(in.Body.Rebalance) == nil &&
		(closing == nil || *closing == client.ClosingPatch{}) && (expiry == nil || *expiry == client.ExpiryPatch{}) {
		return nil, unprocessable("body", "must have at least one field to change")
	}
	if in.Body.Identity != nil && a.opts.CheckIdentity(*in.Body.Identity) != nil {
		return nil, unprocessable("body.identity", identityRule)
	}
	cmd := settingsFrom(&in.Body)
	cmd.IfVersion = want
	return a.change(ctx, cmd, in.ChangeParams, a.tables.Topology().Settings.Version, want != nil)
}

const identityRule = "must be a template of {client_id}, {username}, {password_hmac} and {certificate_cn}, " +
	`with other text between them; {client_id before "|"} and {username after "@"} take a part of a value`

// settingsFrom returns the command for a change of settings.
func settingsFrom(patch *client.SettingsPatch) *fsm.PutSettings {
	closing, expiry := patch.Closing, patch.Expiry
	cmd := &fsm.PutSettings{Identity: patch.Identity, Force: patch.Force, Rebalance: rebalanceChangeFrom(patch.Rebalance)}
	copyTopics(cmd, patch)
	if closing != nil {
		cmd.Closing = &fsm.ClosingChange{PerSecond: closing.PerSecond, Stopped: closing.Stopped}
	}
	if expiry != nil && *expiry != (client.ExpiryPatch{}) {
		cmd.Expiry = &fsm.ExpiryChange{Days: expiry.Days, Never: expiry.Never, PerDay: expiry.PerDay}
	}
	return cmd
}
