package upgrade

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/test/harness"
)

// addAuditFields adds the broker's audit entries to the result of logFields. Their messages are constants, and their
// fields pass through several calls, so each string in a function that logs an event counts as one of its fields.
func addAuditFields(t *testing.T, tree string, lines map[string]map[string]bool) {
	t.Helper()
	messages := auditMessages(t, tree)
	paths, err := filepath.Glob(filepath.Join(tree, "internal", "kafka", "broker", "*.go"))
	harness.Check(t, err)

	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}

		for _, declaration := range parseSource(t, path).Decls {
			logged, fields := eventsAndStrings(declaration, messages)
			addFields(fields, changeLogFields)
			for _, message := range logged {
				if lines[message] == nil {
					lines[message] = map[string]bool{}
				}
				maps.Copy(lines[message], fields)
			}
		}
	}
}

// eventsAndStrings returns the messages of the audit events that a declaration logs, and all its string literals.
func eventsAndStrings(declaration ast.Decl, messages map[string]string) (logged []string, literals map[string]bool) {
	literals = map[string]bool{}
	ast.Inspect(declaration, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.CallExpr:
			return auditName(node.Fun) != "Logs" // That call only declares the events of an API.
		case *ast.SelectorExpr:
			if message, ok := messages[auditName(node)]; ok {
				logged = append(logged, message)
			}
		case *ast.BasicLit:
			if literal, ok := text(node); ok {
				literals[literal] = true
			}
		}
		return true
	})
	return logged, literals
}

// auditName returns NAME for the expression audit.NAME, and "" for all others.
func auditName(expression ast.Expr) string {
	selector, ok := expression.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	if pkg, ok := selector.X.(*ast.Ident); !ok || pkg.Name != "audit" {
		return ""
	}
	return selector.Sel.Name
}

// auditMessages returns the message of each audit event, by the name of its constant.
func auditMessages(t *testing.T, tree string) map[string]string {
	t.Helper()
	messages := map[string]string{}
	for node := range ast.Preorder(parseSource(t, filepath.Join(tree, "internal", "auth", "audit", "events.go"))) {
		constant, ok := node.(*ast.ValueSpec)
		if !ok || len(constant.Values) != 1 {
			continue
		}
		if message, ok := text(constant.Values[0]); ok {
			messages[constant.Names[0].Name] = message
		}
	}
	return messages
}

func parseSource(t *testing.T, path string) *ast.File {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	harness.Check(t, err)
	return file
}
