package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/records/importer"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func groupCommand() *cobra.Command {
	o := &session.Options{}
	cmd := session.AddFlags(&cobra.Command{Use: "group", Short: "Manage consumer, share and streams groups and their offsets"}, o)
	cmd.AddCommand(groupList(o), groupLags(o), groupDescribe(o), groupOffsets(o), groupSeek(o), groupSkip(o), groupRequeue(o),
		groupDelete(o), groupDeleteOffsets(o))
	return cmd
}

func groupList(o *session.Options) *cobra.Command {
	var states, types []string
	cmd := &cobra.Command{Use: "list [PATTERN...]", Aliases: []string{"ls"}, Short: "List groups",
		Long: "List all groups, or those that match a pattern. " + patternHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, patterns []string) error {
			rows, failed := s.Groups(ctx, states, types)
			fits := matcher(patterns...)
			rows = slices.DeleteFunc(rows, func(g client.Group) bool { return !fits(g.Group) })
			s.NoteFilteredGroups(ctx, len(rows))
			err := s.Print(rows, func() {
				var lines [][]string
				for _, r := range rows {
					lines = append(lines, []string{r.Group, client.OrDash(r.Type), client.OrDash(r.State),
						client.OrDash(r.ProtocolType), fmt.Sprint(r.Coordinator)})
				}
				s.Table("GROUP TYPE STATE PROTOCOL COORDINATOR", lines)
			})
			return errors.Join(failed, err)
		})}
	cmd.Flags().StringSliceVar(&states, "state", nil, "list only groups in these states, such as Stable or Empty")
	cmd.Flags().StringSliceVar(&types, "type", nil, "list only groups of these types: classic, consumer, share, streams")
	return cmd
}

func groupDescribe(o *session.Options) *cobra.Command {
	var rebalances bool
	var cmd *cobra.Command
	cmd = &cobra.Command{Use: "describe GROUP...", Short: "Show group members, assignments, lag and the last rebalances", Args: cobra.MinimumNArgs(1),
		RunE: o.Run(func(ctx context.Context, s *session.Session, names []string) error {
			out, err := s.DescribeGroups(ctx, names)
			if len(out) == 0 {
				return err
			}
			s.AddKeyStatuses(ctx, out)
			for i := range out {
				s.AddTimeLags(ctx, &out[i])
			}

			// A script would take the rows of a further table for partitions.
			file, isFile := printable.Raw(cmd.OutOrStdout()).(*os.File)
			readByHand := isFile && session.LeadsTerminal(file)
			if rebalances || readByHand || s.Output == "json" {
				for i := range out {
					s.AddRebalances(ctx, &out[i])
				}
			}

			return errors.Join(err, s.Print(out, func() {
				for i, d := range out {
					if i > 0 {
						fmt.Fprintln(s.Out)
					}
					showGroup(s, d)
				}
			}))
		})}
	cmd.Flags().BoolVar(&rebalances, "rebalances", false, "show the last rebalances even if the output is not a terminal")
	return cmd
}

func showGroup(s *session.Session, d client.GroupDetail) {
	lag := fmt.Sprint(d.TotalLag)
	if d.TotalLag < 0 {
		lag = "unknown"
	} else if d.Unknown > 0 {
		lag = "unknown, at least " + lag
	}
	what, head := "group", "TOPIC PARTITION COMMITTED END LAG MEMBER TIME-LAG STALLED ERROR"
	if d.Type == client.ShareGroup {
		what, head = "share group", "TOPIC PARTITION START END LAG MEMBERS ERROR"
	} else if d.Type == client.StreamsGroup {
		what = "streams group"
	}
	fmt.Fprintf(s.Out, "%s %s: %s, protocol %s, coordinator %d, %d members, lag %s\n", what,
		printable.Line(d.Group), d.State, printable.Line(client.OrDash(d.Protocol)), d.Coordinator, len(d.Members), lag)
	if waiting := d.Waiting(); waiting != "" {
		fmt.Fprintln(s.Out, "waiting:", printable.Line(waiting))
	}
	for _, status := range d.Statuses {
		fmt.Fprintln(s.Out, "status:", printable.Line(status))
	}
	var lines [][]string
	for _, m := range d.Members {
		lines = append(lines, []string{m.Member, client.OrDash(m.Instance), client.OrDash(m.Client), client.OrDash(m.Host), fmt.Sprint(m.Assigned)})
	}
	if len(lines) > 0 {
		s.Table("MEMBER INSTANCE CLIENT HOST PARTITIONS", lines)
	}
	lines = nil
	for _, t := range d.Tasks {
		lines = append(lines, []string{t.Name(), t.Role, client.Number(t.Lag), client.OrDash(t.Client), t.Member})
	}
	if len(lines) > 0 {
		s.Table("TASK ROLE LAG CLIENT MEMBER", lines)
	}
	lines = nil
	for _, p := range d.Partitions {
		line := []string{p.Topic, fmt.Sprint(p.Partition), client.Number(p.Committed), client.Number(p.End), client.Number(p.Lag)}
		if d.Type == client.ShareGroup {
			line = append(line, fmt.Sprint(p.Members))
		} else {
			line = append(line, client.OrDash(p.Member), p.Time.String(), client.OrDash(p.Time.Stalled()))
		}
		lines = append(lines, append(line, client.OrDash(p.Error)))
	}
	if len(lines) > 0 {
		s.Table(head, lines)
	}
	showRebalances(s, d.Rebalances)
}

func showRebalances(s *session.Session, all []client.Rebalance) {
	var lines [][]string
	for _, r := range all {
		lines = append(lines, []string{r.Time.Format(time.RFC3339), fmt.Sprint(r.Epoch),
			client.OrDash(r.Client), client.OrDash(r.Host), client.OrDash(r.Member), r.Why()})
	}
	if len(lines) > 0 {
		s.Table("REBALANCED EPOCH CLIENT HOST MEMBER REASON", lines)
	}
}

func groupOffsets(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "offsets GROUP", Short: "Show a group's committed offsets, or a share group's start offsets", Args: cobra.ExactArgs(1),
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			all, _, err := s.GroupOffsets(ctx, args[0])
			if err != nil {
				return err
			}
			if len(all) == 0 {
				s.NoteMissing(ctx, session.GroupKind, args[0])
			}
			rows := []client.CommittedOffset{}
			var errs []error
			for _, r := range all.Sorted() {
				if r.Err != nil {
					errs = append(errs, fmt.Errorf("%s-%d: %w", r.Topic, r.Partition, r.Err))
					continue
				}
				rows = append(rows, client.CommittedOffsetOf(r.Offset))
			}
			err = s.Print(rows, func() {
				var lines [][]string
				for _, r := range rows {
					lines = append(lines, []string{r.Topic, fmt.Sprint(r.Partition), fmt.Sprint(r.Offset),
						client.Number(int64(r.Epoch)), client.OrDash(r.Metadata)})
				}
				s.Table("TOPIC PARTITION OFFSET EPOCH METADATA", lines)
			})
			return errors.Join(append(errs, err)...)
		})}
}

func groupSeek(o *session.Options) *cobra.Command {
	var seek change.SeekGroup
	var other, file string
	var lists []string
	var do session.Consent
	cmd := &cobra.Command{Use: "seek GROUP --to POSITION", Short: "Reset a group's committed offsets", Args: cobra.ExactArgs(1),
		Long: "Reset a group's committed offsets. The group must have no active members. Without --execute the command " +
			"only shows the planned changes.\n\n" + client.PositionHelp +
			".\n\n--by shifts each offset forward or back from its committed value. --to-group and --to-file copy the " +
			"offsets from another group or a file. A group that does not exist is created: as a share group with " +
			"--share, or if share group configs are set for its name, and otherwise as a consumer group.",
		Example: "  chronik group reset-offsets billing --to earliest --execute      # Kafka's --to-earliest\n" +
			"  chronik group reset-offsets billing --to 2026-01-31 -t orders    # Kafka's --to-datetime\n" +
			"  chronik group reset-offsets billing --by -100                    # Kafka's --shift-by",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			seek.Group = args[0]
			var err error
			if seek.Offsets, err = givenOffsets(ctx, s, other, file, lists); err != nil {
				return err
			}
			if committed, _, err := s.GroupOffsets(ctx, seek.Group); err == nil && len(committed) == 0 {
				s.NoteSimilar(ctx, session.GroupKind, seek.Group)
			}
			return s.Make(ctx, seek, do)
		})}
	f := cmd.Flags()
	f.StringSliceVarP(&seek.Topics, "topic", "t", nil, "only these topics; default: all for which the group has committed offsets")
	f.Int32SliceVarP(&seek.Partitions, "partition", "p", nil, "only these partitions")
	f.StringVar(&seek.To, "to", "", "the position to reset to")
	f.StringVar(&other, "to-group", "", "copy the offsets of this group")
	f.StringVar(&file, "to-file", "", "reset to the offsets in this file: the output of chronik group offsets, or "+
		"lines of topic, partition and offset; - is standard input")
	f.Int64Var(&seek.By, "by", 0, "shift by this many records; negative values shift back")
	f.BoolVar(&seek.Share, "share", false, "treat the group as a share group, even if it does not exist yet")
	f.StringArrayVar(&lists, "to-offsets", nil, "reset to a topic's offsets by partition, such as orders:0@150,1@30; may be repeated")
	do.Flag(f)
	cmd.MarkFlagsMutuallyExclusive("to", "by", "to-group", "to-file", "to-offsets")
	cmd.MarkFlagsOneRequired("to", "by", "to-group", "to-file", "to-offsets")
	return cmd
}

// givenOffsets returns the offsets of a group, in a file or in lists, and nil if none of them is named.
func givenOffsets(ctx context.Context, s *session.Session, group, file string, lists []string) (map[string]map[int32]int64, error) {
	var all kadm.Offsets
	switch {
	case len(lists) > 0:
		return change.ParseTopicOffsets(lists)
	case group != "":
		committed, _, err := s.GroupOffsets(ctx, group)
		if err = cmp.Or(err, committed.Error()); err != nil || len(committed) == 0 {
			s.NoteSimilar(ctx, session.GroupKind, group)
			return nil, fmt.Errorf("group %s: %w", group, cmp.Or(err, errors.New("it has no offsets: chronik group list shows all groups")))
		}
		all = committed.Offsets()
	case file != "":
		raw, err := session.ReadInput(config.ExpandHome(file), s.In)
		if err != nil {
			return nil, err
		}
		if all, err = importer.Offsets(raw); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	default:
		return nil, nil
	}

	given := map[string]map[int32]int64{}
	for topic, offsets := range all {
		given[topic] = map[int32]int64{}
		for partition, o := range offsets {
			given[topic][partition] = o.At
		}
	}
	return given, nil
}

func groupDelete(o *session.Options) *cobra.Command {
	var do deletion
	var emptyFor time.Duration
	var cmd *cobra.Command
	cmd = &cobra.Command{Use: "delete GROUP...", Short: "Delete groups and their offsets", Args: cobra.MinimumNArgs(1),
		Long: "Delete groups and their offsets. The groups must have no members. " + session.ConsentHelp,
		Example: "  chronik group delete --match 'job-*' --empty-for 24h             # a dry run\n" +
			"  chronik group delete --match 'job-*' --empty-for 24h --execute",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			names, err := do.names(ctx, s, args, session.GroupNames)
			if len(names) == 0 {
				return err
			}

			groups := change.DeleteGroups{Groups: names}
			if cmd.Flags().Changed("empty-for") {
				groups.EmptyFor = new(emptyFor.Milliseconds())
			}
			return s.Make(ctx, groups, do.Consent)
		})}
	do.flags(cmd)
	config.DurationVar(cmd.Flags(), &emptyFor, "empty-for", 0,
		"delete only groups that have had no members and no commits for this long")
	return cmd
}
