package api

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func errNoDevice() error { return fsm.NewError(fsm.CodeNotFound, "key", "no such device") }

// findOwnRecord returns a record as the caller may see it.
func (a *API) findOwnRecord(ctx context.Context, key fsm.DeviceKey) (fsm.Device, bool) {
	d, _ := a.tables.Device(key)
	return scopeFrom(ctx).narrowDevice(a.tables.Topology(), d)
}

// ownsWholeKey reports whether all tenants of a record are within the scope.
func (s scope) ownsWholeKey(topo *fsm.Topology, d fsm.Device) bool {
	for _, home := range d.Others.All() {
		if topo.ClusterByID(home.Cluster) != nil && !s.allowsID(topo, home.Cluster) {
			return false
		}
	}
	return s.allowsID(topo, d.Cluster)
}

func (a *API) listOwnDevices(ctx context.Context, in *listDevicesInput) (*answer[client.DevicePage], error) {
	if p := checkClusterParam(ctx, in.Cluster); p != nil {
		return nil, p
	}
	return a.listDevices(ctx, in) // it narrows each record before it counts
}

// getOwnDevice leaves out the device's moves, because they name other clusters.
func (a *API) getOwnDevice(ctx context.Context, in *DevicePath) (*answer[client.Device], error) {
	key, p := in.key()
	if p != nil {
		return nil, p
	}
	index := a.tables.Index()
	d, ok := a.findOwnRecord(ctx, key)
	if !ok {
		return nil, errNoDevice()
	}
	return record(index, d.Version, deviceJSON(a.tables.Topology(), d)), nil
}

func (a *API) blockOwnDevice(ctx context.Context, in *patchDeviceInput) (*answer[client.WriteResult], error) {
	if b := in.Body; b.Blocked == nil || b != (client.DevicePatch{Blocked: b.Blocked, BlockSeconds: b.BlockSeconds, Close: b.Close}) {
		return nil, refuseLimited("change more of a device than its block")
	}
	key, p := in.key()
	if p != nil {
		return nil, p
	}
	want, p := in.CreateParams.version()
	if p != nil {
		return nil, p
	}
	a.catchUpBriefly(ctx)
	if err := a.checkDeviceRole(ctx, in.Key, scopeFrom(ctx)); err != nil {
		return nil, err
	}
	d, _ := a.tables.Device(key)
	s, topo := scopeFrom(ctx), a.tables.Topology()
	if _, ok := s.narrowDevice(topo, d); !ok {
		return nil, errNoDevice()
	}
	live, err := a.opts.Sessions.ListSessions(ctx, SessionQuery{Key: key, Limit: maxFound})
	if err != nil {
		return nil, err
	}
	if !s.ownsWholeKey(topo, d) || slices.ContainsFunc(live.Items, s.hidesSession) || a.mayNameApplication(ctx, key) {
		// A block holds for all tenants, and for applications.
		return nil, refuseLimited("block or unblock this key; ask an operator of all clusters")
	}
	if want != nil && *want != d.Version {
		return nil, refusal(fsm.NewError(fsm.CodeConflict, "version", "the device has another version"), true)
	}
	in.IfMatch = etag(d.Version) // the write fails if the device leaves the scope meanwhile
	return a.patchDevice(ctx, in)
}

// mayNameApplication reports whether some identity template would give this key to a connected or persistent application.
func (a *API) mayNameApplication(ctx context.Context, key fsm.DeviceKey) bool {
	parts := append(strings.Split(string(key), "/"), string(key))
	return slices.ContainsFunc(a.listApplications(ctx, "").Items, func(x client.Application) bool {
		hasBoth := x.User != "" && strings.Contains(string(key), x.User) && strings.Contains(string(key), x.ClientID)
		return hasBoth || x.User == string(key) || slices.Contains(parts, x.ClientID)
	})
}

// checkDeviceRole refuses a device that is outside the scope s, but that the caller may read through another group.
// Calling it missing or offline would be false.
func (a *API) checkDeviceRole(ctx context.Context, key string, s scope) error {
	d, _ := a.tables.Device(fsm.DeviceKey(key))
	readable, _ := scopeForRole(ctx, RoleRead)
	_, sees := readable.narrowDevice(a.tables.Topology(), d)
	if _, allowed := s.narrowDevice(a.tables.Topology(), d); d.Cluster != 0 && sees && !allowed {
		return refuseLimited("do this in the cluster of this device, where you have a lower role")
	}
	return nil
}

// explainOwnRoute gives the decision without its steps, which name the rules and clusters of others.
func (a *API) explainOwnRoute(ctx context.Context, in *explainInput) (*answer[client.Explanation], error) {
	whole, err := a.explainRoute(ctx, in)
	if err != nil {
		return nil, err
	}
	e, key := whole.Body, in.Key
	if e.DerivedKey != nil {
		key = *e.DerivedKey
	}
	out := client.Explanation{Key: e.Key, DerivedKey: e.DerivedKey, Index: e.Index, Nodes: []client.ExplainNode{}}
	d, own := a.findOwnRecord(ctx, fsm.DeviceKey(key))
	out.Verdict, out.Reason, out.Recorded = "unknown", "limited_access", own
	switch {
	case !own:
		out.Detail = "Your clusters have no record of this device."
	case d.Blocked:
		out.Verdict, out.Reason, out.Detail = e.Verdict, e.Reason, "The record of this device says that it is blocked."
	case e.Cluster == "":
		out.Verdict, out.Reason, out.Detail = e.Verdict, e.Reason, "The gateway refuses the device."
	case scopeFrom(ctx).allows(e.Cluster):
		out.Verdict, out.Reason, out.Cluster, out.Nodes, out.WouldBind = e.Verdict, e.Reason, e.Cluster, e.Nodes, e.WouldBind
		out.Detail = fmt.Sprintf("The gateway chooses the cluster %q.", e.Cluster)
	default:
		out.Detail = "What is known here does not lead to your clusters. The listener or user name of the connection may."
	}
	out.Steps = []string{out.Detail}
	return list(e.Index, out), nil
}
