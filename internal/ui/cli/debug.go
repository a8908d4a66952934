package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/bundle"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func debugCommand() *cobra.Command {
	b := &bundling{}
	cmd := &cobra.Command{Use: "bundle", Short: "Write an archive with status, configs, logs, metrics and profiles for a bug report", Args: cobra.NoArgs,
		Long: "Write a ZIP archive for a bug report: versions, status, configs, metrics, recent log lines and profiles of all reachable nodes. " +
			"It needs an administrator. The archive has names and addresses, but no records, passwords, tokens or keys.",
		RunE: func(cmd *cobra.Command, _ []string) error { return b.run(cmd) }}
	cmd.Flags().StringVar(&b.path, "out", "", "the file to create, or - for standard output; default: chronik-debug-TIME.zip")
	config.DurationVar(cmd.Flags(), &b.cpuProfile, "cpu-profile", 5*time.Second, "how long to profile the nodes' CPU use; 0 omits these profiles")
	debug := session.AddFlags(&cobra.Command{Use: "debug", Short: "Collect diagnostics for a bug report"}, &b.Options)
	debug.AddCommand(cmd)
	return debug
}

// bundling has the flags of chronik debug bundle.
type bundling struct {
	session.Options
	path       string
	cpuProfile time.Duration
}

func (b *bundling) run(cmd *cobra.Command) error {
	if b.cpuProfile < 0 || b.cpuProfile > adminapi.MaxCPUProfile {
		return fmt.Errorf("--cpu-profile is between 0 and %v", adminapi.MaxCPUProfile)
	}
	switch b.path {
	case "-":
		_, err := b.write(cmd, printable.Raw(cmd.OutOrStdout()))
		return err
	case "":
		b.path = "chronik-debug-" + time.Now().UTC().Format("20060102-150405") + ".zip"
	}
	file, err := os.OpenFile(b.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("%w: name another file with --out", err)
	}
	missing, err := b.write(cmd, file)
	if err = errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, os.Remove(b.path))
	}
	s := session.Session{Options: &b.Options, Out: cmd.OutOrStdout()}
	return s.Print(map[string]any{"file": b.path, "missing": missing}, func() { fmt.Fprintln(s.Out, b.path) })
}

// write collects the archive, and returns the reasons for its missing parts.
func (b *bundling) write(cmd *cobra.Command, out io.Writer) (missing []string, err error) {
	s, ctx, done, err := b.Open(cmd, true)
	if err != nil {
		return nil, err
	}
	defer done()
	s.Waits.Set("the logs, metrics and profiles of the nodes")
	collected, err := bundle.Collect(ctx, s.Cluster, b.cpuProfile)
	if err != nil {
		return nil, err
	}
	for _, reason := range collected.Missing {
		s.Warn("the archive lacks " + reason)
	}
	s.Note("the archive has addresses and the names of topics, groups and users: look through it before you publish it")
	return collected.Missing, collected.WriteZip(out)
}
