package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/ui/session"
)

var errUnhealthy = errors.New("the cluster has faults")

func clusterStatus(o *session.Options) *cobra.Command {
	var cmd *cobra.Command
	cmd = &cobra.Command{Use: "status", Short: "Show cluster health: nodes, problems and suggested actions", Args: cobra.NoArgs,
		Long: "Show cluster health: nodes, problems and suggested actions. The exit code is 0 if there is no problem.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			view, err := diagnose.Status(ctx, s.Cluster)
			if err != nil {
				return err
			}
			r := view.Report()
			for i, f := range r.Findings {
				r.Findings[i] = f.WithFlags(connectionFlags(cmd))
			}
			if err := s.Print(r, func() { printStatus(s, r) }); err != nil {
				return err
			}
			if !r.Healthy {
				return errUnhealthy
			}
			return nil
		})}
	return cmd
}

// connectionFlags returns the command's connection and authentication flags, so that a suggested command
// reaches the same cluster.
func connectionFlags(cmd *cobra.Command) (flags []string) {
	for _, name := range []string{"profile", "brokers", "certs-dir", "user", "password-file", "token-file",
		"kerberos-keytab", "kerberos-principal", "kerberos-service"} {
		if f := cmd.Flag(name); f != nil && f.Changed {
			flags = append(flags, "--"+name, client.Quoted(f.Value.String()))
		}
	}
	for _, name := range []string{"tls", "kerberos"} {
		if on, _ := cmd.Flags().GetBool(name); on {
			flags = append(flags, "--"+name)
		}
	}
	return flags
}

func printStatus(s *session.Session, r *diagnose.Report) {
	var lines [][]string
	for _, n := range r.Nodes {
		votes := "-"
		if n.Votes {
			votes = "yes"
		}
		lines = append(lines, []string{fmt.Sprint(n.ID), n.State(), client.OrDash(n.Version), client.OrDash(n.Rack), votes,
			fmt.Sprint(n.Leads), fmt.Sprint(n.Replicas), n.Disk(), n.Address})
	}
	s.Table("NODE STATE VERSION RACK VOTES LEADS REPLICAS DISK ADDRESS", lines)
	fmt.Fprintf(s.Out, "\n%d partitions: %d without a leader, %d lack a replica, %d moving\n", r.Partitions, r.Leaderless, r.UnderReplicated, r.Moving)
	if r.Bucket != nil {
		fmt.Fprintln(s.Out, r.Bucket.Summary())
	}
	for _, l := range r.Links {
		fmt.Fprintln(s.Out, l.Summary())
	}
	printFindings(s, r.Findings)
}

func printFindings(s *session.Session, findings []diagnose.Finding) {
	for _, f := range findings {
		mark := "note: "
		if f.Bad {
			mark = "FAULT: "
		}
		fmt.Fprintf(s.Out, "\n%s%s\n", mark, printable.Line(f.What))
		if f.Do != "" {
			fmt.Fprintf(s.Out, "  %s\n", printable.Line(f.Do))
		}
	}
}
