package internal

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// densePackages have not been rewritten to do one thing in a statement. The list only shrinks: a new package must pass.
var densePackages = []string{
	"auth", "auth/certs", "auth/quota", "base/clock", "base/cow", "base/loglines", "base/netlimit", "base/version",
	"base/vfs", "cluster/adminapi", "cluster/gossip", "cluster/health", "cluster/metadata", "config",
	"gateway", "kafka/access", "kafka/broker", "kafka/proxy", "kafka/server", "node", "node/history", "node/httpserver",
	"node/nodetest", "partition", "partition/catchup", "partition/cleaner", "partition/producers", "partition/share",
	"partition/store", "raft/multiraft", "raft/multiraft/leadership", "raft/transport", "schema", "schema/catalog",
	"schema/registry", "service/reconcile", "sim", "sim/checks", "sim/clients", "sim/engine", "sim/faults",
	"sim/source", "storage/batchgen", "storage/notation", "storage/objformat", "storage/objstore",
	"storage/objstore/buckettest", "storage/record", "table", "table/columns", "table/columns/typed", "table/command",
	"table/iceberg", "table/iceberg/restcatalog", "table/source", "testutil/freeport", "testutil/numbered", "ui/cli",
	"admin/client", "admin/clusterfile", "ui/console", "records/importer", "ui/inspect", "ui/kafkatools", "ui/profile",
	"records/search", "ui/worker",
}

// denseStatements returns a line for each statement in a file that does more than one thing.
func denseStatements(fset *token.FileSet, file *ast.File) []string {
	var found []string
	report := func(node ast.Node, advice string) {
		found = append(found, fmt.Sprintf("%s: %s", fset.Position(node.Pos()), advice))
	}

	// The clauses of a for statement have room for only one statement each, so they may assign several values.
	forClauses := map[ast.Stmt]bool{}

	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.ForStmt:
			forClauses[node.Init] = true
			forClauses[node.Post] = true
		case *ast.AssignStmt:
			if len(node.Rhs) > 1 && !forClauses[node] && !isSwap(node) {
				report(node, "give each assignment a statement of its own")
			}
		case *ast.IfStmt:
			if hidesAction(node.Init, node.Cond) {
				report(node, "move the action out of the if statement")
			}
		case *ast.SwitchStmt:
			if hidesAction(node.Init, switchTests(node)...) {
				report(node, "move the action out of the switch statement")
			}
		}
		return true
	})
	return found
}

// isSwap reports whether an assignment only exchanges the values of its operands.
func isSwap(assignment *ast.AssignStmt) bool {
	sorted := func(operands []ast.Expr) []string {
		var texts []string
		for _, operand := range operands {
			texts = append(texts, types.ExprString(operand))
		}
		slices.Sort(texts)
		return texts
	}
	return slices.Equal(sorted(assignment.Lhs), sorted(assignment.Rhs))
}

// switchTests returns the expressions that select a case of a switch statement.
func switchTests(statement *ast.SwitchStmt) []ast.Expr {
	if statement.Tag != nil {
		return []ast.Expr{statement.Tag}
	}

	var tests []ast.Expr
	for _, clause := range statement.Body.List {
		tests = append(tests, clause.(*ast.CaseClause).List...)
	}
	return tests
}

// hidesAction reports whether the statement in the header of an if or switch does anything but compute variables
// for its tests. The statement may be nil.
func hidesAction(header ast.Stmt, tests ...ast.Expr) bool {
	if header == nil {
		return false
	}
	assignment, ok := header.(*ast.AssignStmt)
	if !ok || assignment.Tok != token.DEFINE && assignment.Tok != token.ASSIGN {
		return true
	}

	tested := false
	for _, target := range assignment.Lhs {
		variable, ok := target.(*ast.Ident)
		if !ok {
			return true
		}
		tested = tested || mentions(tests, variable.Name)
	}
	return !tested
}

// mentions reports whether a name occurs in any of the expressions.
func mentions(expressions []ast.Expr, name string) bool {
	for _, expression := range expressions {
		for node := range ast.Preorder(expression) {
			if identifier, ok := node.(*ast.Ident); ok && identifier.Name == name {
				return true
			}
		}
	}
	return false
}

// denseStatementsByPackage checks all code below a directory, except tests and generated files.
func denseStatementsByPackage(root string) (map[string][]string, error) {
	byPackage := map[string][]string{}
	fset := token.NewFileSet()

	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.Name() == "testdata" {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}

		file, err := parser.ParseFile(fset, path, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil || ast.IsGenerated(file) {
			return err
		}

		directory := filepath.ToSlash(filepath.Dir(path))
		byPackage[directory] = append(byPackage[directory], denseStatements(fset, file)...)
		return nil
	})
	return byPackage, err
}

func TestStatementsDoOneThing(t *testing.T) {
	byPackage, err := denseStatementsByPackage(".")
	if err != nil {
		t.Fatal(err)
	}

	for _, name := range densePackages {
		if len(byPackage[name]) == 0 {
			t.Errorf("%s has no dense statement any more: remove it from densePackages", name)
		}
		delete(byPackage, name)
	}

	for _, statements := range byPackage {
		for _, statement := range statements {
			t.Error(statement)
		}
	}
}

func TestDenseStatementsAreFound(t *testing.T) {
	cases := []struct {
		code  string
		dense bool
	}{
		{"a, err := f()", false},
		{"s[i], s[j] = s[j], s[i]", false},
		{"for i, j := 0, 9; i < j; i, j = i+1, j-1 {}", false},
		{"if err := f(); err != nil {}", false},
		{"if n, err = f(); err != nil {}", false},
		{"switch n := f(); {\ncase n > 0:\n}", false},
		{"a, b := 1, 2", true},
		{"s.a, s.b = x, y", true},
		{"if cancel(); err != nil {}", true},
		{"if n++; n > 1 {}", true},
		{"if n += 2; n > 1 {}", true},
		{"if s.err = f(); s.err != nil {}", true},
		{"if n = 0; failed {}", true},
		{"if a, b := f(), g(); a < b {}", true},
		{"switch unlock(); state {\ncase 1:\n}", true},
	}

	for _, c := range cases {
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, "case.go", "package p\nfunc _() {\n"+c.code+"\n}", 0)
		if err != nil {
			t.Fatal(err)
		}
		if found := denseStatements(fset, file); (len(found) > 0) != c.dense {
			t.Errorf("%s: found %v, want dense = %v", c.code, found, c.dense)
		}
	}
}
