package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/recordcmd"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func topicCommand() *cobra.Command {
	o := &session.Options{}
	cmd := session.AddFlags(&cobra.Command{Use: "topic", Short: "Create, describe, alter and delete topics"}, o)
	cmd.AddCommand(topicList(o), topicCreate(o), topicDescribe(o), topicAlter(o), topicGrow(o), topicTrim(o), topicDelete(o), topicRestore(o))
	cmd.AddCommand(recordcmd.EraseCommand(o))
	return cmd
}

func topicList(o *session.Options) *cobra.Command {
	var internal bool
	cmd := &cobra.Command{Use: "list [PATTERN...]", Aliases: []string{"ls"}, Short: "List topics",
		Long: "List all topics, or those that match a pattern. " + patternHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, patterns []string) error {
			rows, err := s.Topics(ctx, internal)
			if err != nil {
				return err
			}
			fits := matcher(patterns...)
			rows = slices.DeleteFunc(rows, func(t client.Topic) bool { return !fits(t.Name) })
			s.NoteFiltered(ctx, len(rows), "topics", client.OnTopic(auth.Describe, auth.Wildcard))
			return s.Print(rows, func() {
				var lines [][]string
				for _, r := range rows {
					lines = append(lines, []string{r.Name, strconv.Itoa(r.Partitions), strconv.Itoa(r.Replication), strconv.Itoa(r.Leaderless)})
				}
				s.Table("TOPIC PARTITIONS REPLICATION LEADERLESS", lines)
			})
		})}
	cmd.Flags().BoolVar(&internal, "internal", false, "also list internal topics")
	return cmd
}

func topicCreate(o *session.Options) *cobra.Command {
	var partitions, replicas string
	var configs []string
	var create change.CreateTopics
	var do session.Consent
	cmd := &cobra.Command{Use: "create TOPIC...", Short: "Create topics", Args: cobra.MinimumNArgs(1),
		PreRunE: func(_ *cobra.Command, names []string) error {
			edits, err := change.ParseEdits(config.Topics, kadm.SetConfig, configs)
			if err != nil {
				return err
			}

			for _, name := range names {
				topic, err := change.ParseNewTopic(name, partitions, replicas, edits)
				if err != nil {
					return err
				}
				create.Topics = append(create.Topics, topic)
			}
			return nil
		},
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error { return s.Make(ctx, create, do) })}
	f := cmd.Flags()
	f.StringVarP(&partitions, "partitions", "p", "", "the `number` of partitions, instead of the cluster's default")
	f.StringVarP(&replicas, "replication-factor", "r", "", "the `number` of replicas of each partition, instead of the cluster's default")
	f.StringArrayVarP(&configs, "config", "c", nil, "a config as name=value, for example retention.ms=7d; may be repeated")
	f.BoolVar(&create.MayExist, "if-not-exists", false, "succeed if the topic already exists, regardless of its partitions and configs")
	do.DryFlag(f)
	return cmd
}

func topicDescribe(o *session.Options) *cobra.Command {
	var all bool
	cmd := &cobra.Command{Use: "describe TOPIC...", Short: "Show topics with their partitions and configs", Args: cobra.MinimumNArgs(1),
		RunE: o.Run(func(ctx context.Context, s *session.Session, names []string) error {
			details, err := s.DescribePermittedTopics(ctx, names, all)
			if len(details) == 0 {
				return err
			}

			err = errors.Join(err, reportHiddenConfigs(ctx, s, details, all))

			return errors.Join(err, s.Print(details, func() {
				for i, d := range details {
					if i > 0 {
						fmt.Fprintln(s.Out)
					}
					showTopic(s, d)
					showTiers(ctx, s, d)
				}
			}))
		})}
	cmd.Flags().BoolVar(&all, "all-configs", false, "also show configs that have their default value")
	return cmd
}

// reportHiddenConfigs names the topics whose configs the user may not see. That is an error if they are required, and
// otherwise a note.
func reportHiddenConfigs(ctx context.Context, s *session.Session, details []client.TopicDetail, required bool) error {
	var names client.Named
	var needs []client.Need
	for _, d := range details {
		if d.ConfigsHidden {
			names = append(names, d.Name)
			needs = append(needs, client.OnTopic(auth.DescribeConfigs, d.Name))
		}
	}
	if len(names) == 0 {
		return nil
	}

	hidden := fmt.Sprintf("the configs of %s are not shown", names)
	if required {
		return fmt.Errorf("%s: %w", hidden, kerr.TopicAuthorizationFailed)
	}
	s.Note(hidden + ". " + s.ExplainDenial(ctx, kerr.TopicAuthorizationFailed, needs...))
	return nil
}

func showTopic(s *session.Session, d client.TopicDetail) {
	fmt.Fprintf(s.Out, "topic %s, id %s, %d partitions\n", d.Name, d.ID, len(d.Partitions))
	for _, c := range d.Configs {
		value := "(none)"
		if c.Value != nil {
			value = change.PlainValue(config.Topics, c.Name, *c.Value)
		}
		fmt.Fprintf(s.Out, "  %s=%s\n", c.Name, printable.Line(value))
	}
	var lines [][]string
	for _, p := range d.Partitions {
		records := int64(-1)
		if p.Start >= 0 && p.End >= 0 {
			records = p.End - p.Start
		}
		lines = append(lines, []string{fmt.Sprint(p.Partition), client.Number(int64(p.Leader)), fmt.Sprint(p.LeaderEpoch),
			client.List(p.Replicas), client.List(p.ISR), client.List(p.Offline),
			client.Number(p.Start), client.Number(p.End), client.Number(records), client.Number(p.Bytes)})
	}
	s.Table("PARTITION LEADER EPOCH REPLICAS ISR OFFLINE START END RECORDS BYTES", lines)
}

// showTiers says where the records of a tiered topic are.
func showTiers(ctx context.Context, s *session.Session, d client.TopicDetail) {
	if !slices.ContainsFunc(d.Configs, func(c client.Config) bool {
		return c.Name == config.RemoteEnable && c.Value != nil && strings.EqualFold(*c.Value, "true")
	}) {
		return
	}
	local, _ := s.Admin.ListLocalLogStartOffsets(ctx, d.Name) // The table has dashes then.
	uploaded, _ := s.Admin.ListLatestRemoteOffsets(ctx, d.Name)
	var lines [][]string
	for _, p := range d.Partitions {
		line := []string{fmt.Sprint(p.Partition), "-", "-"}
		for i, all := range []kadm.ListedOffsets{local, uploaded} {
			if l, ok := all.Lookup(d.Name, p.Partition); ok && l.Err == nil {
				line[i+1] = client.Number(l.Offset)
			}
		}
		lines = append(lines, line)
	}
	fmt.Fprintln(s.Out, "BYTES counts only what a node has. The offsets of the tiers:")
	s.Table("PARTITION FIRST-LOCAL LAST-UPLOADED", lines)
}

func topicAlter(o *session.Options) *cobra.Command {
	var e edits
	cmd := &cobra.Command{Use: "alter TOPIC...", Short: "Alter topic configs", Args: cobra.MinimumNArgs(1),
		Long: "Alter topic configs. Lowering retention or changing the cleanup policy can delete records. " + alterHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, names []string) error {
			return e.alter(ctx, s, change.AlterConfigs{Kind: kmsg.ConfigResourceTypeTopic, Names: names})
		})}
	e.flags(cmd.Flags())
	return cmd
}
