package rpc

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"go/ast"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "add new calls and fields to testdata/protocol.txt")

const protocolFile = "testdata/protocol.txt"

// TestProtocolOnlyGrows reads every call between gateways, and between the two processes of an upgrade, from the source.
// Released programs still send what the file lists, so a line may be added but never changed or removed.
func TestProtocolOnlyGrows(t *testing.T) {
	text, err := os.ReadFile(protocolFile)
	if err != nil {
		t.Fatal(err)
	}
	now := protocol{}
	checkPackages(t, "../../...", func(info *types.Info, node ast.Node) { now.addNode(t, info, node) })
	added := maps.Clone(now)
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); !now[line] {
			t.Errorf("other releases rely on this: %s", line)
		}
		delete(added, line)
	}
	if *update && !t.Failed() {
		if err := os.WriteFile(protocolFile, []byte(strings.Join(slices.Sorted(maps.Keys(now)), "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if len(added) > 0 {
		t.Errorf("record these with -update:\n%s", strings.Join(slices.Sorted(maps.Keys(added)), "\n"))
	}
}

// protocol is a set of lines. Each names a call, a part of its request or reply, and the type of that part.
type protocol map[string]bool

// addNode adds a declaration of a Method, or a use of the link of an upgrade.
func (p protocol) addNode(t *testing.T, info *types.Info, node ast.Node) {
	switch n := node.(type) {
	case *ast.CompositeLit:
		if m, ok := info.TypeOf(n).(*types.Named); ok && strings.HasSuffix(m.Origin().String(), "/rpc.Method[Request, Reply any]") {
			fields := map[string]ast.Expr{}
			for _, e := range n.Elts {
				fields[e.(*ast.KeyValueExpr).Key.(*ast.Ident).Name] = e.(*ast.KeyValueExpr).Value
			}
			call, codec := "peer "+constant.StringVal(info.Types[fields["Name"]].Value), fields["Codec"]
			if !callName.MatchString(call) || p.hasCall(call) { // a Mux would keep only one of two handlers
				t.Errorf("%s: the name is not valid, or is declared twice", call)
			}
			p.addPart(call+" request "+nameCodec(codec), m.TypeArgs().At(0))
			p.addPart(call+" reply "+nameCodec(cmp.Or(fields["ReplyCodec"], codec)), m.TypeArgs().At(1))
		}
	case *ast.CallExpr:
		name := "" // the first constant text among the arguments
		for _, arg := range n.Args {
			if v := info.Types[arg].Value; name == "" && v != nil && v.Kind() == constant.String {
				name = constant.StringVal(v)
			}
		}
		function := n.Fun
		if index, ok := function.(*ast.IndexExpr); ok {
			function = index.X
		}
		if s, ok := function.(*ast.SelectorExpr); ok && name != "" && types.ExprString(s.X) == "transit" {
			if arguments := info.Instances[s.Sel].TypeArgs; arguments != nil {
				p.addPart("upgrade "+name+" reply cbor", arguments.At(arguments.Len()-1))
				if arguments.Len() == 2 {
					p.addPart("upgrade "+name+" request cbor", arguments.At(0))
				}
			}
		}
	}
}

var callName = regexp.MustCompile(`^peer [a-z-]+$`)

func (p protocol) hasCall(call string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(p)), func(line string) bool { return strings.HasPrefix(line, call+" ") })
}

func nameCodec(codec ast.Expr) string {
	if codec == nil {
		return "cbor"
	}
	return cmp.Or(map[string]string{"rpc.JSON": "json", "rpc.Bytes": "bytes"}[types.ExprString(codec)], "cbor")
}

// addPart adds a line for each value within a type. Only tags and shapes count, so Go names are free to change.
func (p protocol) addPart(path string, t types.Type) {
	if named, ok := types.Unalias(t).(*types.Named); ok {
		for method := range named.Methods() {
			if strings.HasPrefix(method.Name(), "Marshal") { // it encodes itself
				p[path+" "+named.Obj().Name()] = true
				return
			}
		}
	}
	switch shape := t.Underlying().(type) {
	case *types.Pointer:
		p.addPart(path, shape.Elem())
	case *types.Slice:
		p.addPart(path+"[]", shape.Elem())
	case *types.Array:
		p.addPart(fmt.Sprintf("%s[%d]", path, shape.Len()), shape.Elem())
	case *types.Map:
		p.addPart(fmt.Sprintf("%s[%s]", path, shape.Key().Underlying()), shape.Elem())
	case *types.Struct:
		if shape.NumFields() == 0 {
			p[path+" none"] = true
		}
		for i := range shape.NumFields() {
			field, tag := shape.Field(i), reflect.StructTag(shape.Tag(i))
			key, _, _ := strings.Cut(cmp.Or(tag.Get("cbor"), tag.Get("json")), ",")
			if field.Embedded() && key == "" {
				p.addPart(path, field.Type())
			} else if field.Exported() && key != "-" {
				p.addPart(path+"."+cmp.Or(key, field.Name()), field.Type())
			}
		}
	default:
		p[path+" "+strings.Replace(shape.String(), "byte", "uint8", 1)] = true
	}
}

// checkPackages type-checks the packages of a pattern, without their tests, and visits each node of their syntax.
func checkPackages(t *testing.T, pattern string, visit func(*types.Info, ast.Node)) {
	list := exec.Command("go", "list", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles,DepOnly", pattern)
	list.Env, list.Stderr = append(os.Environ(), "CGO_ENABLED=0"), os.Stderr
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	files, exports := token.NewFileSet(), map[string]string{}
	config := types.Config{Importer: importer.ForCompiler(files, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})}
	for packages := json.NewDecoder(bytes.NewReader(out)); packages.More(); { // a package follows its imports
		var pkg struct {
			ImportPath, Dir, Export string
			GoFiles                 []string
			DepOnly                 bool
		}
		if err := packages.Decode(&pkg); err != nil {
			t.Fatal(err)
		}
		if exports[pkg.ImportPath] = pkg.Export; pkg.DepOnly {
			continue
		}
		var syntax []*ast.File
		for _, name := range pkg.GoFiles {
			file, err := parser.ParseFile(files, filepath.Join(pkg.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			syntax = append(syntax, file)
		}
		info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Instances: map[*ast.Ident]types.Instance{}}
		if _, err := config.Check(pkg.ImportPath, files, syntax, info); err != nil {
			t.Fatal(err)
		}
		for _, file := range syntax {
			for node := range ast.Preorder(file) {
				visit(info, node)
			}
		}
	}
}
