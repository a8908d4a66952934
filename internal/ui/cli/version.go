package cli

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/base/version"
)

// Version returns the version of this build.
func Version() string { return version.This().Version }

func versionCommand() *cobra.Command {
	output := "text"
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the version, commit and date of this program",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch output {
			case "json":
				return json.NewEncoder(cmd.OutOrStdout()).Encode(version.This())
			case "text":
				return printVersion(cmd.OutOrStdout(), version.This())
			}
			return fmt.Errorf("--output is text or json, not %q", output)
		},
	}
	cmd.Flags().StringVarP(&output, "output", "o", output, "output format: text or json")
	_ = cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"text", "json"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func printVersion(w io.Writer, b version.Build) error {
	commit, date := b.Commit, b.Date
	if commit == "" {
		commit, date = "unknown", "unknown"
	}
	if b.Modified {
		commit += ", and changes that were not committed"
	}
	_, err := fmt.Fprintf(w, "chronik %s\ncommit: %s\ndate: %s\nbuilt with %s for %s\n", b.Version, commit, date, b.Go, b.Platform)
	return err
}
