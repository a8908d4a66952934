//go:build !unix

package cli

import (
	"context"
	"os/exec"
	"time"
)

// shellCommand returns a command that runs a line in the shell. It is killed when ctx ends.
func shellCommand(ctx context.Context, line string) *exec.Cmd {
	return exec.CommandContext(ctx, "cmd", "/C", line)
}

// killChildren does nothing, because there are no process groups here.
func killChildren(*exec.Cmd, time.Time) {}

// checkCommand finds no mistake, because this shell can't read a line without running it.
func checkCommand(string) error { return nil }

func runWatched(cmd *exec.Cmd) error { return cmd.Run() }
