package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
	"github.com/chronik-go/chronik/internal/ui/sso"
)

// Main runs the chronik command and returns its exit code. more has additional subcommands from the calling program.
func Main(args []string, stdout, stderr io.Writer, more ...*cobra.Command) int {
	return Execute(args, os.Stdin, stdout, stderr, more...)
}

// Execute is Main with another standard input. Both outputs escape control characters, because clients choose many of
// the names that commands print.
func Execute(args []string, stdin io.Reader, stdout, stderr io.Writer, more ...*cobra.Command) int {
	root := rootCommand(more...)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(printable.NewWriter(stdout))
	stderr = printable.NewWriter(session.Concurrent(stderr))
	root.SetErr(stderr)
	ctx, reached, cancel := session.Track(context.Background())
	defer cancel(nil)
	cmd, err := root.ExecuteContextC(ctx)
	if code, ok := errors.AsType[exitCode](err); ok {
		return int(code)
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, sso.ErrLoginEnded) {
		err = errors.Join(cause, err)
	}
	if err != nil {
		fmt.Fprintf(stderr, "chronik: %v\n", reached.WithMissingPermissions(cmd, err, needsOf))
		if errors.Is(err, errDrift) {
			return driftCode
		}
		return 1
	}
	return 0
}

// exitCode is the error of a command that has already printed why it failed.
type exitCode int

func (c exitCode) Error() string { return fmt.Sprintf("exit code %d", int(c)) }

// rootCommand returns the chronik command with all others below it.
func rootCommand(more ...*cobra.Command) *cobra.Command {
	root := &cobra.Command{
		Use:              "chronik",
		Short:            "Chronik: a Kafka-compatible streaming server",
		SilenceUsage:     true,
		SilenceErrors:    true,
		Version:          Version(),
		PersistentPreRun: expandPaths,
	}
	addCommands(root)
	root.AddCommand(more...)
	strict(root)
	addAliases(root)
	organizeHelp(root)
	return root
}

// expandPaths lets ~ mean the home directory in the flags that name a file or a directory, and in
// the variables that give them their defaults.
func expandPaths(cmd *cobra.Command, _ []string) {
	for _, name := range []string{"ca-dir", "catalog", "certs-dir", "client-secret-file", "dir", "file", "from", "kerberos-keytab",
		"oidc-ca-file", "out", "password-file", "plan", "token-file"} {
		f := cmd.Flags().Lookup(name)
		if f == nil {
			continue
		}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			paths := list.GetSlice()
			for i, path := range paths {
				paths[i] = config.ExpandHome(path)
			}
			_ = list.Replace(paths) // strings take any value
		} else if path := config.ExpandHome(f.Value.String()); path != f.Value.String() {
			_ = f.Value.Set(path)
		}
	}
}

// strict makes commands that only have subcommands refuse unknown ones. By default, cobra prints
// the help and reports success.
func strict(cmd *cobra.Command) {
	for _, c := range cmd.Commands() {
		strict(c)
	}
	if !cmd.HasSubCommands() || cmd.Runnable() || !cmd.HasParent() {
		return
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		hint := ""
		cmd.SuggestionsMinimumDistance = 2
		if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
			hint = fmt.Sprintf(" (did you mean %s?)", strings.Join(near, ", "))
		}
		return fmt.Errorf("%s has no command %q%s; %s --help lists its commands", cmd.CommandPath(), args[0], hint, cmd.CommandPath())
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
}
