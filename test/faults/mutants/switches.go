package mutants

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const importOfChosen = `; import chosenMutant "github.com/chronik-go/chronik/test/faults/mutants/chosen"`

// Switches applies many mutants at once, so that they share one compilation (Untch, Offutt and Harrold,
// "Mutation analysis using mutant schemata", 1993). Each changed function begins with a switch, which
// runs a mutant's body if package chosen names that mutant.
//
// It returns the changed files of the module at root, and the mutants in them. It leaves out those that
// change more than the bodies of functions, and writes nothing.
func Switches(root string, list []*Mutant) (files map[string][]byte, planted []*Mutant, err error) {
	insertions := map[string][]insertion{}
	for _, m := range list {
		switches, err := m.switches(root)
		if err != nil {
			return nil, nil, err
		}
		if switches != nil {
			planted = append(planted, m)
		}
		for name, some := range switches {
			insertions[name] = append(insertions[name], some...)
		}
	}
	files = map[string][]byte{}
	for name, all := range insertions {
		original, err := readSource(filepath.Join(root, name))
		if err != nil {
			return nil, nil, err
		}
		files[name] = original.with(append(all, insertion{original.file.Name.End(), importOfChosen}))
	}
	return files, planted, nil
}

// switches returns the mutant's switches by file, or nil if switches can't express it.
func (m *Mutant) switches(root string) (map[string][]insertion, error) {
	files, err := m.Apply(root)
	if err != nil {
		return nil, err
	}
	out := map[string][]insertion{}
	for name, text := range files {
		if filepath.Ext(name) != ".go" {
			return nil, nil
		}
		original, err := readSource(filepath.Join(root, name))
		if err != nil {
			return nil, err
		}
		changed, err := parseSource(name, text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", m.ID, err)
		}
		out[name] = switchesBetween(m.ID, original, changed)
		if out[name] == nil {
			return nil, nil
		}
	}
	return out, nil
}

// switchesBetween returns a switch for each function whose body differs, or nil if anything else does.
func switchesBetween(id string, original, changed source) (switches []insertion) {
	if len(original.file.Decls) != len(changed.file.Decls) {
		return nil
	}
	for i, decl := range original.file.Decls {
		if original.of(decl) == changed.of(changed.file.Decls[i]) {
			continue
		}
		before, _ := decl.(*ast.FuncDecl)
		after, _ := changed.file.Decls[i].(*ast.FuncDecl)
		if before == nil || after == nil || original.of(before.Type) != changed.of(after.Type) {
			return nil
		}
		if strings.Contains(changed.of(after.Body), "recover()") {
			return nil // Its result depends on the depth of the call.
		}
		text := fmt.Sprintf("\nif chosenMutant.ID == %q {\n%s\n}\n", id, changed.callOfBody(after))
		switches = append(switches, insertion{before.Body.Lbrace + 1, text})
	}
	return switches
}

// source is a parsed Go file.
type source struct {
	text []byte
	file *ast.File
}

// insertion is a text that goes before a position of a source.
type insertion struct {
	at   token.Pos
	text string
}

func readSource(name string) (source, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return source{}, err
	}
	return parseSource(name, text)
}

func parseSource(name string, text []byte) (source, error) {
	file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
	return source{text, file}, err
}

func (s source) offset(p token.Pos) int { return int(p - s.file.FileStart) }
func (s source) of(n ast.Node) string   { return string(s.text[s.offset(n.Pos()):s.offset(n.End())]) }

func (s source) with(insertions []insertion) []byte {
	slices.SortStableFunc(insertions, func(a, b insertion) int { return cmp.Compare(a.at, b.at) })
	text := slices.Clone(s.text)
	for _, in := range slices.Backward(insertions) {
		text = slices.Insert(text, s.offset(in.at), []byte(in.text)...)
	}
	return text
}

// callOfBody returns statements that run a function's body and return its results. The body becomes a
// literal with the same parameters, because in a plain block ":=" would shadow them.
func (s source) callOfBody(f *ast.FuncDecl) string {
	var params, args []string
	for _, field := range f.Type.Params.List {
		for _, name := range field.Names {
			if name.Name == "_" {
				continue
			}
			params = append(params, name.Name+" "+s.of(field.Type))
			arg := name.Name
			if _, variadic := field.Type.(*ast.Ellipsis); variadic {
				arg += "..."
			}
			args = append(args, arg)
		}
	}
	head := "func(" + strings.Join(params, ", ") + ") "
	call := s.of(f.Body) + "(" + strings.Join(args, ", ") + ")"
	if f.Type.Results == nil {
		return head + call + "\nreturn"
	}
	return "return " + head + s.of(f.Type.Results) + call
}
