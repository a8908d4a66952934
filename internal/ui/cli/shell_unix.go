//go:build unix

package cli

import (
	"context"
	"os/exec"
	"syscall"
	"time"
)

// shellCommand returns a command that runs a line in the shell. Ctrl-C does not reach it. When ctx ends,
// it and its children get SIGTERM.
func shellCommand(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", line)
	cmd.SysProcAttr = childAttr()
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	return cmd
}

// killChildren waits for stopTime until the processes that such a command has left behind have ended,
// and then kills them.
func killChildren(cmd *exec.Cmd) {
	if cmd.Process == nil {
		return
	}
	for late := time.Now().Add(stopTime); syscall.Kill(-cmd.Process.Pid, 0) == nil; time.Sleep(20 * time.Millisecond) {
		if time.Now().After(late) {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // They may just have ended.
			return
		}
	}
}
