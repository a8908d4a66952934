//go:build unix

package cli

import "github.com/spf13/cobra"

// addNodeCommands adds the commands that run nodes or read their files.
func addNodeCommands(root *cobra.Command, code *int) {
	root.AddCommand(serverCommand(code), logCommand(), recoverCommand())
	if cluster, _, err := root.Find([]string{"cluster"}); err == nil {
		cluster.AddCommand(clusterUpCommand())
	}
}
