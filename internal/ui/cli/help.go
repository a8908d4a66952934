package cli

import (
	"errors"
	"fmt"
	"io"
	"math/big"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronik-go/chronik/internal/base/flaghelp"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// connectionSection lists the flags that all commands for a running cluster share.
var connectionSection = flaghelp.Section{
	Title: "Connection Flags",
	Names: "brokers profile timeout certs-dir tls user password-file token-file allow-plain " + strings.Join(session.KerberosFlags, " "),
}

// aliases has further names of commands, from Kafka's tools and rpk.
var aliases = map[string][]string{
	"chronik acl":            {"acls"},
	"chronik acl remove":     {"delete"},
	"chronik cluster drain":  {"decommission"},
	"chronik cluster elect":  {"leader-election"},
	"chronik cluster remove": {"unregister"},
	"chronik cluster status": {"health"},
	"chronik config":         {"configs"},
	"chronik config show":    {"describe"},
	"chronik group":          {"groups", "consumer-groups"},
	"chronik group seek":     {"reset-offsets"},
	"chronik reassign":       {"reassign-partitions"},
	"chronik topic":          {"topics"},
	"chronik topic grow":     {"create-partitions"},
	"chronik topic trim":     {"delete-records"},
	"chronik txn":            {"transactions"},
}

// organizeHelp groups the flags in the help of root and all commands below it.
func organizeHelp(root *cobra.Command) {
	standard := root.UsageFunc()
	root.SetFlagErrorFunc(explainRange)
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		if cmd.HasSubCommands() || cmd.Flag("brokers") == nil {
			flaghelp.HideSwitchValues(cmd.Flags())
			return standard(cmd)
		}
		printClientUsage(cmd.OutOrStderr(), cmd)
		return nil
	})
}

// addAliases gives a command and those below it their aliases.
func addAliases(cmd *cobra.Command) {
	cmd.Aliases = append(cmd.Aliases, aliases[cmd.CommandPath()]...)
	for _, c := range cmd.Commands() {
		addAliases(c)
	}
}

// printClientUsage prints the usage of a command that connects to a cluster.
func printClientUsage(out io.Writer, cmd *cobra.Command) {
	fmt.Fprintf(out, "Usage:\n  %s\n", cmd.UseLine())
	if len(cmd.Aliases) > 0 {
		fmt.Fprintf(out, "\nAliases:\n  %s\n", cmd.NameAndAliases())
	}
	if cmd.HasExample() {
		fmt.Fprintf(out, "\nExamples:\n%s\n", cmd.Example)
	}
	cmd.InheritedFlags() // This merges them into Flags.
	flaghelp.Print(out, cmd.Flags(), connectionSection)
}

// explainRange restates the error for a number that is too large for its flag, of which pflag says that it is no integer.
func explainRange(_ *cobra.Command, err error) error {
	invalid, ok := errors.AsType[*pflag.InvalidValueError](err)
	if !ok || !strings.HasSuffix(err.Error(), "must be an integer") {
		return err
	}
	if _, isInteger := new(big.Int).SetString(invalid.GetValue(), 0); !isInteger {
		return err
	}
	return fmt.Errorf("--%s: %s is out of range", invalid.GetFlag().Name, invalid.GetValue())
}
