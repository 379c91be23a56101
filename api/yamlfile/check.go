package yamlfile

import (
	"encoding"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// checker compares values with the types that they are for.
type checker struct {
	problems []error
	seen     map[visit]bool
	lines    []string // of the file
	places   Places   // nil: what is lost is no problem
}

// visit is a value that was compared with a type; aliases could lead to it again and again.
type visit struct {
	node *yaml.Node
	kind reflect.Type
}

func (c *checker) wrong(line int, format string, args ...any) {
	c.problems = append(c.problems, problem(line, format, args...))
}

// value checks the value of the key path, which is in the given line.
func (c *checker) value(n *yaml.Node, t reflect.Type, path string, line int) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	for n.Kind == yaml.AliasNode && n.Alias != nil {
		n = n.Alias
	}
	if c.places != nil && path != "" {
		c.places[path] = line
		if text := c.lost(n, t); text != "" {
			c.wrong(line, "%s %s", path, text)
			return
		}
	}
	if c.seen[visit{n, t}] || n.ShortTag() == "!!null" {
		return
	}
	c.seen[visit{n, t}] = true
	if path == "" {
		path = "the file"
	}
	switch {
	case isScalar(t):
		c.scalar(n, t, path, line)
	case t.Kind() == reflect.Slice || t.Kind() == reflect.Array:
		switch n.Kind {
		case yaml.SequenceNode:
			for i, entry := range n.Content {
				c.value(entry, t.Elem(), fmt.Sprintf("%s[%d]", strings.TrimPrefix(path, "the file"), i), entry.Line)
			}
		case yaml.MappingNode:
			c.wrong(line, "%s must be a list; begin each of its entries with \"- \"", path)
		default:
			c.wrong(line, "%s must be a list; put its values in [ ]", path)
		}
	case n.Kind == yaml.ScalarNode && strangeIn(n.Value) != "":
		c.wrong(n.Line, "%s", strangeIn(n.Value))
	case n.Kind != yaml.MappingNode:
		c.wrong(line, "%s must have keys of its own%s", path, examples(t))
	case t.Kind() == reflect.Struct:
		c.keys(n, t, strings.TrimPrefix(path, "the file"), map[string]int{})
	case t.Kind() == reflect.Map:
		for i := 0; i+1 < len(n.Content); i += 2 {
			switch key := n.Content[i]; {
			case key.ShortTag() == "!!null": // the library would drop the entry
				c.wrong(key.Line, "a name in %s is empty or null; put it in quotes", path)
			case key.ShortTag() == "!!merge" && n.Content[i+1].Kind != yaml.ScalarNode:
				c.value(n.Content[i+1], t, path, line)
				continue
			case key.Style == 0 && strangeIn(key.Value) != "":
				c.wrong(key.Line, "%s: %s", path, strangeIn(key.Value))
			}
			c.value(n.Content[i+1], t.Elem(), path+"."+n.Content[i].Value, n.Content[i].Line)
		}
	}
}

// keys checks the keys of a mapping and their values. given are the lines of those that came before.
func (c *checker) keys(n *yaml.Node, t reflect.Type, path string, given map[string]int) {
	known := fieldsOf(t)
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if key.ShortTag() == "!!merge" {
			c.merged(value, t, path)
			continue
		}
		full := strings.TrimPrefix(path+"."+key.Value, ".")
		field, ok := known[key.Value]
		switch {
		case !ok:
			c.wrong(key.Line, "%s", unknownKey(key.Value, path, known))
		case given[key.Value] > 0:
			c.wrong(key.Line, "%s is already in line %d", full, given[key.Value])
		default:
			given[key.Value] = key.Line
			c.value(value, field, full, key.Line)
		}
	}
}

// merged checks what << takes over: a mapping, or a list of them.
func (c *checker) merged(n *yaml.Node, t reflect.Type, path string) {
	if n.Kind == yaml.AliasNode && n.Alias != nil {
		n = n.Alias
	}
	if c.seen[visit{n, t}] {
		return
	}
	c.seen[visit{n, t}] = true
	switch n.Kind {
	case yaml.MappingNode:
		c.keys(n, t, path, map[string]int{})
	case yaml.SequenceNode:
		for _, m := range n.Content {
			c.merged(m, t, path)
		}
	}
}

// isScalar reports whether a type is written as one value.
func isScalar(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Struct, reflect.Map, reflect.Slice, reflect.Array:
		return reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
	}
	return true
}

// scalar has the library read one value by itself, so that what is accepted here is what is accepted then.
func (c *checker) scalar(n *yaml.Node, t reflect.Type, path string, line int) {
	if n.Kind != yaml.ScalarNode {
		hint := ""
		if n.Kind == yaml.MappingNode && n.Style&yaml.FlowStyle != 0 && t.Kind() == reflect.String {
			hint = "; put text that begins with { in quotes"
		}
		c.wrong(line, "%s must be %s, not a list or keys%s", path, wanted(t), hint)
		return
	}
	if first, _ := utf8.DecodeRuneInString(n.Value); n.Style == 0 && strings.TrimSpace(n.Value) != "" {
		last, _ := utf8.DecodeLastRuneInString(n.Value)
		if text := strangeIn(string(first) + string(last)); text != "" {
			c.wrong(n.Line, "%s: %s", path, text)
			return
		}
	}
	if n.Decode(reflect.New(t).Interface()) == nil {
		if text := anotherNumber(n.Value); text != "" && t.Kind() >= reflect.Int && t.Kind() <= reflect.Uintptr {
			c.wrong(line, "%s %s", path, text)
		}
		return
	}
	quotes := ""
	if n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0 {
		quotes = " without quotes"
	}
	c.wrong(line, "%s must be %s%s", path, wanted(t), quotes)
}

var (
	octal     = regexp.MustCompile(`^[+-]?0[0-9_]+$`)
	thousands = regexp.MustCompile(`^[+-]?[0-9]{1,3}(\.[0-9]{3})+$`)
)

// anotherNumber says how a whole number reads otherwise in YAML than people mean it, "" if it does not.
func anotherNumber(value string) string {
	switch {
	case octal.MatchString(value):
		return "begins with 0, so YAML would read it as an octal number; leave out the zeros in front"
	case thousands.MatchString(value):
		return "has a point, which YAML takes for the decimal one; write the number without separators"
	}
	return ""
}

func wanted(t reflect.Type) string {
	switch {
	case t == reflect.TypeFor[time.Duration]():
		return "a duration such as 10s"
	case t.Kind() == reflect.Bool:
		return "true or false"
	case t.Kind() == reflect.String:
		return "text"
	case t.Kind() == reflect.Float32 || t.Kind() == reflect.Float64:
		return "a number"
	case t.Kind() >= reflect.Uint8 && t.Kind() <= reflect.Uint32:
		return fmt.Sprintf("a whole number from 0 to %d", uint64(1)<<t.Bits()-1)
	case t.Kind() >= reflect.Uint && t.Kind() <= reflect.Uintptr:
		return "a whole number from 0"
	case t.Kind() >= reflect.Int && t.Kind() <= reflect.Int64:
		return "a whole number"
	}
	return "another kind of value"
}

// fieldsOf returns the keys that a struct has in a file.
func fieldsOf(t reflect.Type) map[string]reflect.Type {
	out := map[string]reflect.Type{}
	for i := range t.NumField() {
		f := t.Field(i)
		name, options, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		switch {
		case strings.Contains(options, "inline"):
			for name, inner := range fieldsOf(f.Type) {
				out[name] = inner
			}
		case name == "-" || !f.IsExported():
		case name == "":
			out[strings.ToLower(f.Name)] = f.Type
		default:
			out[name] = f.Type
		}
	}
	return out
}

func names(known map[string]reflect.Type) []string {
	var out []string
	for name := range known {
		out = append(out, name)
	}
	slices.Sort(out)
	return out
}

func examples(t reflect.Type) string {
	if t.Kind() != reflect.Struct {
		return `: begin each entry with "NAME:"`
	}
	return ": " + strings.Join(names(fieldsOf(t)), ", ")
}

// maxKey is longer than any key. A longer one may be a secret in the wrong place and is not repeated.
const maxKey = 40

func unknownKey(key, path string, known map[string]reflect.Type) string {
	if utf8.RuneCountInString(key) > maxKey {
		return "a long unknown key"
	}
	if text := strangeIn(key); text != "" {
		return text
	}
	text := "unknown key " + key
	if path != "" {
		text += " in " + path
	}
	plain := strings.Map(func(r rune) rune {
		if r == '_' || r == '-' || r == ' ' || !unicode.IsPrint(r) || unicode.IsSpace(r) {
			return -1
		}
		return unicode.ToLower(r)
	}, key)
	for _, name := range names(known) {
		if near(plain, strings.ReplaceAll(name, "_", "")) {
			return fmt.Sprintf("%s; did you mean %s?", text, name)
		}
	}
	return text
}

// near reports whether two words differ by at most one letter that is missing, added, changed or swapped with its neighbour.
func near(a, b string) bool {
	if len(a) > len(b) {
		a, b = b, a
	}
	if len(b)-len(a) > 1 || len(b) < 3 {
		return a == b
	}
	i := 0
	for i < len(a) && a[i] == b[i] {
		i++
	}
	if len(a) < len(b) {
		return a[i:] == b[i+1:]
	}
	if i == len(a) || a[i+1:] == b[i+1:] {
		return true
	}
	return i+1 < len(a) && a[i] == b[i+1] && a[i+1] == b[i] && a[i+2:] == b[i+2:]
}
