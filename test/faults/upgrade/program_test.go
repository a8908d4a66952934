package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/test/support/harness"
)

// programSource is a program for all releases, and settingsSource a part of it for those after the
// first.
const programSource, settingsSource = "testdata/program/main.go", "testdata/program/settings.go"

// TestProgramsGoOn compiles a program that was written for the package chronik of the previous
// release with the package of both releases, and runs both binaries on the same data.
func TestProgramsGoOn(t *testing.T) {
	needsRolling(t)
	var source []byte
	for _, path := range programFiles() {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		source = append(source, b...)
	}
	for _, name := range exported(t, older.tree) {
		if !regexp.MustCompile(`\b` + name + `\b`).Match(source) {
			t.Errorf("%s does not use %s, which the package chronik of the previous release has", programSource, name)
		}
	}
	addr := harness.AddrsForTest(t, 1)[0]
	data := filepath.Join(t.TempDir(), "data")
	want := ""
	for i, b := range []*build{older, newer} {
		bin := program(t, b)
		ctx, cancel := context.WithTimeout(t.Context(), bound)
		defer cancel()
		out, err := exec.CommandContext(ctx, bin, data, addr).CombinedOutput()
		want += fmt.Sprintf("record %d of partition 1\n", i+1)
		if err != nil || string(out) != want {
			t.Fatalf("the program with %s: %v, it printed\n%s\nexpected was\n%s", b.name, err, out, want)
		}
	}
}

func programFiles() []string {
	return []string{programSource, settingsSource}
}

// program compiles the source as a command of a release's tree, without changing the tree.
func program(t *testing.T, b *build) string {
	t.Helper()
	dir, files := t.TempDir(), map[string]string{}
	for _, path := range programFiles() {
		source, err := filepath.Abs(path)
		if err != nil {
			t.Fatal(err)
		}
		files[filepath.Join(b.tree, "cmd", "program", filepath.Base(path))] = source
	}
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": files})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "overlay.json"), overlay, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := harness.GoBuild(b.tree, "-overlay", filepath.Join(dir, "overlay.json"),
		"-o", filepath.Join(dir, "program"), "./cmd/program"); err != nil {
		t.Fatalf("compiling with %s: %v", b.name, err)
	}
	return filepath.Join(dir, "program")
}

// exported returns the exported names of a tree's root package: declarations, fields and methods.
func exported(t *testing.T, tree string) []string {
	t.Helper()
	var names []string
	add := func(ids ...*ast.Ident) {
		for _, id := range ids {
			if id.IsExported() {
				names = append(names, id.Name)
			}
		}
	}
	files, err := filepath.Glob(filepath.Join(tree, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range files {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok {
				if f.Recv == nil || ast.IsExported(receiver(f)) {
					add(f.Name)
				}
				continue
			}
			for _, s := range d.(*ast.GenDecl).Specs {
				switch s := s.(type) {
				case *ast.ValueSpec:
					add(s.Names...)
				case *ast.TypeSpec:
					add(s.Name)
					if fields, ok := s.Type.(*ast.StructType); ok && s.Name.IsExported() {
						for _, f := range fields.Fields.List {
							add(f.Names...)
						}
					}
				}
			}
		}
	}
	if len(names) < 10 {
		t.Fatalf("only %v are exported", names)
	}
	return names
}

// receiver returns the name of a method's type.
func receiver(f *ast.FuncDecl) string {
	typ := f.Recv.List[0].Type
	if p, ok := typ.(*ast.StarExpr); ok {
		typ = p.X
	}
	if id, ok := typ.(*ast.Ident); ok {
		return id.Name
	}
	return ""
}
