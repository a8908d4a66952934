//go:build !unix

package cli

import (
	"fmt"
	"io"
	"runtime"

	"github.com/spf13/cobra"
)

// addNodeCommands adds stubs for the commands that run nodes or read their files. The stubs only explain that this
// system is unsupported, because a node relies on POSIX's guarantees about files and sockets.
func addNodeCommands(root *cobra.Command, code *int) {
	refused := func(name, short string) *cobra.Command {
		return &cobra.Command{
			Use:                name,
			Short:              short + " (not on " + runtime.GOOS + ")",
			DisableFlagParsing: true,
			RunE: func(cmd *cobra.Command, _ []string) error {
				*code = refuse(cmd.ErrOrStderr(), cmd.CommandPath())
				return nil
			},
		}
	}
	root.AddCommand(refused("server", "Run a node"), refused("sim", "Simulate clusters"), refused("log", "Inspect a data directory offline"))
	root.AddCommand(refused("recover", "Recover a cluster that has lost its quorum"))
	if cluster, _, err := root.Find([]string{"cluster"}); err == nil {
		cluster.AddCommand(refused("up", "Start a local multi-node cluster"))
	}
}

// Server says that a node does not run on this system, and returns exit code 1.
func Server(_ []string, _, stderr io.Writer) int { return refuse(stderr, "chronik-server") }

func refuse(w io.Writer, command string) int {
	fmt.Fprintf(w, "%s: does not run on %s, because nodes need Linux or macOS: use one of them, a container or a virtual machine. "+
		"The commands that talk to a cluster work here (chronik --help)\n", command, runtime.GOOS)
	return 1
}

// localAdminAddr returns the configured address, because no node runs on this system.
func localAdminAddr(configured string) string { return configured }
