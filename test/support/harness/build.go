package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// Build compiles chronik-server and further programs of cmd into dir, and returns the server's path. Tests build the
// server that they run, so that they can't pass with an old server.
func Build(ctx context.Context, dir string, programs ...string) (string, error) {
	for _, name := range programs {
		if _, err := BuildProgram(ctx, dir, name); err != nil {
			return "", err
		}
	}
	return BuildProgram(ctx, dir, "chronik-server")
}

// CLIBeside returns the path of the chronik command that was built together with a server.
func CLIBeside(server string) string { return filepath.Join(filepath.Dir(server), "chronik") }

// BuildProgram compiles a program of cmd into dir and returns its path. Go caches the programs that
// "go run" has linked, so that only the first test links them. With the same settings as for the
// tests, Go compiles nothing twice.
func BuildProgram(ctx context.Context, dir, name string) (string, error) {
	bin := filepath.Join(dir, name)
	cmd := exec.CommandContext(ctx, "go", "run", "-exec", "cp", "github.com/chronik-go/chronik/cmd/"+name, bin)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building %s: %w\n%s", name, err, out)
	}
	return bin, nil
}

// RunTests builds the server, passes its path to use, runs the tests of a package (a *testing.M),
// and returns their exit code. Further programs of cmd are built into the server's directory.
func RunTests(m interface{ Run() int }, use func(bin string), programs ...string) int {
	dir, err := os.MkdirTemp("", "chronik-test")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)

	bin, err := Build(context.Background(), dir, programs...)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}

	use(bin)
	long.Together(4)
	return m.Run()
}

// InModule returns the path of a file of this checkout.
func InModule(name string) (string, error) {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/chronik-go/chronik").Output()
	if err != nil {
		return "", fmt.Errorf("finding this checkout: %w", err)
	}
	return filepath.Join(strings.TrimSpace(string(out)), name), nil
}
