//go:build unix

package cli

import (
	"fmt"
	"io"
	"math"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/ui/inspect"
)

func logCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "log", Short: "Inspect a data directory offline, without modifying it"}
	verify := &cobra.Command{
		Use:   "verify DIR",
		Short: "Check a node's data for corruption; exit with 1 if any is found",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			warnRunning(args[0], cmd.ErrOrStderr())
			return inspect.Verify(args[0], cmd.OutOrStdout())
		},
	}

	var o inspect.DumpOptions
	var output string
	dump := &cobra.Command{
		Use:   "dump DIR|FILE",
		Short: "Print the records of a partition or segment file, or the entries of a write-ahead log",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if output != "text" && output != "json" {
				return fmt.Errorf("-o %s: the output is text or json", output)
			}
			warnRunning(args[0], cmd.ErrOrStderr())
			o.JSON = output == "json"
			if !cmd.Flags().Changed("committed") {
				// chronik produce reads this output, and would turn aborted records into ordinary ones.
				o.Committed = o.JSON && !o.Batches && !inspect.IsWAL(args[0])
			}
			return inspect.Dump(args[0], o, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	f := dump.Flags()
	f.StringVarP(&output, "output", "o", "text", "text, or json with one object on each line")
	f.Int64Var(&o.From, "from", 0, "the offset to start at; in a write-ahead log, the raft index")
	f.IntVar(&o.MaxLines, "max", math.MaxInt, "print at most this many lines; missing files are reported at the end")
	f.BoolVar(&o.Batches, "batches", false, "print batch headers instead of records")
	f.BoolVar(&o.Committed, "committed", false,
		"print only what a read_committed consumer sees; with -o json, in the format of produce --input json; "+
			"default: true for records with -o json")
	dump.MarkFlagsMutuallyExclusive("committed", "batches")

	cmd.AddCommand(verify, dump)
	return cmd
}

// warnRunning prints a warning if a server uses the directory: files that it is writing at the moment may
// look corrupt.
func warnRunning(dir string, out io.Writer) {
	for range 6 { // from a segment's file up to the data directory
		if inspect.IsRunning(dir) {
			fmt.Fprintf(out, "a server is running on %s: files that it is writing may look corrupt; to be sure, stop "+
				"it and check again\n", dir)
			return
		}
		dir = filepath.Dir(dir)
	}
}
