package api

import (
	"cmp"
	"context"
	"encoding/base64"
	"net/http"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// The kinds of findings about a change of one device.
const (
	// A warning that a change of one device should end its connection, but closing is stopped.
	kindClosingStopped = "closing_stopped"
	// A warning that several tenants use the key that is to be blocked.
	kindTenantsBlocked = "tenants_blocked"
)

// DevicePath is the part of a path that names a device.
type DevicePath struct {
	Key string `path:"key" doc:"Device key, percent-encoded byte for byte"`
}

// key returns the device key of the path.
func (p *DevicePath) key() (fsm.DeviceKey, *problem) {
	key := fsm.DeviceKey(p.Key)
	if !key.Valid() {
		return "", refuseKey("path.key", key)
	}
	return key, nil
}

// refuseKey explains an invalid key. A device whose key is too long may be connected all the same.
func refuseKey(field string, key fsm.DeviceKey) *problem {
	text := "must be 1 to 256 bytes of UTF-8"
	if len(key) > fsm.MaxKeyBytes {
		text += "; a device with a longer key has no record: to lock it out, revoke its credentials, " +
			"and close its connection by the ID in turnout connection list"
	}
	return unprocessable(field, text)
}

func (a *API) registerDevices() {
	const path = "/v1/devices/{key}"
	a.sortedLists = make(chan struct{}, maxSortedLists)
	list := read("list-devices", "/v1/devices", "List devices page by page, optionally filtered by prefix, other text, cluster, node or block")
	list.Description = "Unsorted, the order is the same on every gateway, but not alphabetical. A page then scans at most " +
		"200,000 records, so it can be empty and still have a next_cursor. To list millions, leave out order " +
		"and connected."
	register(a, RoleRead, list, a.listDevices)
	register(a, RoleRead, read("get-device", path, "Get the record of a device"), a.getDevice)
	register(a, RoleOperate, op("put-device", http.MethodPut, path, "Replace a device's settings; fields that are missing in the body are cleared"), a.putDevice)
	register(a, RoleOperate, op("patch-device", http.MethodPatch, path, "Change some of a device's settings; fields that are missing in the body stay as they are"), a.patchDevice)
	register(a, RoleOperate, op("delete-device", http.MethodDelete, path, "Delete the record of a device"), a.deleteDevice)
}

// FilterParams choose devices.
type FilterParams struct {
	Prefix   string `query:"prefix" maxLength:"256" doc:"Beginning of the device key"`
	Contains string `query:"contains" maxLength:"256" doc:"Text anywhere in the device key"`
	Cluster  string `query:"cluster" doc:"Name of the cluster in the record"`
	Node     string `query:"node" doc:"Name of the node that the device is pinned or bound to; needs cluster"`
	Blocked  string `query:"blocked" enum:"true,false" doc:"Only blocked devices, or only the others"`
}

func (a *API) filter(p *FilterParams) (fsm.DeviceFilter, *problem) {
	f := fsm.DeviceFilter{Prefix: fsm.DeviceKey(p.Prefix), Contains: fsm.DeviceKey(p.Contains)}
	if p.Cluster != "" {
		c := a.tables.Topology().Cluster(fsm.ClusterName(p.Cluster))
		if c == nil {
			return f, unprocessable("query.cluster", "no such cluster")
		}
		f.Cluster = c.ID
		if p.Node != "" {
			n, ok := c.NodeByName(fsm.NodeName(p.Node))
			if !ok {
				return f, unprocessable("query.node", "no such node in this cluster")
			}
			f.Node = n.ID
		}
	} else if p.Node != "" {
		return f, unprocessable("query.node", "needs cluster, because node names are only unique within a cluster")
	}
	if p.Blocked != "" {
		blocked := p.Blocked == "true"
		f.Blocked = &blocked
	}
	return f, nil
}

type listDevicesInput struct {
	FilterParams
	Limit  int    `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"Most items of one page"`
	Cursor string `query:"cursor" maxLength:"400" doc:"next_cursor of the page before"`

	Order     string `query:"order" enum:"asc,desc" doc:"Sort by the bytes of the key, and count all matches. Each page then reads all records"`
	Connected bool   `query:"connected" doc:"true: only connected devices; order defaults to asc"`
}

func (a *API) listDevices(ctx context.Context, in *listDevicesInput) (*answer[client.DevicePage], error) {
	f, p := a.filter(&in.FilterParams)
	if p != nil {
		return nil, p
	}
	after, p := parseCursor(in.Cursor)
	if p != nil {
		return nil, p
	}
	// The cursor of an unsorted page can be the key of a device that a limited caller must not see.
	if s := scopeFrom(ctx); in.Order != "" || in.Connected || s.limited() {
		place := fsm.Place{Cluster: f.Cluster, Node: f.Node}
		f.Cluster, f.Node = 0, 0
		keys := fsm.KeyRange{After: after, Descending: in.Order == "desc", Limit: in.Limit}
		return a.listSortedDevices(ctx, KeyQuery{Filter: f, Place: place, Range: keys, Scope: s}, in.Connected)
	}
	index := a.tables.Index()
	page, next := a.tables.Devices(after, in.Limit, f)
	topo := a.tables.Topology()
	out := client.DevicePage{Items: make([]client.Device, len(page))}
	for i, d := range page {
		out.Items[i] = deviceJSON(topo, d)
	}
	if next != "" {
		out.NextCursor = base64.RawURLEncoding.EncodeToString([]byte(next))
	}
	return list(index, out), nil
}

// parseCursor returns the key behind which a page begins.
func parseCursor(s string) (fsm.DeviceKey, *problem) {
	if s == "" {
		return "", nil
	}
	b, err := base64.RawURLEncoding.Strict().DecodeString(s)
	if key := fsm.DeviceKey(b); err == nil && key.Valid() {
		return key, nil
	}
	return "", unprocessable("query.cursor", "must be the next_cursor of a page")
}

func (a *API) getDevice(_ context.Context, in *DevicePath) (*answer[client.Device], error) {
	key, p := in.key()
	if p != nil {
		return nil, p
	}
	index := a.tables.Index()
	d, ok := a.tables.Device(key)
	if !ok {
		return nil, refusal(fsm.NewError(fsm.CodeNotFound, "key", "no such device"), false)
	}
	out := deviceJSON(a.tables.Topology(), d)
	out.Moves = a.describeMoves(key)
	return record(index, d.Version, out), nil
}

type putDeviceInput struct {
	DevicePath
	CreateParams
	ChangeParams
	Body client.DevicePut
}

func (a *API) putDevice(ctx context.Context, in *putDeviceInput) (*answer[client.WriteResult], error) {
	cluster, pin := fsm.ClusterName(in.Body.Cluster), fsm.NodeName(in.Body.Pin)
	change := fsm.DeviceChange{Cluster: &cluster, Pin: &pin, PinStrict: &in.Body.PinStrict, Blocked: &in.Body.Blocked}
	return a.changeDevice(ctx, &in.DevicePath, &in.CreateParams, in.ChangeParams, change, in.Body.Close)
}

type patchDeviceInput struct {
	DevicePath
	CreateParams
	ChangeParams
	Body client.DevicePatch
}

func (a *API) patchDevice(ctx context.Context, in *patchDeviceInput) (*answer[client.WriteResult], error) {
	b := &in.Body
	var blockEnd fsm.UnixTime
	if b.BlockSeconds > 0 {
		if b.Blocked == nil || !*b.Blocked {
			return nil, unprocessable("body.block_seconds", "needs blocked to be true")
		}
		blockEnd = fsm.UnixTime(time.Now().Unix()) + fsm.UnixTime(b.BlockSeconds) + 1 // never shorter than asked
	}
	if b.Cluster == nil && b.Pin == nil && b.PinStrict == nil && b.Blocked == nil && b.Close == nil {
		return nil, unprocessable("body", "must have at least one field to change")
	}
	return a.changeDevice(ctx, &in.DevicePath, &in.CreateParams, in.ChangeParams, fsm.DeviceChange{
		Cluster: (*fsm.ClusterName)(b.Cluster), Pin: (*fsm.NodeName)(b.Pin), PinStrict: b.PinStrict, Blocked: b.Blocked,
		BlockedUntil: blockEnd,
	}, b.Close)
}

func (a *API) changeDevice(ctx context.Context, path *DevicePath, cond *CreateParams, wp ChangeParams, change fsm.DeviceChange, order *client.CloseOrder) (*answer[client.WriteResult], error) {
	key, p := path.key()
	if p != nil {
		return nil, p
	}
	want, p := cond.version()
	if p != nil {
		return nil, p
	}
	change.Key, change.IfVersion = key, want
	cmd := &fsm.PutDevices{Changes: []fsm.DeviceChange{change}}
	if cmd.Close, p = closeOrder(order); p != nil {
		return nil, p
	}
	old, _ := a.tables.Device(key)
	out, err := a.change(ctx, cmd, wp, old.Version, want != nil)
	if err != nil {
		return nil, err
	}
	if order != nil && order.Mode != "next_connect" && a.tables.Topology().Settings.Closing.Stopped {
		addDeviceWarning(&out.Body, kindClosingStopped, "the device keeps any connection, because closing is stopped on all gateways",
			`an admin ends that with "turnout settings set --resume-closing"`)
	}
	if change.Blocked != nil && *change.Blocked && old.Others.Shared() {
		addDeviceWarning(&out.Body, kindTenantsBlocked, "several tenants use this key, and the block refuses them all",
			"to lock out only one, revoke its login at its broker")
	}
	return out, nil
}

func addDeviceWarning(to *client.WriteResult, kind, message, remedy string) {
	to.Assessment = cmp.Or(to.Assessment, &client.Assessment{})
	to.Assessment.Findings = append(to.Assessment.Findings, client.Finding{
		Kind: kind, Severity: client.SeverityWarning, Count: 1, Unit: "device", Message: message, Remedy: remedy,
	})
}

// closeOrder reads an order to close sessions; nil stays nil.
func closeOrder(o *client.CloseOrder) (*fsm.CloseOrder, *problem) {
	if o == nil {
		return nil, nil
	}
	mode, ok := fsm.ParseCloseMode(o.Mode)
	if !ok {
		return nil, unprocessable("body.close.mode", "must be next_connect, close or disconnect")
	}
	return &fsm.CloseOrder{Mode: mode, PerSecond: o.PerSecond}, nil
}

type deleteDeviceInput struct {
	DevicePath
	MatchParams
	ChangeParams
}

func (a *API) deleteDevice(ctx context.Context, in *deleteDeviceInput) (*answer[client.WriteResult], error) {
	key, p := in.key()
	if p != nil {
		return nil, p
	}
	want, p := in.version()
	if p != nil {
		return nil, p
	}
	old, _ := a.tables.Device(key)
	return a.change(ctx, &fsm.RemoveDevices{Keys: []fsm.DeviceKey{key}, IfVersion: want}, in.ChangeParams, old.Version, want != nil)
}

// findBlockEnd returns the zero time unless the device has a timed block.
func findBlockEnd(d *fsm.Device) time.Time {
	if d.BlockedUntil == 0 {
		return time.Time{}
	}
	return time.Unix(int64(d.BlockedUntil), 0).UTC()
}

func deviceJSON(topo *fsm.Topology, d fsm.Device) client.Device {
	c := topo.ClusterByID(d.Cluster)
	out := client.Device{
		Key: string(d.Key), Origin: d.Origin.String(), PinStrict: d.PinStrict, Blocked: d.Blocked, Version: d.Version,
		Pin: NodeRef(c, d.Pin), Binding: NodeRef(c, d.Binding), BlockedUntil: findBlockEnd(&d),
	}
	if c != nil {
		out.Cluster = string(c.Name)
	}
	if d.Binding != 0 {
		days := uint32(topo.Day - d.Seen) // wraps as days do
		out.SeenDaysAgo = &days
	}
	if d.Enforce != fsm.CloseNextConnect {
		out.Enforce = &client.CloseOrder{Mode: d.Enforce.String(), PerSecond: d.Pace.PerSecond()}
	}
	for _, h := range d.Others.All() {
		if c := topo.ClusterByID(h.Cluster); c != nil && h.Tenant.Known() {
			home := client.TenantHome{Cluster: string(c.Name), Binding: NodeRef(c, h.Node)}
			if r := topo.RuleOf(h.Tenant); r != nil {
				home.Rule = string(r.Name)
			}
			out.Shared = cmp.Or(out.Shared, &client.SharedKey{})
			out.Shared.Others = append(out.Shared.Others, home)
		}
	}
	return out
}

// NodeRef names a node of the cluster c, which may be nil. It returns nil for id 0.
func NodeRef(c *fsm.Cluster, id fsm.NodeID) *client.NodeRef {
	if id == 0 {
		return nil
	}
	if c != nil {
		if n, ok := c.Node(id); ok {
			return &client.NodeRef{ID: uint32(id), Name: string(n.Name)}
		}
	}
	return &client.NodeRef{ID: uint32(id), Gone: true}
}
