package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

// Run runs a program to its end. An error includes the program's output.
func Run(program string, args ...string) error {
	return RunContext(context.Background(), program, args...)
}

// RunContext is like Run, but kills the program when ctx ends.
func RunContext(ctx context.Context, program string, args ...string) error {
	out, err := exec.CommandContext(ctx, program, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %s: %w\n%s", program, strings.Join(args, " "), err, out)
	}
	return nil
}

// Output runs a command and returns its standard output, also if it fails. An error includes the beginning of that
// output, and all of the standard error.
func Output(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%.3000s%s", cmd, err, stdout, &stderr)
	}
	return string(stdout), err
}

// Command returns a command whose environment points the CLI to the cluster. The program is the CLI, or a shell that
// calls it.
func (c *Cluster) Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "CHRONIK_BROKERS="+strings.Join(c.Brokers(), ","))
	return cmd
}

// KillGroupOnCancel gives a command its own process group, so that the end of its context kills its children too.
func KillGroupOnCancel(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}
