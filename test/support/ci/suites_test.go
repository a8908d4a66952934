package ci

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/docpage"
)

const root = "../../.."

// output returns what a command prints in the repository's root.
func output(t *testing.T, program string, args ...string) string {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		t.Skip(err)
	}

	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = root
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// suites returns the rows of the table by their names, and the names in the table's order.
func suites(t *testing.T) (rows map[string][]string, names []string) {
	t.Helper()
	wellFormed := regexp.MustCompile(`^[a-z0-9-]+\|(quick|full|extra|bench)( [A-Z]+=\S+)*\|\d+ (min|h)\|[^|]*\|[^|]+\.\n$`)

	rows = map[string][]string{}
	for line := range strings.Lines(output(t, "bash", "test/suite", "--rows")) {
		name, rest, _ := strings.Cut(strings.TrimSpace(line), "|")
		if !wellFormed.MatchString(line) || rows[name] != nil {
			t.Fatalf("this row of test/suites.txt is malformed, or repeats a name: %s", line)
		}
		rows[name] = strings.Split(rest, "|")
		names = append(names, name)
	}
	return rows, names
}

func TestDocsListTheSuites(t *testing.T) {
	rows, names := suites(t)

	var table strings.Builder
	table.WriteString("| suite | tier | duration | requires | what it checks |\n|---|---|---|---|---|\n")
	for _, name := range names {
		table.WriteString("| `" + name + "` | " + strings.Join(rows[name], " | ") + " |\n")
	}
	docpage.CheckPart(t, "docs/internals/testing.md", "suites", table.String())
}

// Most suites run only at night, so a mistake in their commands would be found late.
func TestTheCommandsParseAndNameExistingFiles(t *testing.T) {
	commands := strings.Join(regexp.MustCompile(`(?m)^ .*`).FindAllString(read(t, "test/suites.txt"), -1), "\n")
	output(t, "sh", "-n", "-c", commands)

	for _, match := range regexp.MustCompile(`\s(?:\./)?((?:test|bench|internal|cmd|docs)/[\w./-]+)`).FindAllStringSubmatch(commands, -1) {
		if _, err := os.Stat(filepath.Join(root, strings.TrimSuffix(match[1], "..."))); err != nil {
			t.Error(err)
		}
	}
}

func TestMentionedSuitesAndTargetsExist(t *testing.T) {
	if _, err := os.Stat(filepath.Join(root, ".git")); err != nil {
		t.Skip("it searches a git checkout")
	}
	_, names := suites(t)
	makefile := read(t, "Makefile")

	// The other test of this package has suites of its own.
	mentions := output(t, "git", "grep", "-nIoE", "make suite NAME=[a-z0-9-]+|`make [a-z-]+", "--", ".", ":!test/support/ci")
	for mention := range strings.FieldsFuncSeq(mentions, func(r rune) bool { return r == '\n' }) {
		if _, name, ok := strings.Cut(mention, "NAME="); ok && !slices.Contains(names, name) {
			t.Errorf("%s: test/suites.txt has no such suite", mention)
		}
		if _, target, ok := strings.Cut(mention, "`make "); ok && !strings.Contains(makefile, "\n"+target+":") {
			t.Errorf("%s: the Makefile has no such target; a suite runs with make suite NAME=...", mention)
		}
	}
}
