package reference

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Declaration is a constant, a variable, a type, a struct field or an entry of a map literal.
type Declaration struct {
	Name     string   // "Type.Field" for a field, "variable.key" for an entry
	Literals []string // the string literals in it
	Value    string   // Literals, joined
	Severity string   // of a finding
	Comment  string
	Tag      reflect.StructTag
}

// Find returns the declarations whose names match a regular expression, from the files that match the globs.
func (p Product) Find(names string, globs ...string) ([]Declaration, error) {
	var found []Declaration
	pattern := regexp.MustCompile("^(" + names + ")$")
	for _, glob := range globs {
		files, err := filepath.Glob(filepath.Join(p.Root, glob))
		if err != nil {
			return nil, err
		}
		before := len(found)
		for _, name := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments|parser.SkipObjectResolution)
			if err != nil {
				return nil, err
			}
			for _, decl := range file.Decls {
				if block, ok := decl.(*ast.GenDecl); ok {
					others := func(d Declaration) bool { return !pattern.MatchString(d.Name) }
					found = append(found, slices.DeleteFunc(readBlock(block), others)...)
				}
			}
		}
		if len(found) == before {
			return nil, fmt.Errorf("%s declares nothing like %s", glob, names)
		}
	}
	return found, nil
}

// Codes joins lists, and returns the declarations that have a string value, sorted by it.
func (Product) Codes(lists ...[]Declaration) []Declaration {
	all := slices.DeleteFunc(slices.Concat(lists...), func(d Declaration) bool { return d.Value == "" })
	slices.SortStableFunc(all, func(a, b Declaration) int { return cmp.Compare(a.Value, b.Value) })
	return all
}

func readBlock(block *ast.GenDecl) (out []Declaration) {
	doc := block.Doc
	if block.Lparen.IsValid() {
		doc = nil // it describes the group
	}
	for _, spec := range block.Specs {
		var parent string
		for n := range ast.Preorder(spec) {
			switch n := n.(type) {
			case *ast.ValueSpec:
				parent = n.Names[0].Name
				out = append(out, readDeclaration(parent, n, n.Doc, n.Comment, doc))
			case *ast.TypeSpec:
				parent = n.Name.Name
				out = append(out, readDeclaration(parent, n.Name, n.Doc, doc))
			case *ast.KeyValueExpr:
				out = append(out, readDeclaration(fmt.Sprint(parent, ".", n.Key), n.Value))
			case *ast.Field:
				for _, name := range n.Names {
					d := readDeclaration(parent+"."+name.Name, n, n.Doc, n.Comment)
					d.Tag, d.Value = reflect.StructTag(d.Value), ""
					out = append(out, d)
				}
			}
		}
	}
	return out
}

func readDeclaration(name string, node ast.Node, comments ...*ast.CommentGroup) Declaration {
	d := Declaration{Name: name, Comment: strings.TrimSpace(cmp.Or(comments...).Text())}
	for n := range ast.Preorder(node) {
		switch n := n.(type) {
		case *ast.BasicLit:
			if text, err := strconv.Unquote(n.Value); err == nil {
				d.Literals, d.Value = append(d.Literals, text), d.Value+text
			}
		case *ast.SelectorExpr:
			if severity, ok := strings.CutPrefix(n.Sel.Name, "Severity"); ok {
				d.Severity = strings.ToLower(severity)
			}
		}
	}
	return d
}
