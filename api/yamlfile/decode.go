package yamlfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Problem is one thing that is wrong in a file.
type Problem struct {
	Line int // from 1; 0 if it is not known
	Text string
}

// Error implements error.
func (p *Problem) Error() string {
	if p.Line == 0 {
		return p.Text
	}
	return fmt.Sprintf("line %d: %s", p.Line, p.Text)
}

func problem(line int, format string, args ...any) *Problem {
	return &Problem{line, fmt.Sprintf(format, args...)}
}

// Decode reads one YAML document over out, a pointer. Keys that the text does not have keep their value, and an empty text changes nothing.
// An error is one [Problem], or several that are joined; out may be changed in part then.
func Decode(text []byte, out any) error { return decode(text, out, nil) }

// decode fills places if the file is to be read exactly.
func decode(text []byte, out any, places Places) error {
	text, err := plainText(text)
	if err != nil {
		return err
	}
	lines := strings.Split(string(text), "\n")
	loader, err := yaml.NewLoader(bytes.NewReader(text), yaml.WithV3Defaults())
	if err != nil {
		return fmt.Errorf("read YAML: %w", err)
	}
	var doc yaml.Node
	if err := loader.Load(&doc); errors.Is(err, io.EOF) {
		return nil
	} else if err != nil {
		return explainSyntax(err, lines)
	}
	var second yaml.Node
	if err := loader.Load(&second); err == nil {
		return problem(second.Line, "more than one YAML document; remove the line ---")
	} else if !errors.Is(err, io.EOF) {
		return explainSyntax(err, lines)
	}
	c := checker{seen: map[visit]bool{}, lines: lines, places: places}
	if json.Valid(text) {
		c.lines = nil // JSON has no comments or continued values to look for, and may be one very long line
	}
	for _, n := range doc.Content {
		c.value(n, reflect.TypeOf(out).Elem(), "", n.Line)
	}
	if len(c.problems) > 0 {
		return errors.Join(c.problems...)
	}
	if err := doc.Decode(out); err != nil {
		return explainSyntax(err, lines)
	}
	return nil
}

// IsList tells whether the text is a list, and not a document with keys.
func IsList(text []byte) bool {
	text, err := plainText(text)
	if err != nil {
		return false
	}
	var doc yaml.Node
	return yaml.Unmarshal(text, &doc) == nil && len(doc.Content) == 1 && doc.Content[0].Kind == yaml.SequenceNode
}
