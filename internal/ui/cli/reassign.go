package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func reassignCommand() *cobra.Command {
	o := &session.Options{}
	cmd := session.AddFlags(&cobra.Command{Use: "reassign", Short: "Reassign partition replicas between nodes",
		Long: "Reassign partition replicas between nodes. plan generates a plan, start executes it, status shows " +
			"progress, throttle limits replication traffic, and cancel restores the original replicas."}, o)
	cmd.AddCommand(reassignPlan(o), reassignStart(o), reassignStatus(o), reassignThrottle(o), reassignCancel(o))
	return cmd
}

// plan says which nodes should hold the replicas of partitions. It has the format of Kafka's
// kafka-reassign-partitions, so that each tool reads the other's plans.
type plan struct {
	Version    int           `json:"version"`
	Partitions []planElement `json:"partitions"`
}

type planElement struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas"`
}

func reassignPlan(o *session.Options) *cobra.Command {
	var brokers []int32
	var replication int
	cmd := &cobra.Command{Use: "plan TOPIC... [--to 1,2,3]",
		Short: "Generate a reassignment plan that spreads topics evenly over nodes", Args: cobra.MinimumNArgs(1),
		Long: "Generate a reassignment plan (JSON) that spreads the partitions of topics evenly over racks and nodes. It moves " +
			"as few replicas as possible.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, names []string) error {
			topics, err := s.Admin.ListTopicsWithInternal(ctx, names...)
			if err != nil {
				return err
			}
			named := len(brokers) > 0
			if !named {
				known, err := s.Admin.ListBrokers(ctx)
				if err != nil {
					return err
				}
				brokers = known.NodeIDs()
			}
			var parts []kadm.PartitionDetail
			for _, t := range topics.Sorted() {
				if t.Err != nil {
					return fmt.Errorf("%s: %w", t.Topic, t.Err)
				}
				parts = append(parts, t.Partitions.Sorted()...)
			}
			if replication <= 0 {
				if err := keepTargets(ctx, s, parts, named); err != nil {
					return err
				}
			}
			if !named {
				if brokers, err = withoutAvoided(ctx, s, brokers, parts, replication); err != nil {
					return err
				}
			}
			p, err := spreadOverRacks(ctx, s, parts, brokers, spreadRules{replication: replication})
			if err != nil {
				return err
			}
			s.Note(config.ReplicationCaveat(strings.Join(names, " "), replication))
			e := json.NewEncoder(s.Out)
			e.SetIndent("", "  ")
			return e.Encode(p)
		})}
	cmd.Flags().Int32SliceVar(&brokers, "to", nil, "the nodes to use; default: all")
	cmd.Flags().IntVarP(&replication, "replication-factor", "r", 0, "the target replication factor; default: no change")
	return cmd
}

// keepTargets sets the replicas of the partitions in parts to their reassignment targets. In
// single-endpoint mode every partition appears to have one replica on a single node. It then fails unless
// the cluster has listed all replicas and the user has named the target nodes.
func keepTargets(ctx context.Context, s *session.Session, parts []kadm.PartitionDetail, named bool) error {
	var set kadm.TopicsSet
	for _, p := range parts {
		set.Add(p.Topic, p.Partition)
	}
	targets, err := s.Targets(ctx, set)
	if err != nil && !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return err
	}
	missing := "--to"
	for i, p := range parts {
		if target, ok := targets[record.TopicPartition{Topic: p.Topic, Partition: p.Partition}]; ok {
			parts[i].Replicas = target
		} else {
			missing, named = "--to and --replication-factor", false
		}
	}
	if named {
		return nil
	}
	if err := refuseProxyMode(ctx, s.Cluster); errors.Is(err, kerr.ClusterAuthorizationFailed) {
		fmt.Fprintln(s.Errs, "you may not describe the cluster: if its one node stands for several (single-endpoint "+
			"mode), this plan leaves each partition one replica; give --to and --replication-factor then")
	} else if err != nil {
		return fmt.Errorf("give %s, because %w", missing, err)
	}
	return nil
}

func reassignStart(o *session.Options) *cobra.Command {
	var file, topic string
	var partition int32
	var replicas []int32
	var throttle string
	var wait bool
	cmd := &cobra.Command{Use: "start (--plan FILE | --topic T --partition P --replicas 1,2,3)", Short: "Start a partition reassignment", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			p, err := readPlan(file, cmd.InOrStdin(), topic, partition, replicas)
			if err != nil {
				return err
			}
			s, ctx, done, err := o.Open(cmd, wait)
			if err != nil {
				return err
			}
			defer done()
			var req kadm.AlterPartitionAssignmentsReq
			var set kadm.TopicsSet
			for _, e := range p.Partitions {
				req.Assign(e.Topic, e.Partition, e.Replicas)
				set.Add(e.Topic, e.Partition)
			}
			if err := checkPlan(ctx, s, p, file == "" && !cmd.Flags().Changed("partition")); err != nil {
				return err
			}
			if throttle != "" {
				rate, err := s.ParseRate(throttle)
				if err != nil {
					return err
				}
				rows, err := plannedMoves(ctx, s, p)
				if err != nil {
					return err
				}
				if err := setThrottle(ctx, s, rows, rate); err != nil {
					return err
				}
			}
			if err := s.Reassign(ctx, req); err != nil {
				return withStarted(err, len(p.Partitions))
			}
			fmt.Fprintf(s.Errs, "started to move %d partitions\n", len(p.Partitions))
			if i := slices.IndexFunc(p.Partitions, func(e planElement) bool { return len(e.Replicas) == 2 }); i >= 0 {
				s.Note(config.ReplicationCaveat(p.Partitions[i].Topic, 2))
			}
			if !wait {
				return nil
			}
			if err := awaitReassigned(ctx, s, set); err != nil || throttle == "" {
				return err
			}
			others, err := s.Moving(ctx, nil)
			if err != nil {
				return err
			}
			if len(others) > 0 {
				fmt.Fprintf(s.Errs,
					"%d other partitions are still moving, so the throttle stays; remove it with: chronik reassign "+
						"throttle none\n", len(others))
				return nil
			}
			return removeThrottle(ctx, s)
		}}
	f := cmd.Flags()
	f.StringVar(&file, "plan", "", "a plan file from chronik reassign plan; - reads standard input")
	f.StringVar(&topic, "topic", "", "the topic to reassign, instead of --plan")
	f.Int32Var(&partition, "partition", 0, "the partition to reassign, instead of --plan; required if the topic has several")
	f.Int32SliceVar(&replicas, "replicas", nil, "the target replicas as node ids, with the preferred leader first")
	f.BoolVar(&wait, "wait", false, "wait for completion, showing progress; then remove the throttle, unless other "+
		"reassignments are in progress")
	f.StringVar(&throttle, "throttle", "", "limit each node's reassignment traffic, in and out, to this many bytes per "+
		"second, for example 10MiB")
	cmd.MarkFlagsMutuallyExclusive("plan", "topic")
	cmd.MarkFlagsOneRequired("plan", "topic")
	cmd.MarkFlagsRequiredTogether("topic", "replicas")
	return cmd
}

func readPlan(file string, stdin io.Reader, topic string, partition int32, replicas []int32) (plan, error) {
	if file == "" {
		return plan{Partitions: []planElement{{topic, partition, replicas}}}, nil
	}
	raw, err := session.ReadInput(file, stdin)
	if err != nil {
		return plan{}, err
	}
	p, err := parsePlan(raw)
	if err != nil {
		return plan{}, fmt.Errorf("%s: %w", file, err)
	}
	return p, nil
}

// plannedMoves returns the reassignments that Cluster.Moving will list once the plan has been started.
func plannedMoves(ctx context.Context, s *session.Session, p plan) ([]client.Move, error) {
	var rows []client.Move
	for _, e := range p.Partitions {
		topics, err := s.Admin.ListTopicsWithInternal(ctx, e.Topic)
		if err != nil {
			return nil, err
		}
		t := topics[e.Topic]
		if t.Err != nil {
			return nil, fmt.Errorf("%s: %w", e.Topic, t.Err)
		}
		now, ok := t.Partitions[e.Partition]
		if !ok {
			return nil, fmt.Errorf("%s has no partition %d", e.Topic, e.Partition)
		}
		row := client.Move{Topic: e.Topic, Partition: e.Partition, Replicas: slices.Clone(now.Replicas)}
		for _, id := range e.Replicas {
			if !slices.Contains(now.Replicas, id) {
				row.Adding = append(row.Adding, id)
			}
		}
		row.Replicas = append(row.Replicas, row.Adding...)
		rows = append(rows, row)
	}
	return rows, nil
}

func reassignStatus(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "status", Short: "Show reassignments in progress", Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			rows, err := s.Moving(ctx, nil)
			if err != nil {
				return err
			}
			if len(rows) > 0 {
				s.Measure(ctx, rows)
			}
			return s.Print(rows, func() {
				var lines [][]string
				for _, r := range rows {
					lines = append(lines, []string{r.Topic, fmt.Sprint(r.Partition), client.List(r.Replicas),
						client.List(r.Adding), client.List(r.Removing), r.Progress()})
				}
				s.Table("TOPIC PARTITION REPLICAS ADDING REMOVING COPIED", lines)
			})
		})}
}

// awaitReassigned waits until no partition of set is moving, and prints the progress.
func awaitReassigned(ctx context.Context, s *session.Session, set kadm.TopicsSet) error {
	said := ""
	for {
		rows, err := s.Moving(ctx, set)
		if err != nil {
			return err
		}
		if len(rows) > 0 {
			s.Measure(ctx, rows)
		}
		var copied, bytes int64
		for _, r := range rows {
			copied, bytes = copied+max(0, r.Copied), bytes+max(0, r.Bytes)
		}
		say := fmt.Sprintf("%d still moving", len(rows))
		if bytes > 0 {
			say += fmt.Sprintf(", %d%% of %s copied", copied*100/bytes, client.Size(bytes))
		}
		if say != said {
			said = say
			fmt.Fprintln(s.Errs, say)
		}
		if len(rows) == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%d partitions are still moving, and continue without this command: see chronik reassign status", len(rows))
		case <-time.After(500 * time.Millisecond):
		}
	}
}

func reassignCancel(o *session.Options) *cobra.Command {
	var topics []string
	cmd := &cobra.Command{Use: "cancel", Short: "Cancel reassignments and restore the original replicas", Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			rows, err := s.Moving(ctx, nil)
			if err != nil {
				return err
			}
			s.NoteMissingTopics(ctx, topics...)
			var req kadm.AlterPartitionAssignmentsReq
			n := 0
			for _, r := range rows {
				if len(topics) == 0 || slices.Contains(topics, r.Topic) {
					req.CancelAssign(r.Topic, r.Partition)
					n++
				}
			}
			if n == 0 {
				fmt.Fprintln(s.Errs, "nothing is moving")
				return nil
			}
			if err := s.Reassign(ctx, req); err != nil {
				return err
			}
			fmt.Fprintf(s.Errs, "%d reassignments cancelled\n", n)
			return nil
		})}
	cmd.Flags().StringSliceVarP(&topics, "topic", "t", nil, "only these topics; default: all reassignments in progress")
	return cmd
}

// withoutAvoided leaves out the nodes that lack a listener of the others, unless the partitions
// need them for their replicas.
func withoutAvoided(ctx context.Context, s *session.Session, nodes []int32, parts []kadm.PartitionDetail, replication int) ([]int32, error) {
	var o diagnose.Overview
	if err := diagnose.ListNodes(ctx, s.Cluster, &o); err != nil {
		return nil, err
	}
	rest := slices.DeleteFunc(slices.Clone(nodes), o.Avoids)
	needsMore := func(p kadm.PartitionDetail) bool { return replication <= 0 && len(p.Replicas) > len(rest) }
	if len(rest) == len(nodes) || replication > len(rest) || slices.ContainsFunc(parts, needsMore) {
		return nodes, nil
	}
	s.Note("the plan uses only nodes " + client.List(rest) + ", because the others lack a listener (chronik cluster status)")
	return rest, nil
}
