package sim

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// literals calls f with every string literal below a node.
func literals(n ast.Node, f func(s string)) {
	ast.Inspect(n, func(n ast.Node) bool {
		if l, ok := n.(*ast.BasicLit); ok && l.Kind == token.STRING {
			if s, err := strconv.Unquote(l.Value); err == nil {
				f(s)
			}
		}
		return true
	})
}

func parse(t *testing.T, path string) *ast.File {
	t.Helper()
	f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// The simulator counts events by the messages that nodes log, and lets the power fail at some of
// them. If a message changes, it must change in observe.go as well. Otherwise the simulator tests
// less, and nothing else shows that.
func TestObservedMessagesAreLogged(t *testing.T) {
	observed := map[string]bool{}
	ast.Inspect(parse(t, "observe.go"), func(n ast.Node) bool {
		if c, ok := n.(*ast.CaseClause); ok {
			for _, e := range c.List {
				literals(e, func(s string) { observed[s] = true })
			}
		}
		return true
	})
	if len(observed) == 0 {
		t.Fatal("observe.go observes no messages")
	}
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && d.Name() == "sim":
			return fs.SkipDir
		case d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		literals(parse(t, path), func(s string) { delete(observed, s) })
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for message := range observed {
		t.Errorf("no package logs %q", message)
	}
}
