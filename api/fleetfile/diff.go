package fleetfile

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
)

// Diff lists the differences between two complete fleets. For a new cluster it leaves out the given defaults.
func Diff(old, next client.Fleet, defaults client.ClusterSpec) []client.FleetChange {
	clusters := maps.Clone(next.Clusters)
	for name, spec := range clusters {
		if _, exists := old.Clusters[name]; !exists {
			clusters[name] = OmitEqual(spec, defaults)
		}
	}
	changes := diffObjects([]client.FleetChange{}, "cluster", old.Clusters, clusters)
	oldRules, oldOrder := indexRules(old.Rules)
	nextRules, nextOrder := indexRules(next.Rules)
	changes = diffObjects(changes, "rule", oldRules, nextRules)
	staying := slices.DeleteFunc(slices.Clone(oldOrder), func(name string) bool { return nextRules[name] == nil })
	if !slices.Equal(staying, nextOrder[:len(staying)]) { // more than removals, and additions at the end
		changes = appendUpdate(changes, "rules", "", map[string]any{"order": oldOrder}, map[string]any{"order": nextOrder})
	}
	changes = appendUpdate(changes, "policy", "", old.Policy, next.Policy)
	changes = appendUpdate(changes, "settings", "", old.Settings, next.Settings)
	return diffObjects(changes, "settings", indexSharedTopics(old.SharedTopics), indexSharedTopics(next.SharedTopics))
}

// indexSharedTopics returns the other fields of shared topics, by "shared topic FILTER". They count as settings, because
// released clients know no other kinds of changes.
func indexSharedTopics(topics []client.FleetSharedTopic) map[string]map[string]any {
	byFilter := map[string]map[string]any{}
	for _, s := range topics {
		name := "shared topic " + s.Filter
		byFilter[name] = map[string]any{"clusters": s.Clusters}
		if s.Credential != "" {
			byFilter[name]["credential"] = s.Credential
		}
	}
	return byFilter
}

// indexRules returns rules by their names, which it takes out of them.
func indexRules(rules []client.Rule) (byName map[string]*client.Rule, order []string) {
	byName = map[string]*client.Rule{}
	for _, r := range rules {
		byName[r.Name], order = &r, append(order, r.Name)
		r.Name = ""
	}
	return byName, order
}

func diffObjects[T any](changes []client.FleetChange, kind string, old, next map[string]T) []client.FleetChange {
	for _, name := range sortKeys(old, next) {
		before, existed := old[name]
		after, exists := next[name]
		switch {
		case !exists:
			changes = append(changes, client.FleetChange{Action: client.FleetRemove, Kind: kind, Name: name})
		case !existed:
			fields := DiffFields(nil, after)
			changes = append(changes, client.FleetChange{Action: client.FleetAdd, Kind: kind, Name: name, Fields: fields})
		default:
			changes = appendUpdate(changes, kind, name, before, after)
		}
	}
	return changes
}

func appendUpdate(changes []client.FleetChange, kind, name string, old, next any) []client.FleetChange {
	if fields := DiffFields(old, next); len(fields) > 0 {
		return append(changes, client.FleetChange{Action: client.FleetUpdate, Kind: kind, Name: name, Fields: fields})
	}
	return changes
}

// DiffFields compares two values of the admin API by their JSON. A list counts as one field.
func DiffFields(old, next any) (fields []client.FleetField) {
	before, after := flattenValue(old), flattenValue(next)
	for _, name := range sortKeys(before, after) {
		if before[name] != after[name] {
			fields = append(fields, client.FleetField{Name: name, Old: before[name], New: after[name]})
		}
	}
	return fields
}

func sortKeys[T any](a, b map[string]T) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}

// flattenValue returns the JSON of each field by its path.
func flattenValue(value any) map[string]string {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value) // plain data
	fields := map[string]string{}
	flattenJSON(fields, "", text.Bytes())
	return fields
}

func flattenJSON(fields map[string]string, path string, text []byte) {
	var members map[string]json.RawMessage
	if json.Unmarshal(text, &members) != nil || len(members) == 0 && path != "" { // tls: {} turns TLS on
		fields[strings.TrimPrefix(path, ".")] = string(text)
	}
	for name, member := range members {
		flattenJSON(fields, path+"."+name, member)
	}
}

// OmitEqual returns a value without the fields that are the same in another one.
func OmitEqual[T any](value, other T) T {
	clearEqual(reflect.ValueOf(&value).Elem(), reflect.ValueOf(other))
	return value
}

func clearEqual(value, other reflect.Value) {
	switch {
	case reflect.DeepEqual(value.Interface(), other.Interface()):
		value.SetZero()
	case value.Kind() == reflect.Struct:
		for i := range value.NumField() {
			clearEqual(value.Field(i), other.Field(i))
		}
	case value.Kind() == reflect.Pointer && !value.IsNil() && !other.IsNil():
		clone := reflect.New(value.Type().Elem()) // the caller keeps the original
		clone.Elem().Set(value.Elem())
		clearEqual(clone.Elem(), other.Elem())
		value.Set(clone)
	}
}
