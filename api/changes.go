package api

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func (a *API) registerChanges() {
	register(a, RoleRead, read("list-changes", "/v1/changes", "List what operators changed in the tables, the newest change first; all gateways have the same list of the last 10 000"), a.listChanges)
}

type listChangesInput struct {
	Since   string `query:"since" doc:"Only changes in this time before now, for example 12h"`
	By      string `query:"by" doc:"Name of the token"`
	Device  string `query:"device" doc:"Device key. Also lists the moves that took the device, with its own places as values, restores, and changes of many devices whose keys may include it"`
	Cluster string `query:"cluster" doc:"Name of a broker cluster, present or former"`
	Limit   int    `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"Most items of one page"`
	Cursor  string `query:"cursor" maxLength:"20" doc:"next_cursor of the page before"`
}

func (a *API) listChanges(_ context.Context, in *listChangesInput) (*answer[client.ChangePage], error) {
	var since int64
	switch d, p := parseSince(in.Since); {
	case p != nil:
		return nil, p
	case d > 0:
		since = a.now().Add(-d).UnixMilli()
	}
	var before uint64
	if in.Cursor != "" {
		var err error
		if before, err = strconv.ParseUint(in.Cursor, 10, 64); err != nil || before == 0 {
			return nil, unprocessable("query.cursor", "must be the next_cursor of a page")
		}
	}
	index := a.tables.Index()
	out := client.ChangePage{Items: []client.Change{}}
	device := deviceChanges{key: fsm.DeviceKey(in.Device)}
	if in.Device != "" {
		device.history = a.tables.DeviceHistory(device.key)
		out.Incomplete = device.explainGaps()
	}
	for c := range a.tables.ChangesBefore(before) {
		if c.Author.Millis < since || in.By != "" && c.Author.Token != in.By || in.Device != "" && !device.narrowChange(&c) ||
			in.Cluster != "" && !ConcernsCluster(&c, in.Cluster) {
			continue
		}
		if len(out.Items) == in.Limit {
			out.NextCursor = strconv.FormatUint(out.Items[in.Limit-1].ID, 10)
			break
		}
		item := ChangeJSON(&c)
		item.Possibly = c.Devices != nil && c.Devices.First < device.key && device.key < c.Devices.Last
		out.Items = append(out.Items, item)
	}
	return list(index, out), nil
}

// ConcernsDevice reports whether a change is about a device, or about many that may include it.
func ConcernsDevice(c *fsm.Change, key fsm.DeviceKey) bool {
	return c.Device == key || c.Devices != nil && c.Devices.First <= key && key <= c.Devices.Last
}

// ConcernsCluster reports whether a change is about a cluster, or sends devices there or away.
func ConcernsCluster(c *fsm.Change, name string) bool {
	return string(c.Cluster) == name || slices.ContainsFunc(c.Values, func(v fsm.ChangedValue) bool {
		return v.Name == "cluster" && (v.Old == name || v.New == name || v.Omitted == fsm.OmittedVarious)
	})
}

// ChangeJSON is an entry of the history as the API gives it.
func ChangeJSON(c *fsm.Change) client.Change {
	out := client.Change{
		ID: c.Seq, Time: time.UnixMilli(c.Author.Millis).UTC(), By: c.Author.Token, From: c.Author.Address, RequestID: c.Author.Request, Operation: c.Operation,
		Device: string(c.Device), Cluster: string(c.Cluster), Node: string(c.Node), Gateway: string(c.Gateway), Name: c.Name,
		Values: make([]client.ChangedValue, len(c.Values)), MoreValues: c.More,
	}
	for i, v := range c.Values {
		if v.Name == "blocked_until" {
			v.Old, v.New = formatUnixTime(v.Old), formatUnixTime(v.New)
		}
		out.Values[i] = client.ChangedValue(v)
	}
	if d := c.Devices; d != nil {
		out.Devices = &client.ChangedDevices{New: d.New, Moved: d.Moved, Changed: d.Changed, Removed: d.Removed, First: string(d.First), Last: string(d.Last)}
	}
	return out
}

// formatUnixTime writes seconds since 1970 as RFC 3339, and leaves other text as it is.
func formatUnixTime(text string) string {
	seconds, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return text
	}
	return time.Unix(seconds, 0).UTC().Format(time.RFC3339)
}

// author says for the history of changes who sent a request. It returns nil while some gateways do not know that history.
func (a *API) author(ctx context.Context) *fsm.Author {
	info := infoFrom(ctx)
	if info == nil || a.tables.Topology().Features.Allowed() < fsm.FeaturesSecond {
		return nil
	}
	author := AuthorOf(ctx)
	return &author
}

// AuthorOf says who sent the request that a context belongs to.
func AuthorOf(ctx context.Context) fsm.Author {
	info := infoFrom(ctx)
	if info == nil {
		return fsm.Author{}
	}
	return fsm.Author{
		Token: authorText(info.token), Address: authorText(info.from), Millis: info.start.UnixMilli(), Request: info.id,
	}
}

// authorText makes a text one that a command may have. Names of tokens may have any character.
func authorText(s string) string {
	s = strings.Map(func(r rune) rune {
		if r < 0x20 || r == 0x7f {
			return '\uFFFD'
		}
		return r
	}, s)
	return cut(s, fsm.MaxAuthorBytes-len("…"))
}

// recorded has a command written into the history of changes. All parts of a request are one entry there.
func (a *API) recorded(ctx context.Context, cmd fsm.Command, parts bool) fsm.Command {
	author := a.author(ctx)
	if author == nil {
		return cmd
	}
	author.Parts = parts
	return fsm.Record(*author, cmd)
}
