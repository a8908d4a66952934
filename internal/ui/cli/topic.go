package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func topicCommand() *cobra.Command {
	o := &session.Options{}
	cmd := session.AddFlags(&cobra.Command{Use: "topic", Short: "Create, describe, alter and delete topics"}, o)
	cmd.AddCommand(topicList(o), topicCreate(o), topicDescribe(o), topicAlter(o), topicGrow(o), topicTrim(o), topicDelete(o), topicRestore(o))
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
	var partitions int32
	var replication int16
	var configs []string
	var dry, mayExist bool
	cmd := &cobra.Command{Use: "create TOPIC...", Short: "Create topics", Args: cobra.MinimumNArgs(1),
		RunE: o.Run(func(ctx context.Context, s *session.Session, names []string) error {
			set, err := pairs(configs)
			if err != nil {
				return err
			}
			if err := s.FromTyped(config.Topics, set); err != nil {
				return err
			}
			create := s.Admin.CreateTopics
			if dry {
				create = s.Admin.ValidateCreateTopics
			}
			all, err := create(ctx, partitions, replication, set, names...)
			if err != nil {
				return err
			}
			var changes []kadm.AlterConfig
			for _, name := range slices.Sorted(maps.Keys(set)) {
				changes = append(changes, kadm.AlterConfig{Name: name, Value: set[name]})
			}
			s.NoteInert(config.Topics, changes)
			var errs []error
			for _, r := range all.Sorted() {
				if r.Err == nil && r.NumPartitions < 0 { // The response has the counts only with describe-configs (KIP-525).
					r.NumPartitions, r.ReplicationFactor = createdCounts(ctx, s, r.Topic, partitions, replication, dry)
				}

				switch {
				case mayExist && errors.Is(r.Err, kerr.TopicAlreadyExists):
					fmt.Fprintf(s.Errs, "%s exists, and stays as it is\n", r.Topic)
				case r.Err != nil:
					errs = append(errs, fmt.Errorf("%s: %w", r.Topic, client.CreateRefusal(r.Err, r.ErrMessage)))
				case dry:
					fmt.Fprintf(s.Errs, "%s could be created\n", r.Topic)
				default:
					fmt.Fprintln(s.Errs, createdLine(r))
				}
				if r.Err == nil {
					s.Note(config.ReplicationCaveat(r.Topic, int(r.ReplicationFactor)))
				}
			}
			return errors.Join(errs...)
		})}
	f := cmd.Flags()
	f.Int32VarP(&partitions, "partitions", "p", -1, "the number of partitions; -1 uses the cluster's default")
	f.Int16VarP(&replication, "replication-factor", "r", -1, "the number of replicas of each partition; -1 uses the cluster's default")
	f.StringArrayVarP(&configs, "config", "c", nil, "a config as name=value, for example retention.ms=7d; may be repeated")
	f.BoolVar(&mayExist, "if-not-exists", false, "succeed if the topic already exists, regardless of its partitions and configs")
	f.BoolVar(&dry, "dry-run", false, "validate the request without applying it")
	return cmd
}

// createdCounts returns the partitions and the replication factor of a new topic from its metadata. If the user may not
// describe it, or after a dry run, it returns those that were requested.
func createdCounts(ctx context.Context, s *session.Session, name string, partitions int32, replication int16, dry bool) (int32, int16) {
	if dry {
		return partitions, replication
	}

	t, err := s.Topic(ctx, name)
	if err != nil {
		return partitions, replication
	}
	return int32(t.Partitions), int16(t.Replication)
}

// createdLine reports a new topic. Negative counts are the cluster's defaults.
func createdLine(r kadm.CreateTopicResponse) string {
	partitions := "the default number of partitions"
	if r.NumPartitions >= 0 {
		partitions = fmt.Sprintf("%d partitions", r.NumPartitions)
	}

	replication := "the default replication factor"
	if r.ReplicationFactor >= 0 {
		replication = fmt.Sprintf("replication factor %d", r.ReplicationFactor)
	}
	return fmt.Sprintf("%s created: %s, %s", r.Topic, partitions, replication)
}

// pairs parses name=value arguments.
func pairs(args []string) (map[string]*string, error) {
	out := map[string]*string{}
	for _, a := range args {
		name, value, ok := strings.Cut(a, "=")
		if !ok || name == "" {
			return nil, fmt.Errorf("%q is not name=value", a)
		}
		out[name] = &value
	}
	return out, nil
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
			value = *c.Value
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
			changes, err := e.list(s, config.Topics)
			if err != nil {
				return err
			}
			alter := s.Admin.AlterTopicConfigs
			if e.dry {
				alter = s.Admin.ValidateAlterTopicConfigs
			}
			err = mayAlter(ctx, s, &e, func(ctx context.Context) ([]client.Alteration, error) {
				return s.Alterations(ctx, changes, names)
			})
			if err != nil {
				return err
			}
			all, err := alter(ctx, changes, names...)
			if err != nil {
				return err
			}
			s.NoteInert(config.Topics, changes)
			var errs []error
			for _, r := range all {
				switch {
				case r.Err != nil:
					errs = append(errs, fmt.Errorf("%s: %w", r.Name, client.Refusal(r.Err, r.ErrMessage)))
				case e.dry:
					fmt.Fprintf(s.Errs, "%s could be altered\n", r.Name)
				default:
					fmt.Fprintf(s.Errs, "%s altered\n", r.Name)
				}
			}
			return errors.Join(errs...)
		})}
	e.flags(cmd.Flags())
	return cmd
}
