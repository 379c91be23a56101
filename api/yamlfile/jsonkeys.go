package yamlfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v4"
)

// DecodeJSONKeys is [DecodeExact] for a type whose keys are in json tags, such as those of the admin API.
// The type must be plain data: no embedded or unexported fields, and no recursion.
func DecodeJSONKeys(text []byte, out any) (Places, error) {
	tagged := reflect.New(addYAMLTags(reflect.TypeOf(out).Elem())).Interface()
	places, err := DecodeExact(text, tagged)
	if err != nil {
		return nil, err
	}
	return places, copyByJSON(tagged, out)
}

// EncodeJSONKeys is the inverse of [DecodeJSONKeys]. Fields keep their order, and the keys of maps are sorted.
func EncodeJSONKeys(value any) ([]byte, error) {
	tagged := reflect.New(addYAMLTags(reflect.TypeOf(value))).Interface()
	if err := copyByJSON(value, tagged); err != nil {
		return nil, err
	}
	var doc yaml.Node
	if err := doc.Encode(tagged); err != nil {
		return nil, err
	}
	quoteUnusual(&doc)
	var out bytes.Buffer
	dumper, err := yaml.NewDumper(&out, yaml.WithV3Defaults(), yaml.WithIndent(2), yaml.WithLineWidth(-1))
	if err == nil {
		err = errors.Join(dumper.Dump(&doc), dumper.Close())
	}
	return out.Bytes(), err
}

// quoteUnusual puts text beyond ASCII in double quotes, which tell [DecodeExact] that each character is meant.
func quoteUnusual(n *yaml.Node) {
	if strings.ContainsFunc(n.Value, func(r rune) bool { return r > '~' }) {
		n.Style = yaml.DoubleQuotedStyle
	}
	for _, child := range n.Content {
		quoteUnusual(child)
	}
}

func copyByJSON(from, to any) error {
	text, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, to)
}

// addYAMLTags returns a type like t whose fields have their JSON names in YAML too.
func addYAMLTags(t reflect.Type) reflect.Type {
	switch t.Kind() {
	case reflect.Pointer:
		return reflect.PointerTo(addYAMLTags(t.Elem()))
	case reflect.Slice:
		return reflect.SliceOf(addYAMLTags(t.Elem()))
	case reflect.Map:
		return reflect.MapOf(t.Key(), addYAMLTags(t.Elem()))
	case reflect.Struct:
		var fields []reflect.StructField
		for f := range t.Fields() {
			tag, inner := f.Tag.Get("json"), addYAMLTags(f.Type)
			name, option, _ := strings.Cut(tag, ",")
			if option == "omitzero" {
				inner = reflect.PointerTo(inner) // so that an empty list differs from none
			}
			tags := reflect.StructTag(`json:"` + tag + `" yaml:"` + name + `,omitempty"`)
			fields = append(fields, reflect.StructField{Name: f.Name, Type: inner, Tag: tags})
		}
		return reflect.StructOf(fields)
	}
	return t
}
