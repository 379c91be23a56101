package peer

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strconv"
	"strings"
	"testing"
)

// TestEveryAlarmHasRemedy reads the names of the alarms in alarms.go, so that a new one cannot be forgotten.
func TestEveryAlarmHasRemedy(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "alarms.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	ast.Inspect(file, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok || len(spec.Values) == 0 || !strings.HasPrefix(strings.ToLower(spec.Names[0].Name), "alarm") {
			return true
		}
		name, err := strconv.Unquote(spec.Values[0].(*ast.BasicLit).Value)
		if err != nil {
			t.Fatal(err)
		}
		found++
		remedy := Alarm{Name: name}.Remedy()
		if !strings.HasSuffix(remedy, ".") || strings.Count(remedy, ". ") > 0 {
			t.Errorf("%s: the remedy %q is not one sentence", name, remedy)
		}
		return true
	})
	if found == 0 || found != len(remedies) {
		t.Errorf("%d alarms, but %d remedies", found, len(remedies))
	}
}
