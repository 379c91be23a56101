package api

import (
	"context"
	"encoding/json"
	"net/http"
	"reflect"
	"strconv"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// A PUT resets the fields that its body leaves out. But an older client leaves out fields because it does not know them,
// and these must stay as they are. This file tells the two apart; see client.Revision.

// RevisionParams let a client say which fields it knows.
type RevisionParams struct {
	Revision int `header:"Turnout-Revision" minimum:"1" doc:"Revision of the API that the client knows. Fields of later revisions stay as they are. Without it: the latest revision of which the body has a field"`
}

// knownRevision returns the revision of the client whose request has a body of type T.
func knownRevision[T any](ctx context.Context, p RevisionParams) int {
	return max(p.Revision, findLatestRevision(infoFrom(ctx).body, reflect.TypeFor[T]()))
}

// fieldRevision returns the revision that introduced a field.
func fieldRevision(f reflect.StructField) int {
	since, _ := strconv.Atoi(f.Tag.Get("since"))
	return max(1, since)
}

// findLatestRevision returns the latest revision of the fields in a JSON value of type t. Empty fields count too.
func findLatestRevision(value []byte, t reflect.Type) int {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	latest := 1
	var items []json.RawMessage
	if t.Kind() == reflect.Slice && json.Unmarshal(value, &items) == nil {
		for _, item := range items {
			latest = max(latest, findLatestRevision(item, t.Elem()))
		}
	}
	var members map[string]json.RawMessage
	if t.Kind() != reflect.Struct || json.Unmarshal(value, &members) != nil {
		return latest
	}
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if member, sent := members[name]; sent {
			latest = max(latest, fieldRevision(f), findLatestRevision(member, f.Type))
		}
	}
	return latest
}

// keepLaterFields returns sent with the stored values of all fields that came after a revision. A nested object that
// the client knows and left out is removed as a whole.
func keepLaterFields[T any](sent, stored T, revision int) T {
	copyLaterFields(reflect.ValueOf(&sent).Elem(), reflect.ValueOf(stored), revision)
	return sent
}

func copyLaterFields(to, from reflect.Value, revision int) {
	switch {
	case to.Kind() == reflect.Pointer && !to.IsNil() && !from.IsNil():
		clone := reflect.New(to.Type().Elem()) // a retry needs the request as it was sent
		clone.Elem().Set(to.Elem())
		to.Set(clone)
		copyLaterFields(clone.Elem(), from.Elem(), revision)
	case to.Kind() == reflect.Struct:
		for i := range to.NumField() {
			if fieldRevision(to.Type().Field(i)) > revision {
				to.Field(i).Set(from.Field(i))
			} else {
				copyLaterFields(to.Field(i), from.Field(i), revision)
			}
		}
	}
}

// mergedWrite is a write whose command takes values from the stored record.
type mergedWrite struct {
	version func(*fsm.Topology) uint64 // of the record, 0 if there is none
	command func(topo *fsm.Topology, ifVersion *uint64) fsm.Command
}

// writeMerged guards the command by the version that it was made from, so it never writes outdated values back. want is
// the version that the client expects. Without one, a lost race is retried.
func (a *API) writeMerged(ctx context.Context, m mergedWrite, p ChangeParams, want *uint64) (*answer[client.WriteResult], error) {
	bounded, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	if want != nil && *want > m.version(a.tables.Topology()) { // the client may have read it from another gateway
		if _, err := a.opts.Freshness.Barrier(bounded); err != nil {
			return nil, fsm.ErrNoLeader
		}
	}
	for bounded.Err() == nil {
		topo := a.tables.Topology()
		version := m.version(topo)
		if want != nil {
			return a.change(ctx, m.command(topo, want), p, version, true)
		}
		// A proposal returns a refusal once this gateway has applied it, so the next round sees the newer record.
		res, err := a.change(ctx, m.command(topo, &version), p, version, false)
		if err == nil || refusal(err, false).Code != client.CodeConflict || a.tables.Topology() == topo {
			return res, err
		}
	}
	return nil, newProblem(http.StatusConflict, client.CodeConflict, "others keep changing the record; nothing was written")
}
