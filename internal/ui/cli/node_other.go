//go:build !unix

package cli

import (
	"io"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/daemon"
)

// This file has stubs for the commands that run nodes or read their files. A node relies on POSIX's guarantees about
// files and sockets.

// Server says that a node does not run on this system, and returns exit code 1.
func Server(_ []string, _, stderr io.Writer) int { return daemon.Refuse(stderr, "chronik-server") }

func serverCommand() *cobra.Command { return unsupported("server", "Run a node") }

func clusterUpCommand() *cobra.Command { return unsupported("up", "Start a local multi-node cluster") }

func logCommand() *cobra.Command { return unsupported("log", "Inspect a data directory offline") }

func recoverCommand() *cobra.Command {
	return unsupported("recover", "Recover a cluster that has lost its quorum")
}

// missingCommands returns stubs for the commands that the calling program adds on Unix.
func missingCommands() []*cobra.Command {
	return []*cobra.Command{unsupported("sim", "Simulate clusters")}
}

// unsupported returns a command that only explains that it does not run on this system.
func unsupported(name, short string) *cobra.Command {
	return &cobra.Command{
		Use:                name,
		Short:              short + " (not on " + runtime.GOOS + ")",
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return exitCode(daemon.Refuse(cmd.ErrOrStderr(), cmd.CommandPath()))
		},
	}
}

// localAdminAddr returns the configured address, because no node runs on this system.
func localAdminAddr(configured string) string { return configured }
