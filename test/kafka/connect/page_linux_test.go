package connect

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/docpage"
	"github.com/chronik-go/chronik/test/support/harness"
)

// timeout bounds each command and each wait. It is only used up if something is wrong.
const timeout = 4 * time.Minute

// page is the text of docs/connect.md. Its commands run in the current directory.
type page string

// readPage reads the page, and replaces the first string of each pair by the second.
func readPage(t *testing.T, pairs ...string) page {
	t.Helper()
	text := readFile(t, docpage.Path(t, "docs/connect.md"))
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(text, pairs[i]) {
			t.Fatalf("the page no longer contains %q, which the test replaces", pairs[i])
		}
	}
	return page(strings.NewReplacer(pairs...).Replace(text))
}

var savedFile = regexp.MustCompile("(?s)Save\\sthis\\sas\\s`([^`]+)`:\\s+```\\w+\n(.*?)```")

// saveFiles writes the files that the page tells its reader to save.
func (p page) saveFiles(t *testing.T) {
	t.Helper()
	for _, match := range savedFile.FindAllStringSubmatch(string(p), -1) {
		harness.Check(t, os.WriteFile(match[1], []byte(match[2]), 0o600))
	}
}

// code returns a section's first block in a language.
func (p page) code(t *testing.T, heading, language string) string {
	t.Helper()
	_, section, _ := strings.Cut(string(p), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	_, block, _ := strings.Cut(section, "```"+language+"\n")
	block, _, found := strings.Cut(block, "```")
	if !found {
		t.Fatalf("the page has no %s block below the heading %q", language, heading)
	}
	return block
}

// run runs a section's commands.
func (p page) run(t *testing.T, heading string) {
	t.Helper()
	_, err := output("", "bash", "-ec", p.code(t, heading, "sh"))
	harness.Check(t, err)
}

// start starts a section's only command, which runs until the test kills it.
func (p page) start(t *testing.T, heading, name string) *harness.Node {
	t.Helper()
	return harness.StartProcess(t, name+".log", "bash", "-c", "exec "+p.code(t, heading, "sh"))
}

// output runs a program with a standard input, and returns its standard output.
func output(input string, command ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdin = strings.NewReader(input)
	cmd.WaitDelay = time.Second
	return harness.Output(cmd)
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	harness.Check(t, err)
	return string(text)
}
