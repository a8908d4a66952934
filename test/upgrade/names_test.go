package upgrade

import (
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// metricNames returns the names of the nodes' metrics, with the names of their labels.
func (c *cluster) metricNames() map[string]bool {
	c.t.Helper()
	names := map[string]bool{}
	for _, n := range c.Nodes {
		c.eventually("metrics", func(ctx context.Context) error {
			all, err := n.Metrics(ctx)
			for name := range all {
				names[labelValue.ReplaceAllString(name, "")] = true
			}
			return err
		})
	}
	return names
}

var labelValue = regexp.MustCompile(`="[^"]*"`)

// keepMetrics fails the test if a metric of the previous release is missing.
func (c *cluster) keepMetrics(before map[string]bool) {
	c.t.Helper()
	now := c.metricNames()
	for _, name := range sorted(before) {
		// These series exist only while a node is degraded, which a busy machine can cause for a moment.
		transient := strings.HasPrefix(name, "chronik_node_sick")
		if !now[name] && !transient {
			c.t.Errorf("the metric %s is gone", name)
		}
	}
	if len(before) < 50 {
		c.t.Errorf("only %d metrics found: %v", len(before), sorted(before))
	}
}

// TestLogFieldsKeepTheirNames compares the log lines in the source code of both releases. A line
// that still exists must have the same fields, and no field's name may disappear.
func TestLogFieldsKeepTheirNames(t *testing.T) {
	needsRolling(t)
	before, now := logFields(t, older.tree), logFields(t, newer.tree)
	addAuditFields(t, newer.tree, now)
	all := map[string]bool{}
	for _, fields := range now {
		maps.Copy(all, fields)
	}
	if len(before) < 60 {
		t.Fatalf("only %d log lines found", len(before))
	}
	for _, line := range sorted(before) {
		for _, field := range sorted(before[line]) {
			if has, ok := now[line]; ok && !has[field] {
				t.Errorf("the log line %q has no field %q any more", line, field)
			} else if !all[field] {
				t.Errorf("no log line has a field %q any more; %q had it", field, line)
			}
		}
	}
}

// logFields returns the fields of each log line in the packages of the server, by the line's
// message.
func logFields(t *testing.T, tree string) map[string]map[string]bool {
	t.Helper()
	lines := map[string]map[string]bool{}
	err := filepath.WalkDir(filepath.Join(tree, "internal"), func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (d.Name() == "sim" || d.Name() == "ctl" || d.Name() == "testdata") {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		for _, d := range file.Decls {
			inherited := map[string][]ast.Expr{} // the fields of each local logger, by its name
			ast.Inspect(d, func(n ast.Node) bool {
				if assign, ok := n.(*ast.AssignStmt); ok && len(assign.Lhs) == 1 && len(assign.Rhs) == 1 {
					name, isName := assign.Lhs[0].(*ast.Ident)
					if call, method := logCall(assign.Rhs[0]); isName && method == "with" {
						inherited[name.Name] = call.Args
					}
					if made, ok := assign.Rhs[0].(*ast.CompositeLit); ok && isName {
						inherited[name.Name] = made.Elts // args := []any{"file", name}
						if t, ok := made.Type.(*ast.Ident); ok && t.Name == "changeLog" {
							inherited[name.Name] = changeLogFields
						}
					}
				}
				expr, ok := n.(ast.Expr)
				if !ok {
					return true
				}
				call, method := logCall(expr)
				if call == nil {
					return true
				}
				line, fields := "(with)", call.Args
				if method != "with" {
					if line, ok = text(call.Args[0]); !ok {
						return true
					}
					fields = call.Args[1:]
					if logger, ok := call.Fun.(*ast.SelectorExpr).X.(*ast.Ident); ok {
						fields = slices.Concat(inherited[logger.Name], fields)
					}
					if args, ok := fields[max(len(fields)-1, 0):], call.Ellipsis.IsValid(); ok && len(args) == 1 {
						if name, ok := args[0].(*ast.Ident); ok {
							fields = slices.Concat(fields[:len(fields)-1], inherited[name.Name])
						}
					}
				}
				if lines[line] == nil {
					lines[line] = map[string]bool{}
				}
				addFields(lines[line], fields)
				return true
			})
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return lines
}

// changeLogFields are those that the broker's changeLog adds to each line: {"by", who, "host",
// where}.
var changeLogFields = []ast.Expr{word("by"), word("-"), word("host"), word("-")}

func word(s string) ast.Expr { return &ast.BasicLit{Kind: token.STRING, Value: strconv.Quote(s)} }

// logCall returns a call of a logger's method and the method's name in lower case, or nil.
func logCall(e ast.Expr) (*ast.CallExpr, string) {
	call, ok := e.(*ast.CallExpr)
	if !ok || len(call.Args) == 0 {
		return nil, ""
	}
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return nil, ""
	}
	if beginsWithKey(method, call.Args) {
		withoutKey := *call
		withoutKey.Args = call.Args[1:]
		return &withoutKey, "warn"
	}

	name := strings.ToLower(method.Sel.Name)
	if !slices.Contains([]string{"debug", "info", "warn", "error", "with"}, name) {
		return nil, ""
	}
	return call, name
}

// beginsWithKey says whether a call passes the key of a rate limit before its message. Up to 0.6.0 such methods were
// named warn: the transport's was called on the field refusals, and the Kafka server's with an empty key.
func beginsWithKey(method *ast.SelectorExpr, args []ast.Expr) bool {
	if method.Sel.Name != "warn" {
		return method.Sel.Name == "WarnKey"
	}
	if receiver, ok := method.X.(*ast.SelectorExpr); ok && receiver.Sel.Name == "refusals" {
		return true
	}

	first, isText := text(args[0])
	return isText && first == ""
}

// addFields adds the names of a log call's fields to a set.
func addFields(set map[string]bool, fields []ast.Expr) {
	for i := 0; i < len(fields); i++ {
		if attr, ok := fields[i].(*ast.CallExpr); ok && len(attr.Args) == 2 { // slog.String("file", name)
			if name, ok := text(attr.Args[0]); ok {
				set[name] = true
			}
		} else if name, ok := text(fields[i]); ok {
			set[name] = true
			i++ // skip its value
		}
	}
}

// text returns the value of a string literal, or of a sum of them.
func text(e ast.Expr) (string, bool) {
	if sum, ok := e.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		left, leftOK := text(sum.X)
		right, rightOK := text(sum.Y)
		return left + right, leftOK && rightOK
	}
	lit, ok := e.(*ast.BasicLit)
	if !ok || lit.Kind != token.STRING {
		return "", false
	}
	s, err := strconv.Unquote(lit.Value)
	return s, err == nil
}
