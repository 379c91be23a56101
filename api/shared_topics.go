package api

import (
	"context"
	"net/http"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// SharedTopics knows how the shared topics are doing on all gateways.
type SharedTopics interface {
	// ListSharedTopics returns within seconds, whatever the gateways do.
	ListSharedTopics(ctx context.Context) client.SharedTopicList
}

// SharedTopicPath is the part of a path that names a shared topic.
type SharedTopicPath struct {
	Filter string `path:"filter" doc:"Topic filter, percent-encoded: groups/# is groups%2F%23"`
}

func (a *API) registerSharedTopics() {
	const path = "/v1/shared-topics/{filter}"
	register(a, RoleRead, read("list-shared-topics", "/v1/shared-topics", "List the topics whose messages cross brokers"),
		func(ctx context.Context, _ *struct{}) (*answer[client.SharedTopicList], error) {
			return list(a.tables.Index(), a.listSharedTopics(ctx)), nil
		})
	register(a, RoleRead, read("get-shared-topic", path, "Get a shared topic with its members"), a.getSharedTopic)
	share := op("share-topic", http.MethodPut, path,
		"Share a filter, change it or restart it; missing fields keep their values")
	share.Description = shareTopicDescription
	register(a, RoleAdmin, share, a.shareTopic)
	register(a, RoleAdmin, op("unshare-topic", http.MethodDelete, path, "End the sharing of a filter"), a.unshareTopic)
}

func (a *API) listSharedTopics(ctx context.Context) client.SharedTopicList {
	if a.opts.SharedTopics != nil {
		return a.opts.SharedTopics.ListSharedTopics(ctx)
	}
	out, topo := client.SharedTopicList{Items: []client.SharedTopic{}}, a.tables.Topology()
	for _, s := range topo.SharedTopics {
		item := client.SharedTopic{
			Filter: s.Filter, Credential: s.Credential, State: "unknown", Problem: s.Stopped,
			Clusters: []string{}, Members: []client.SharedTopicMember{},
		}
		for _, name := range s.Clusters {
			item.Clusters = append(item.Clusters, string(name))
		}
		for _, leg := range topo.LegsOf(s.Clusters) {
			item.Members = append(item.Members, client.SharedTopicMember{Name: topo.LegName(leg)})
		}
		out.Items = append(out.Items, item)
	}
	return out
}

func (a *API) getSharedTopic(ctx context.Context, in *SharedTopicPath) (*answer[client.SharedTopic], error) {
	index := a.tables.Index()
	for _, s := range a.listSharedTopics(ctx).Items {
		if s.Filter == in.Filter {
			return list(index, s), nil
		}
	}
	return nil, fsm.NewError(fsm.CodeNotFound, "filter", "this filter is not shared")
}

type shareTopicInput struct {
	SharedTopicPath
	ChangeParams
	Body client.SharedTopicSpec
}

func (a *API) shareTopic(ctx context.Context, in *shareTopicInput) (*answer[client.ShareResult], error) {
	if _, p := in.timeout(); p != nil {
		return nil, p
	}
	// Stale tables could lack the filter, and its clusters would then become all.
	if in.Body.Clusters == nil || in.Body.Credential == nil {
		if a.catchUp(ctx) != nil {
			return nil, fsm.ErrNoLeader
		}
	}
	cmd := mergeShare(a.tables.Topology(), in.Filter, in.Body)
	if err := cmd.Validate(); err != nil {
		return nil, err
	}
	res, err := a.change(ctx, cmd, in.ChangeParams, 0, false)
	if err != nil {
		return nil, err
	}
	topo := a.tables.Topology()
	out := client.ShareResult{WriteResult: res.Body, Clusters: []string{}, Brokers: len(topo.LegsOf(cmd.Clusters))}
	for _, c := range topo.Clusters {
		if c.Name.In(cmd.Clusters) {
			out.Clusters = append(out.Clusters, string(c.Name))
		}
	}
	return list(res.Index, out), nil
}

// mergeShare returns the command for a request. What the request leaves out stays as it is.
func mergeShare(topo *fsm.Topology, filter string, sent client.SharedTopicSpec) *fsm.PutSharedTopic {
	cmd := &fsm.PutSharedTopic{Filter: filter, Clusters: []fsm.ClusterName{fsm.AllClusters}}
	if stored := topo.SharedTopic(filter); stored != nil {
		cmd.Clusters, cmd.Credential = stored.Clusters, stored.Credential
	}
	setTo(&cmd.Credential, sent.Credential)
	if len(sent.Clusters) > 0 {
		cmd.Clusters = nil
		for _, name := range slices.Compact(slices.Sorted(slices.Values(sent.Clusters))) {
			cmd.Clusters = append(cmd.Clusters, fsm.ClusterName(name))
		}
	}
	return cmd
}

type unshareTopicInput struct {
	SharedTopicPath
	ChangeParams
}

func (a *API) unshareTopic(ctx context.Context, in *unshareTopicInput) (*answer[client.WriteResult], error) {
	return a.change(ctx, &fsm.RemoveSharedTopic{Filter: in.Filter}, in.ChangeParams, 0, false)
}

const shareTopicDescription = `The filter is one percent-encoded segment of the path: groups/# is groups%2F%23.
By default, a new filter joins all clusters, also future ones, with the login of each cluster's channel. An empty object
never widens an existing filter. The answer names the present clusters, and counts their brokers.

Before a write and in a dry run, the gateway logs in at each broker and subscribes. It does not test the right to
publish. If a broker refuses, or the gateway cannot read the credential, the finding share_refused blocks the change
with 409, unless you force it. Two findings only warn: share_not_tried, if a broker cannot be reached within 4 s, and
share_only_receives, if it lacks MQTT 5.`
