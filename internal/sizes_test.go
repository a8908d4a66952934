package internal

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"path/filepath"
	"strings"
	"testing"
)

// size counts what one type has, without its tests.
type size struct{ fields, methods, files int }

func (s size) within(most size) bool {
	return s.fields <= most.fields && s.methods <= most.methods && s.files <= most.files
}

func (s size) String() string {
	return fmt.Sprintf("{%d, %d, %d}", s.fields, s.methods, s.files)
}

// usual is the largest size of a type that does one thing.
var usual = size{fields: 40, methods: 54, files: 13}

// ceilings are the sizes of the types that are larger. New work belongs into types and functions of
// its own, so a ceiling only falls. One that rises has a comment that says why nothing else will
// do.
var ceilings = map[string]size{
	"broker/Broker":       {28, 177, 55},
	"group/shard":         {10, 108, 16},
	"multiraft/Replica":   {17, 115, 16}, // CheckpointLocal must share the queue of the other checkpoints
	"node/Core":           {28, 65, 12},  // it has a field for each part of a node
	"ops/Cluster":         {5, 59, 15},
	"partition/Partition": {30, 107, 17},
	"sim/clients/Load":    {9, 28, 19},
	"sim/settings":        {56, 12, 3},
	"wal/Log":             {26, 92, 13},
}

// sizes returns the size of each type below internal/, by folder and name.
func sizes(root string) (map[string]size, error) {
	all, files := map[string]size{}, map[string]bool{}
	err := filepath.WalkDir(filepath.Join(root, "internal"), func(p string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || !strings.HasSuffix(p, ".go") || strings.HasSuffix(p, "_test.go") || strings.HasSuffix(p, ".pb.go") {
			return err
		}
		f, err := parser.ParseFile(token.NewFileSet(), p, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		dir, err := filepath.Rel(filepath.Join(root, "internal"), filepath.Dir(p))
		if err != nil {
			return err
		}
		add := func(name string, fields, methods int) {
			name = path.Join(filepath.ToSlash(dir), name)
			s := all[name]
			s.fields, s.methods = s.fields+fields, s.methods+methods
			if in := name + " " + p; !files[in] {
				files[in] = true
				s.files++
			}
			all[name] = s
		}
		for _, d := range f.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if d.Recv != nil {
					add(receiver(d.Recv.List[0].Type), 0, 1)
				}
			case *ast.GenDecl:
				for _, s := range d.Specs {
					if t, ok := s.(*ast.TypeSpec); ok {
						if st, ok := t.Type.(*ast.StructType); ok {
							add(t.Name.Name, st.Fields.NumFields(), 0)
						}
					}
				}
			}
		}
		return nil
	})
	return all, err
}

// receiver returns the name of the type that a method belongs to.
func receiver(e ast.Expr) string {
	for {
		switch x := e.(type) {
		case *ast.StarExpr:
			e = x.X
		case *ast.IndexExpr:
			e = x.X
		case *ast.IndexListExpr:
			e = x.X
		case *ast.Ident:
			return x.Name
		default:
			return "?"
		}
	}
}

// Central types collect everything unless something holds them.
func TestTypesStaySmall(t *testing.T) {
	root, _ := moduleRoot(t)
	all, err := sizes(root)
	if err != nil {
		t.Fatal(err)
	}
	for name, s := range all {
		most, listed := ceilings[name]
		switch {
		case !listed && !s.within(usual):
			t.Errorf("%s has %v fields, methods and files; %v are usual: give a part of it a type or package of its own", name, s, usual)
		case listed && !s.within(most):
			t.Errorf("%s has grown to %v fields, methods and files; its ceiling is %v: give what is new a type or package of its own", name, s, most)
		case listed && s.within(usual):
			t.Errorf("%s has %v fields, methods and files, as is usual: remove its ceiling", name, s)
		}
	}
	for name := range ceilings {
		if all[name] == (size{}) {
			t.Errorf("%s has a ceiling, and does not exist", name)
		}
	}
}
