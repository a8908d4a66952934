// Package mutants reads the mutants (deliberate bugs) in the folder patches and applies them to a copy
// of the module.
//
// A mutant is a text file, <id>.mutant. It describes the bug, and has the tests that must find it
// and the lines that it changes:
//
//	# a comment
//	title: a write is reported as durable before the fsync
//	area: fsync order
//	sample: yes
//	catch: ./internal/storage/wal TestAckedWritesSurviveAnyPowerCut
//	catch: ./test/faults/sim TestSimulation CHRONIK_TEST_SEED=1-8
//
//	file: internal/storage/wal/commit.go
//	in: func (l *Log) commit(
//	  if sync {
//	- 	return l.syncActive()
//	+ 	return nil
//
// The keys are:
//
//	title     the bug's effect
//	area      the part of the system, by which make suite NAME=mutants LIST=1 sorts
//	sample    yes for the few mutants that CI applies at every change
//	catch     a package, the tests in it that must fail, and the environment that they need
//	file, in  where the lines that follow are
//
// The lines of a change begin with ' ' (unchanged), '-' (removed) or '+' (added). The unchanged and
// removed lines must occur exactly once, in this order and without others between them: in the
// whole file, or, with "in", below the line that begins with its text and above the next line that
// is "}". Indentation and alignment do not matter. So edits beside these lines do not affect a
// mutant, but an edit of one of them does.
package mutants

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Mutant is a deliberate source change that a test must catch.
type Mutant struct {
	ID     string // the file's name without its ending
	Title  string
	Area   string
	Sample bool
	Catch  []Catch
	Hunks  []Hunk
}

// Catch names tests that must find a mutant.
type Catch struct {
	Package string // for example ./internal/storage/wal
	Tests   []string
	Env     []string
}

// Hunk is a change in one place.
type Hunk struct {
	File string // relative to the module's root, with slashes
	In   string // the beginning of a line above the change, or "" for anywhere in the file
	Old  []string
	New  []string
}

// Ext is the ending of the files.
const Ext = ".mutant"

// Load reads every mutant below dir, and returns them sorted by id.
func Load(dir string) ([]*Mutant, error) {
	var out []*Mutant
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || filepath.Ext(path) != Ext {
			return err
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		m, err := Parse(strings.TrimSuffix(filepath.Base(path), Ext), string(b))
		if err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		out = append(out, m)
		return nil
	})
	slices.SortFunc(out, func(a, b *Mutant) int { return strings.Compare(a.ID, b.ID) })
	return out, err
}

// Parse reads one mutant.
func Parse(id, text string) (*Mutant, error) {
	m := &Mutant{ID: id}
	var file string
	hunk := func() *Hunk {
		if len(m.Hunks) == 0 {
			m.Hunks = append(m.Hunks, Hunk{File: file})
		}
		return &m.Hunks[len(m.Hunks)-1]
	}
	for i, line := range strings.Split(text, "\n") {
		err := func() error {
			if line == "" || line[0] == '#' {
				return nil
			}
			if strings.ContainsRune(" -+", rune(line[0])) {
				if file == "" {
					return errors.New("lines before the first file")
				}
				h, l := hunk(), strings.TrimSpace(line[1:])
				if line[0] != '+' {
					h.Old = append(h.Old, l)
				}
				if line[0] != '-' {
					h.New = append(h.New, l)
				}
				return nil
			}
			key, value, ok := strings.Cut(line, ":")
			value = strings.TrimSpace(value)
			if !ok || value == "" {
				return fmt.Errorf("neither a key with a value nor a line of a change: %q", line)
			}
			return m.set(key, value, &file)
		}()
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return m, m.check()
}

func (m *Mutant) set(key, value string, file *string) (err error) {
	switch key {
	case "title":
		m.Title = value
	case "area":
		m.Area = value
	case "sample":
		m.Sample = value == "yes"
	case "catch":
		c, err := parseCatch(value)
		if err != nil {
			return err
		}
		m.Catch = append(m.Catch, c)
	case "file":
		*file = value
		m.Hunks = append(m.Hunks, Hunk{File: value})
	case "in":
		if *file == "" {
			return errors.New("in without a file before it")
		}
		if last := &m.Hunks[len(m.Hunks)-1]; len(last.Old)+len(last.New) == 0 {
			last.In = value
		} else {
			m.Hunks = append(m.Hunks, Hunk{File: *file, In: value})
		}
	default:
		err = fmt.Errorf("unknown key %q", key)
	}
	return err
}

var testName = regexp.MustCompile(`^(Test|Fuzz)\w+$`)

func parseCatch(s string) (c Catch, err error) {
	for i, f := range strings.Fields(s) {
		switch {
		case i == 0:
			c.Package = f
		case testName.MatchString(f):
			c.Tests = append(c.Tests, f)
		case strings.Contains(f, "="):
			c.Env = append(c.Env, f)
		default:
			return c, fmt.Errorf("%q is neither a test nor a setting", f)
		}
	}
	if len(c.Tests) == 0 || c.Package != "." && !strings.HasPrefix(c.Package, "./") {
		return c, fmt.Errorf("a catch needs a package and its tests: %q", s)
	}
	return c, nil
}

func (m *Mutant) check() error {
	switch {
	case m.Title == "" || m.Area == "":
		return errors.New("title and area are needed")
	case len(m.Catch) == 0:
		return errors.New("catch is missing: which test finds the bug?")
	case len(m.Hunks) == 0:
		return errors.New("it changes nothing")
	}
	for _, h := range m.Hunks {
		if len(h.Old) == 0 || slices.Equal(h.Old, h.New) {
			return fmt.Errorf("a change of %s has no unchanged or removed line, or changes nothing", h.File)
		}
	}
	return nil
}

// Apply returns the files that the mutant changes, with its changes, by their path in the module at
// root. It writes nothing.
func (m *Mutant) Apply(root string) (map[string][]byte, error) {
	out := map[string][]byte{}
	for i := range m.Hunks {
		h := &m.Hunks[i]
		src, ok := out[h.File]
		if !ok {
			var err error
			if src, err = os.ReadFile(filepath.Join(root, filepath.FromSlash(h.File))); err != nil {
				return nil, err
			}
		}
		text, err := h.apply(string(src))
		if err != nil {
			return nil, fmt.Errorf("%s, change %d, %s: %w", m.ID, i+1, h.File, err)
		}
		out[h.File] = []byte(text)
	}
	return out, nil
}

func (h *Hunk) apply(src string) (string, error) {
	lines := strings.Split(src, "\n")
	from, to, err := h.scope(lines)
	if err != nil {
		return "", err
	}
	at := -1
	for i := from; i+len(h.Old) <= to; i++ {
		if !matches(lines[i:], h.Old) {
			continue
		}
		if at >= 0 {
			return "", fmt.Errorf("found twice, at lines %d and %d: %q", at+1, i+1, h.Old[0])
		}
		at = i
	}
	if at < 0 {
		return "", fmt.Errorf("not found: %q", h.Old)
	}
	return strings.Join(slices.Concat(lines[:at], h.New, lines[at+len(h.Old):]), "\n"), nil
}

// scope returns the range of lines in which the change must be.
func (h *Hunk) scope(lines []string) (from, to int, err error) {
	if h.In == "" {
		return 0, len(lines), nil
	}
	from = -1
	for i, l := range lines {
		if !strings.HasPrefix(strings.TrimSpace(l), h.In) {
			continue
		}
		if from >= 0 {
			return 0, 0, fmt.Errorf("lines %d and %d begin with %q", from+1, i+1, h.In)
		}
		from = i
	}
	if from < 0 {
		return 0, 0, fmt.Errorf("no line begins with %q", h.In)
	}
	to = from + 1
	for to < len(lines) && lines[to] != "}" {
		to++
	}
	return from, to, nil
}

func matches(lines, want []string) bool {
	for i, w := range want {
		if canonical(lines[i]) != canonical(w) {
			return false
		}
	}
	return true
}

// canonical returns a line without indentation and alignment, which gofmt may change.
func canonical(line string) string { return strings.Join(strings.Fields(line), " ") }

// Root returns the root of the module that contains the working directory.
func Root() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		up := filepath.Dir(dir)
		if up == dir {
			return "", errors.New("no go.mod here or above")
		}
		dir = up
	}
}
