package internal

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A slice that is shortened keeps its array, and with it everything that the places behind its end,
// or before its beginning, refer to. In a struct that lives long, that is memory for ever: an
// emptied queue keeps the last request of each partition.
//
// So the field of a struct, if its elements have references, is shortened by slices.Delete, which
// clears the places, or the same function clears them before.

// borrowed are fields whose array belongs to another owner, or that another function clears.
var borrowed = map[string]bool{
	"transport: r.bufs":      true, // the frame's
	"server: o.parts":        true, // output.all
	"server: o.buffersArray": true, // net.Buffers clears what it has written
	"record: buf.headers":    true, // eachRecord clears them
	"segment: l.segs":        true, // readers may have the slice
	"wal: g.tail":            true, // releaseEntries clears them
	"typed: v.Items":         true, // Decoder.Release drops them all after 1 MiB
}

// checkForgetting returns a line for each statement of a package that shortens such a field and
// clears nothing.
func checkForgetting(fset *token.FileSet, files []*ast.File, info *types.Info) (bad []string) {
	for _, f := range files {
		for _, d := range f.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || fn.Body == nil {
				continue
			}
			cleared := map[string]bool{} // slices of which the function has cleared places
			ast.Inspect(fn.Body, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.CallExpr:
					if f, ok := n.Fun.(*ast.Ident); ok && f.Name == "clear" {
						cleared[sliced(n.Args[0])] = true
					}
				case *ast.AssignStmt:
					for i, to := range n.Lhs {
						name := types.ExprString(to)
						if x, ok := to.(*ast.IndexExpr); ok {
							cleared[types.ExprString(x.X)] = true
						}
						_, field := to.(*ast.SelectorExpr)
						if field && len(n.Lhs) == len(n.Rhs) && shortens(n.Rhs[i], name) && !cleared[name] && refers(info.TypeOf(to)) && !borrowed[f.Name.Name+": "+name] {
							bad = append(bad,
								fmt.Sprintf("%s: %s keeps what it no longer contains: shorten it by slices.Delete, or clear the places first", fset.Position(n.Pos()), name))
						}
					}
				}
				return true
			})
		}
	}
	return bad
}

// shortens says whether e is the slice called name without some of its elements, whose places stay
// as they are.
func shortens(e ast.Expr, name string) bool {
	switch e := e.(type) {
	case *ast.SliceExpr:
		return types.ExprString(e.X) == name
	case *ast.CallExpr: // append(x[:i], x[i+1:]...)
		f, ok := e.Fun.(*ast.Ident)
		return ok && f.Name == "append" && e.Ellipsis.IsValid() && shortens(e.Args[0], name) && shortens(e.Args[1], name)
	}
	return false
}

// sliced returns the name of x in x and x[i:j].
func sliced(e ast.Expr) string {
	if s, ok := e.(*ast.SliceExpr); ok {
		return types.ExprString(s.X)
	}
	return types.ExprString(e)
}

// refers says whether the elements of a slice have references that can hold much memory. Strings
// and times can't.
func refers(t types.Type) bool {
	s, ok := t.Underlying().(*types.Slice)
	return ok && holds(s.Elem())
}

func holds(t types.Type) bool {
	if named, ok := t.(*types.Named); ok && named.String() == "time.Time" {
		return false
	}
	switch t := t.Underlying().(type) {
	case *types.Basic:
		return false
	case *types.Array:
		return holds(t.Elem())
	case *types.Struct:
		for f := range t.Fields() {
			if holds(f.Type()) {
				return true
			}
		}
		return false
	}
	return true
}

func TestShortenedSlicesForgetWhatTheyHeld(t *testing.T) {
	list := exec.Command("go", "list", "-export", "-deps", "-f", `{{.ImportPath}};{{.Export}};{{if not .Standard}}{{.Dir}};{{join .GoFiles ";"}}{{end}}`, "./...")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	exported := map[string]string{} // the files with the types of each package
	ours := map[string][]string{}   // a directory and its source files
	for line := range strings.Lines(string(out)) {
		f := strings.Split(strings.TrimSpace(line), ";")
		exported[f[0]] = f[1]
		if strings.Contains(f[0], "/chronik/internal/") && !strings.Contains(f[0], "/internal/sim") {
			ours[f[0]] = f[2:]
		}
	}
	if len(ours) < 40 {
		t.Errorf("only %d packages were looked at", len(ours))
	}
	fset := token.NewFileSet()
	imports := importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exported[path]) })
	for path, where := range ours {
		var files []*ast.File
		for _, name := range where[1:] {
			f, err := parser.ParseFile(fset, filepath.Join(where[0], name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, f)
		}
		for _, b := range checkTypes(t, fset, path, files, imports) {
			t.Error(b)
		}
	}
}

func checkTypes(t *testing.T, fset *token.FileSet, path string, files []*ast.File, imports types.Importer) []string {
	t.Helper()
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}, Defs: map[*ast.Ident]types.Object{}}
	if _, err := (&types.Config{Importer: imports}).Check(path, fset, files, info); err != nil {
		t.Fatal(err)
	}
	return checkForgetting(fset, files, info)
}

func TestSlicesThatForgetNothingAreFound(t *testing.T) {
	const src = `package p
type q struct { waiting []*int; numbers []int; spans []span }
type span struct { from, to uint64 }
func (q *q) f() {
	q.waiting = q.waiting[1:]
	q.waiting = append(q.waiting[:0], q.waiting[1:]...)
	q.numbers, q.spans = q.numbers[1:], q.spans[:0]
	q.waiting = append(q.waiting, nil)
}
func (q *q) g() {
	q.waiting[0] = nil
	q.waiting = q.waiting[1:]
}`
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, "p.go", src, 0)
	if err != nil {
		t.Fatal(err)
	}
	bad := checkTypes(t, fset, "p", []*ast.File{f}, nil)
	if len(bad) != 2 || !strings.HasPrefix(bad[0], "p.go:5") || !strings.HasPrefix(bad[1], "p.go:6") {
		t.Errorf("found %q", bad)
	}
}
