package reference

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
)

const module = "github.com/turnout-mqtt/turnout/"

// Key is a key or a section of the configuration.
type Key struct {
	Path, Type, Default, Comment string
	Nested                       bool
}

// ListKeys returns the keys in the order of their fields.
func (p Product) ListKeys() ([]Key, error) { return p.listKeysBelow("", reflect.ValueOf(p.Config)) }

func (p Product) listKeysBelow(prefix string, section reflect.Value) (keys []Key, err error) {
	t := section.Type()
	fields, err := p.Find(t.Name()+`\.\w+`, strings.TrimPrefix(t.PkgPath(), module)+"/*.go")
	if err != nil {
		return nil, err
	}
	for field, value := range section.Fields() {
		if !field.IsExported() {
			continue
		}
		below := prefix
		if name, option, _ := strings.Cut(field.Tag.Get("yaml"), ","); option != "inline" {
			i := slices.IndexFunc(fields, func(d Declaration) bool { return d.Name == t.Name()+"."+field.Name })
			if name == "" || i < 0 {
				return nil, fmt.Errorf("%s.%s has no yaml key", t, field.Name)
			}
			kind, preset := describeValue(value)
			keys = append(keys, Key{prefix + name, kind, preset, fields[i].Comment, prefix != ""})
			below += name + "."
		}
		if value.Kind() == reflect.Slice {
			below = strings.TrimSuffix(below, ".") + "[]."
		}
		if value.Kind() == reflect.Slice || value.Kind() == reflect.Pointer {
			value = reflect.Zero(field.Type.Elem())
		}
		if value.Kind() == reflect.Struct {
			inner, err := p.listKeysBelow(below, value)
			if err != nil {
				return nil, err
			}
			keys = append(keys, inner...)
		}
	}
	return keys, nil
}

// describeValue names the type of a value, and writes the value as in the file. A section has no type.
func describeValue(v reflect.Value) (kind, text string) {
	if d, ok := v.Interface().(time.Duration); ok {
		return "Duration", replace(`(h)0m0s$|(m)0s$`, "$1$2", d.String())
	}
	var parts []string
	switch v.Kind() {
	case reflect.Pointer:
		return "", ""
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() && !value.IsZero() {
				_, text := describeValue(value)
				parts = append(parts, field.Tag.Get("yaml")+": "+text)
			}
		}
		return "", "{" + strings.Join(parts, ", ") + "}"
	case reflect.Slice:
		for i := range v.Len() {
			_, text := describeValue(v.Index(i))
			parts = append(parts, text)
		}
		return "List", strings.TrimPrefix("["+strings.Join(parts, ", ")+"]", "[]")
	case reflect.String:
		return "Text", v.String()
	case reflect.Bool:
		return "Boolean", fmt.Sprint(v)
	}
	return "Number", fmt.Sprint(v)
}
