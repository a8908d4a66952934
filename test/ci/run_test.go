// Package ci tests .ci/run in a repository of its own, whose steps do nothing.
package ci

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

const setUp = `
mkdir .ci && cp "$SCRIPT" .ci/run
printf 'long:\n\ttrue\nfuzz:\n\ttest -z "$(BROKEN)"\n' >Makefile
printf 'idle:\n\techo TestA >>$$CI_RETRIED_FILE; echo TestB >>$$CI_RETRIED_FILE\n' >>Makefile
git init -q && git config user.name test && git config user.email test@example.com
git add . && git commit -qm first && echo ready`

func TestARunResumesOnlyForTheSameCommit(t *testing.T) {
	for _, program := range []string{"bash", "git", "make"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	script, err := filepath.Abs("../../.ci/run")
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	for _, step := range []struct{ command, want string }{
		{setUp, `ready`},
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
	} {
		cmd := exec.CommandContext(t.Context(), "bash", "-c", step.command)
		cmd.Dir = dir
		// A git hook's variables would lead to the real repository, so the environment is not inherited.
		cmd.Env = []string{"SCRIPT=" + script, "PATH=" + os.Getenv("PATH")}

		out, err := cmd.CombinedOutput()
		if !regexp.MustCompile(step.want).Match(out) {
			t.Fatalf("%s: %v, and the output lacks %s:\n%s", step.command, err, step.want, out)
		}
	}
}
