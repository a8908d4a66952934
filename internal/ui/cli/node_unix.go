//go:build unix

package cli

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/daemon"
	"github.com/chronik-go/chronik/internal/daemon/kafkaenv"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/ui/console"
)

// Server does what chronik-server does, and returns its exit code.
func Server(args []string, stdout, stderr io.Writer) int {
	newConsole := func(n *node.Node) node.Console { return console.New(n) }
	return daemon.Main(args, newConsole, stdout, stderr)
}

func serverCommand() *cobra.Command {
	return &cobra.Command{
		Use:                "server",
		Short:              "Run a node in the foreground (the same as chronik-server)",
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			code := Server(args, cmd.OutOrStdout(), cmd.ErrOrStderr())
			if code != 0 {
				return exitCode(code)
			}
			return nil
		},
	}
}

// missingCommands returns no stubs, because every command runs on Unix.
func missingCommands() []*cobra.Command { return nil }

// localAdminAddr returns the admin address of the local node. In a container, it may have moved from the configured one.
func localAdminAddr(configured string) string { return new(kafkaenv.Container).AdminAddr(configured) }
