// Command longtests prints the arguments with which "make suite NAME=long" calls go test: a -run flag, and
// packages. They select the tests that do more with CHRONIK_LONG=1 than in a plain "go test", which
// are those that use long.Test, long.TestOrRace or long.Or, directly or through their package's
// test files. Run it in the module's root.
package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
)

func main() {
	args, err := arguments(os.DirFS("."))
	if err != nil {
		fmt.Fprintln(os.Stderr, "longtests:", err)
		os.Exit(1)
	}
	fmt.Println(args)
}

// arguments returns the arguments for a tree of packages, separated by blanks.
func arguments(tree fs.FS) (string, error) {
	packages, err := read(tree)
	if err != nil {
		return "", err
	}
	var tests, dirs []string
	for _, dir := range slices.Sorted(maps.Keys(packages)) {
		if found := packages[dir].longTests(); len(found) > 0 {
			tests, dirs = append(tests, found...), append(dirs, "./"+dir)
		}
	}
	if len(tests) == 0 {
		return "", errors.New("no long test found: run this command in the module's root")
	}
	slices.Sort(tests)
	return "-run=^(" + strings.Join(slices.Compact(tests), "|") + ")$ " + strings.Join(dirs, " "), nil
}

// users has, for each name, the functions, methods and variables of a package that mention it.
// Types are not resolved, so two things of one name may select a test too many, never one too few.
type users map[string][]string

// read returns the users in the test files of each directory.
func read(tree fs.FS) (map[string]users, error) {
	packages := map[string]users{}
	return packages, fs.WalkDir(tree, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		dir := path.Dir(name)
		if packages[dir] == nil {
			packages[dir] = users{}
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				packages[dir].add(n.Name.Name, n)
			case *ast.ValueSpec:
				for _, id := range n.Names {
					packages[dir].add(id.Name, n)
				}
			default:
				return true
			}
			return false
		})
		return nil
	})
}

// add notes all names in the declaration of a user.
func (u users) add(user string, declaration ast.Node) {
	ast.Inspect(declaration, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			u[n.Name] = append(u[n.Name], user)
		case *ast.SelectorExpr:
			if pkg, ok := n.X.(*ast.Ident); ok && pkg.Name == "long" {
				name := "long." + n.Sel.Name
				u[name] = append(u[name], user)
			}
		}
		return true
	})
}

// longTests follows the users of package long up to the tests.
func (u users) longTests() (tests []string) {
	seen := map[string]bool{"TestMain": true, "_": true}
	for next := []string{"long.Test", "long.TestOrRace", "long.Or"}; len(next) > 0; next = next[1:] {
		for _, user := range u[next[0]] {
			if seen[user] {
				continue
			}
			seen[user], next = true, append(next, user)
			if strings.HasPrefix(user, "Test") || strings.HasPrefix(user, "Fuzz") {
				tests = append(tests, user)
			}
		}
	}
	return tests
}
