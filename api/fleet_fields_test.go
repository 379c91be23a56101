package api

import (
	"bytes"
	"reflect"
	"strconv"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/fleetfile"
	"github.com/turnout-mqtt/turnout/fsm"
)

// fillFields gives every field a value of its own.
func fillFields(v reflect.Value, count *int) {
	switch *count++; v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillFields(v.Elem(), count)
	case reflect.Struct:
		for _, field := range v.Fields() {
			fillFields(field, count)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillFields(v.Index(0), count)
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fillFields(key, count)
		fillFields(value, count)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case reflect.String:
		v.SetString("0" + strconv.Itoa(*count))
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(*count).Convert(v.Type()))
	}
}

// findZeroFields returns the paths of the fields without a value.
func findZeroFields(v reflect.Value, path string) (found []string) {
	if v.IsZero() {
		return []string{path}
	}
	if v = reflect.Indirect(v); v.Kind() == reflect.Struct {
		for field, value := range v.Fields() {
			found = append(found, findZeroFields(value, path+"."+field.Name)...)
		}
	}
	return found
}

// A new field of a cluster, a rule, the policy or the settings fails here until export writes it and apply reads it.
func TestFleetFileHasEveryField(t *testing.T) {
	var stored struct {
		Spec     fsm.ClusterSpec
		Rule     fsm.Rule
		Settings fsm.Settings
	}
	fillFields(reflect.ValueOf(&stored).Elem(), new(int))
	stored.Rule.Version, stored.Rule.Match.Protocol = 0, 5
	fleet := fleetJSON(&fsm.Topology{
		Clusters: []*fsm.Cluster{{Name: "west", Spec: stored.Spec}},
		Rules:    &fsm.Rules{Items: []fsm.Rule{stored.Rule}}, Settings: stored.Settings,
	})
	fleet.Clusters["west"] = fleetfile.OmitEqual(fleet.Clusters["west"], impliedSpec())
	var text bytes.Buffer
	if err := fleetfile.Write(&text, fleet); err != nil {
		t.Fatal(err)
	}
	file, err := fleetfile.Read(&text)
	if err != nil {
		t.Fatal(err)
	}
	read := file.Fleet
	settings := settingsFrom(read.Settings)
	settings.Unknown = mergePolicy(fsm.Policy{}, *read.Policy, client.Revision)
	for _, diff := range []string{
		cmp.Diff(fleet, read),
		cmp.Diff(stored.Spec, mergeSpec(fsm.New().Topology(), "west", read.Clusters["west"], client.Revision)),
		cmp.Diff(stored.Rule, ruleFrom(&read.Rules[0])),
		cmp.Diff(stored.Settings.Unknown, *settings.Unknown),
		cmp.Diff([]string{".Force"}, findZeroFields(reflect.ValueOf(read.Settings), "")),
		cmp.Diff([]string{".Force", ".IfVersion"}, findZeroFields(reflect.ValueOf(settings), "")),
	} {
		if diff != "" {
			t.Errorf("lost between export and apply; see fleetJSON:\n%s", diff)
		}
	}
}
