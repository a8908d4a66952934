package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func linkCommand() *cobra.Command {
	o := &session.Options{}
	cmd := &cobra.Command{Use: "link", Short: "Mirror topics and offsets from another cluster, for migration or disaster recovery"}
	cmd.AddCommand(linkCreate(o), linkStatus(o), linkVerify(o), linkPromote(o), linkAdopt(o), linkDelete(o),
		linkSwitch(o, "pause", "Pause replication; mirror topics stay readable"), linkSwitch(o, "resume", "Resume replication"))
	return session.AddFlags(cmd, o)
}

// sourceTime is how long a node may wait for the source before it answers a command.
const sourceTime = 30 * time.Second

// linkAction returns the function of a command whose arguments are a link and topics. Its work has no
// time limit as a whole.
func linkAction(o *session.Options, what *adminapi.LinkCommand, work func(context.Context, *session.Session) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		what.Verb, what.Name, what.Topics = cmd.Name(), args[0], slices.Compact(slices.Sorted(slices.Values(args[1:])))
		if cmd.Flag("all") != nil && what.All == (len(what.Topics) > 0) {
			return errors.New("give either the names of topics or --all")
		}
		if err := metadata.CheckLinkName(what.Name); err != nil {
			return err
		}
		s, ctx, end, err := o.Open(cmd, true, kgo.RequestTimeoutOverhead(sourceTime+5*time.Second))
		if err != nil {
			return err
		}
		defer end()
		s.Waits.Set("the link " + what.Name + " and its source cluster")
		return work(ctx, s)
	}
}

func sendLinkCommand(ctx context.Context, s *session.Session, what adminapi.LinkCommand) (*adminapi.LinkResult, error) {
	ctx, cancel := context.WithTimeout(ctx, s.ResponseTimeout+sourceTime)
	defer cancel()
	result, err := s.ExecuteLinkCommand(ctx, what)
	for i := 0; err == nil && i < len(result.Notes); i++ {
		s.Note(printable.Line(result.Notes[i]))
	}
	return result, err
}

// executeAndPrint sends a command, and prints the topics that it concerns.
func executeAndPrint(what *adminapi.LinkCommand, done string) func(context.Context, *session.Session) error {
	return func(ctx context.Context, s *session.Session) error {
		result, err := sendLinkCommand(ctx, s, *what)
		if err != nil {
			return err
		}
		err = s.Print(result, func() {
			var lines [][]string
			for _, t := range result.Topics {
				size := "-"
				if what.Verb == "create" {
					size = fmt.Sprint(t.Offsets)
				}
				lines = append(lines, []string{t.Name, fmt.Sprint(t.Partitions), size})
			}
			if lines != nil {
				s.Table("TOPIC PARTITIONS OFFSETS", lines)
			}
		})
		if !what.Execute {
			return errors.Join(err, session.ErrNotExecuted)
		}
		fmt.Fprintf(s.Errs, "link %s %s\n", what.Name, done)
		return err
	}
}

func executeFlag(cmd *cobra.Command, what *adminapi.LinkCommand) *cobra.Command {
	cmd.Flags().BoolVar(&what.Execute, "execute", false, "apply the change instead of only validating and showing it")
	return cmd
}

func linkCreate(o *session.Options) *cobra.Command {
	var what adminapi.LinkCommand
	var rate string
	cmd := &cobra.Command{Use: "create NAME", Short: "Create or reconfigure a link to the source cluster in " +
		"NAME.properties of the nodes' --links-dir", Args: cobra.ExactArgs(1),
		PreRunE: func(*cobra.Command, []string) (err error) {
			if what.Settings.Rate, err = config.ParseBytes(rate); err != nil {
				return fmt.Errorf("--rate: %w", err)
			}
			return what.Settings.Check()
		},
		RunE: linkAction(o, &what, executeAndPrint(&what, "is set up; chronik link status shows its progress"))}
	f := cmd.Flags()
	f.StringVar(&what.Settings.Topics, "topics", "",
		"a regular expression that matches whole topic names, including topics created later")
	f.StringVar(&what.Settings.Exclude, "exclude", "", "a regular expression for topics to exclude")
	f.StringVar(&what.Settings.Groups, "groups", ".*", "a regular expression for the groups whose offsets are copied; '' for none")
	f.BoolVar(&what.Settings.ACLs, "acls", false, "copy all topic, group and transactional id ACLs, not only the denials on mirrors")
	f.BoolVar(&what.Settings.WiderAccess, "allow-wider-access", false,
		"accept that users whom the source denies may read the mirrors")
	f.StringVar(&rate, "rate", "0", "the fetch throughput limit per node in bytes per second, such as 50MB; 0 is unlimited")
	return executeFlag(cmd, &what)
}

func linkSwitch(o *session.Options, verb, short string) *cobra.Command {
	what := adminapi.LinkCommand{Execute: true}
	return &cobra.Command{Use: verb + " NAME", Short: short, Args: cobra.ExactArgs(1), RunE: linkAction(o, &what, executeAndPrint(&what, verb+"d"))}
}

func linkDelete(o *session.Options) *cobra.Command {
	var what adminapi.LinkCommand
	return executeFlag(&cobra.Command{Use: "delete NAME", Short: "Delete a link that has no mirror topics; promoted " +
		"topics and ACLs are kept", Args: cobra.ExactArgs(1),
		RunE: linkAction(o, &what, executeAndPrint(&what, "deleted"))}, &what)
}

func linkAdopt(o *session.Options) *cobra.Command {
	var what adminapi.LinkCommand
	cmd := &cobra.Command{Use: "adopt NAME [TOPIC...]", Short: "Turn topics into mirrors of their promoted copies " +
		"(failback), without a full copy", Args: cobra.MinimumNArgs(1),
		RunE: linkAction(o, &what, executeAndPrint(&what, "copies these topics, which are read-only here"))}
	cmd.Flags().BoolVar(&what.All, "all", false, "all topics that have a promoted copy on the source cluster")
	return executeFlag(cmd, &what)
}

func linkStatus(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "status [NAME]", Short: "Show mirror topics, replication lag, and what is not mirrored", Args: cobra.MaximumNArgs(1),
		Long: "Show mirror topics, replication lag, and what is not mirrored. With a link name, -o json includes each partition.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			links, err := s.DescribeLinks(ctx, cmp.Or(args...))
			if err != nil {
				return err
			}
			return s.Print(links, func() {
				if len(links) == 0 {
					fmt.Fprintln(s.Out, "there are no links")
				}
				for _, l := range links {
					fmt.Fprintf(s.Out, "%s\n\n", l.Summary())
					printMirrors(s, l)
					printFindings(s, diagnose.LinkFindings(l))
				}
			})
		})}
}

func printMirrors(s *session.Session, l client.Link) {
	var lines [][]string
	for _, m := range l.Mirrors {
		lag, age := fmt.Sprint(m.Lag), client.LagTime(m.Progress).String()
		if !m.ReadOnly() || l.Paused {
			m.Waits = ""
		}
		if !m.ReadOnly() {
			lag, age, m.Failure = "-", "-", ""
		}
		lines = append(lines, []string{m.Name, l.State(m), lag, age, client.OrDash(cmp.Or(m.Failure, m.Waits, m.Note))})
	}
	s.Table("TOPIC STATE LAG AGE NOTE", lines)
}
