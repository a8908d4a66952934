package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// starting has the flags of chronik reassign start.
type starting struct {
	file             string
	one              change.Assignment
	factor, throttle string
	wait             bool
	do               session.Consent
}

func reassignStart(o *session.Options) *cobra.Command {
	var a starting
	cmd := &cobra.Command{Use: "start (--plan FILE | --topic T --partition P --replicas 1,2,3 | --topic T -r 3)",
		Short: "Start a partition reassignment", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			moves, set, err := a.parse(cmd.InOrStdin())
			if err != nil {
				return err
			}
			s, ctx, done, err := o.Open(cmd, a.wait)
			if err != nil {
				return err
			}
			defer done()

			s.NoteMissingTopics(ctx, set.Topics()...)
			noteRate(s, a.throttle)
			if a.file == "" && !cmd.Flags().Changed("partition") {
				if set, err = a.wholeTopic(ctx, s); err != nil {
					return err
				}
			}

			if err := s.Make(ctx, moves, a.do); err != nil || !a.wait {
				return err
			}
			if err := awaitReassigned(ctx, s, set); err != nil || a.throttle == "" {
				return err
			}
			return endThrottle(ctx, s)
		}}

	f := cmd.Flags()
	f.StringVar(&a.file, "plan", "", "a plan file from chronik reassign plan; - reads standard input")
	f.StringVar(&a.one.Topic, "topic", "", "the topic to reassign, instead of --plan")
	f.Int32Var(&a.one.Partition, "partition", 0, "the partition to reassign, instead of --plan; required if the topic has several")
	f.Int32SliceVar(&a.one.Replicas, "replicas", nil, "the target replicas as node ids, with the preferred leader first")
	f.StringVarP(&a.factor, "replication-factor", "r", "", "add or remove replicas of the whole topic, instead of --replicas; "+
		"a lower factor needs --execute")
	f.BoolVar(&a.wait, "wait", false, "wait for completion, showing progress; then remove the throttle, unless other "+
		"reassignments are in progress")
	f.StringVar(&a.throttle, "throttle", "", "limit each node's reassignment traffic, in and out, to this many bytes per "+
		"second, for example 10MiB")
	a.do.Flag(f)
	a.do.DryFlag(f)

	cmd.MarkFlagsOneRequired("plan", "topic")
	cmd.MarkFlagsOneRequired("plan", "replicas", "replication-factor")
	cmd.MarkFlagsMutuallyExclusive("plan", "topic")
	cmd.MarkFlagsMutuallyExclusive("plan", "replicas", "replication-factor")
	cmd.MarkFlagsMutuallyExclusive("partition", "replication-factor")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "wait")
	return cmd
}

// parse returns the change, and the partitions that the flags or the plan file name.
func (a *starting) parse(stdin io.Reader) (_ change.Change, _ kadm.TopicsSet, err error) {
	moves := change.Reassign{Partitions: []change.Assignment{a.one}}
	if a.throttle != "" {
		if moves.Rate, err = change.ParseRate(a.throttle); err != nil {
			return nil, nil, err
		}
	}

	switch {
	case a.factor != "":
		replication, err := change.ParseSetReplication(a.one.Topic, a.factor)
		replication.Rate = moves.Rate
		return replication, moves.Set(), err
	case a.file == "":
		return moves, moves.Set(), a.one.Check()
	}

	raw, err := session.ReadInput(a.file, stdin)
	if err != nil {
		return nil, nil, err
	}
	if moves.Partitions, err = change.ParsePlanFile(raw); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", a.file, err)
	}
	return moves, moves.Set(), nil
}

// wholeTopic returns the partitions of --topic. It fails if --replicas is to be given to one of several.
func (a *starting) wholeTopic(ctx context.Context, s *session.Session) (set kadm.TopicsSet, _ error) {
	topic, _ := s.Topic(ctx, a.one.Topic) // The plan reports a missing topic, and a hidden one is left to the cluster.
	if topic.Partitions > 1 && a.factor == "" {
		return nil, fmt.Errorf("%s has %d partitions: name one with --partition, or move all with chronik reassign plan",
			topic.Name, topic.Partitions)
	}

	for partition := range int32(max(1, topic.Partitions)) {
		set.Add(a.one.Topic, partition)
	}
	return set, nil
}

// awaitReassigned waits until no partition of set is moving, and prints the progress.
func awaitReassigned(ctx context.Context, s *session.Session, set kadm.TopicsSet) error {
	printed := ""
	for {
		moves, err := s.Moving(ctx, set)
		if err != nil {
			return err
		}
		if len(moves) == 0 {
			fmt.Fprintln(s.Errs, "0 still moving")
			return nil
		}

		s.Measure(ctx, moves)
		progress := fmt.Sprintf("%d still moving", len(moves))
		if total := totalOf(moves); total.Bytes > 0 {
			progress += ", " + total.Progress() + " copied"
		}
		if progress != printed {
			fmt.Fprintln(s.Errs, progress)
			printed = progress
		}

		if clock.Sleep(ctx, clock.System{}, 500*time.Millisecond) != nil {
			return fmt.Errorf("%d partitions are still moving, and continue without this command: see chronik reassign status", len(moves))
		}
	}
}

// totalOf adds up the known progress of reassignments.
func totalOf(moves []client.Move) (total client.Move) {
	for _, m := range moves {
		total.Copied += max(0, m.Copied)
		total.Bytes += max(0, m.Bytes)
	}
	return total
}

// endThrottle removes the throttle of reassignments that have ended, unless others may need it.
func endThrottle(ctx context.Context, s *session.Session) error {
	others, err := s.Moving(ctx, nil)
	if err != nil {
		return err
	}
	if len(others) > 0 {
		fmt.Fprintf(s.Errs, "%d other partitions are still moving, so the throttle stays; remove it with: "+
			"chronik reassign throttle none\n", len(others))
		return nil
	}

	if err := change.RemoveListedThrottle(ctx, s.Cluster); err != nil {
		return err
	}
	fmt.Fprintln(s.Errs, "the throttle of this reassignment was removed")
	return nil
}
