// Package ci tests the table of suites, and .ci/run and test/suite in a repository of their own, whose suites do nothing.
package ci

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

const setUp = `
mkdir .ci test && cp "$ROOT/.ci/run" .ci && cp "$ROOT/test/suite" test && cp "$ROOT/Makefile" .
cat >test/suites.txt <<'END'
first | quick | 1 s | sh | Passes.
    true
long | full | 1 s | | Passes.
    true
fuzz | full | 1 s | | Fails if it is broken, also before its last command.
    test -z "$BROKEN"
    true
idle | full | 1 s | | Retries two tests.
    echo TestA >>$CI_RETRIED_FILE
    echo TestB >>$CI_RETRIED_FILE
mutants | full SEEDS=5 | 1 s | | Prints its variables.
    echo "got ${SEEDS:-200} and $ONLY."
absent | extra | 1 s | sh no-such-a no-such-b | Lacks two programs.
    true
END
git init -q && git config user.name test && git config user.email test@example.com
git add . && git commit -qm first && echo ready`

// step is a shell command, and a pattern that its output must match.
type step struct{ command, want string }

// play runs the steps in a new repository.
func play(t *testing.T, steps []step) {
	for _, program := range []string{"bash", "git", "make"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	source, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	for _, step := range append([]step{{setUp, `ready`}}, steps...) {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", step.command)
		cmd.Dir = dir
		// A git hook's variables would lead to the real repository, so the environment is not inherited.
		cmd.Env = []string{"ROOT=" + source, "PATH=" + os.Getenv("PATH")}

		out, err := cmd.CombinedOutput()
		if !regexp.MustCompile(step.want).Match(out) {
			t.Fatalf("%s: %v, and the output lacks %s:\n%s", step.command, err, step.want, out)
		}
	}
}

func TestMakeAndCIRunTheSuitesOfTheTable(t *testing.T) {
	play(t, []step{
		{`make suite`, `(?m)^absent +extra +1 s  Lacks two programs. Requires: sh no-such-a no-such-b$`},
		{`make suite NAME=mutants`, `(?m)^got 200 and \.$`},
		{`make suite NAME=mutants SEEDS=7 'ONLY=a b$|c$'`, `(?m)^got 7 and a b\$\|c\$\.$`},
		{`test/suite mutants absent; echo $?`, `^The suite absent can't run here without: no-such-a no-such-b\n2\n$`},
		{`test/suite mutant; echo $?`, `^There is no suite mutant. The suites are: first long .*\n2\n$`},
		{`.ci/run --list`, `^first\nlong\nfuzz\nidle\nmutants\n$`},
		{`.ci/run mutants`, `(?m)^got 5 and \.$`},
	})
}

func TestARunResumesOnlyForTheSameCommit(t *testing.T) {
	play(t, []step{
		{`.ci/run --status`, `long +not run`},
		{`BROKEN=1 .ci/run long fuzz`, `ok +\d+ s  long\nFAILED +\d+ s  fuzz`},
		{`.ci/run --resume long fuzz`, `ok +earlier  long\nok +\d+ s  fuzz \(it has both`},
		{`.ci/run --status`, `fuzz +\w{12} ok in \d+ s \(it has both failed and passed`},
		{`.ci/run long`, `ok +\d+ s  long`},
		{`.ci/run idle long`, `ok +\d+ s  idle \(2 retried after a failure: TestA, TestB\)\nok +\d+ s  long\n`},
		{`.ci/run --resume idle`, `ok +earlier  idle \(2 retried`},
		{`.ci/run --status`, `idle +\w{12} ok in \d+ s \(2 retried after a failure: TestA, TestB\)\n`},
		{`.ci/run --help`, `--resume \[STEP`},
		{`ONLY=a .ci/run mutants; .ci/run --status`, `(?s)not be recorded, because of:\nONLY=a.*mutants +not run`},
		{`echo >>Makefile; .ci/run --resume long`, `Commit or undo.*\n M Makefile`},
		{`BROKEN=1 .ci/run fuzz; .ci/run --status`, `fuzz +\w{12} ok`},
		{`git commit -qam second; .ci/run --resume long`, `ok +\d+ s  long`},
	})
}
