package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/config"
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

// planFile has the format of Kafka's kafka-reassign-partitions, so that each tool reads the other's plans.
type planFile struct {
	Version    int                 `json:"version"`
	Partitions []change.Assignment `json:"partitions"`
}

func reassignPlan(o *session.Options) *cobra.Command {
	var nodes []int32
	var factor int
	cmd := &cobra.Command{Use: "plan TOPIC... [--to 1,2,3]",
		Short: "Generate a reassignment plan that spreads topics evenly over nodes", Args: cobra.MinimumNArgs(1),
		Long: "Generate a reassignment plan (JSON) that spreads the partitions of topics evenly over racks and nodes. It moves " +
			"as few replicas as possible.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, names []string) error {
			assignments, err := change.Spread{Topics: names, Nodes: nodes, Factor: max(0, factor)}.Assignments(ctx, s.Cluster)
			if err != nil {
				return err
			}

			s.Note(config.ReplicationCaveat(strings.Join(names, " "), factor))
			e := json.NewEncoder(s.Out)
			e.SetIndent("", "  ")
			return e.Encode(planFile{1, assignments})
		})}
	cmd.Flags().Int32SliceVar(&nodes, "to", nil, "the nodes to use; default: all that are not draining")
	cmd.Flags().IntVarP(&factor, "replication-factor", "r", 0, "the target replication factor; default: no change")
	return cmd
}

func reassignStatus(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "status", Short: "Show reassignments in progress", Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			view, err := diagnose.ReadOverview(ctx, s.Cluster)
			if err != nil {
				return err
			}
			if len(view.Moving) > 0 {
				s.Measure(ctx, view.Moving)
			}
			for _, throttle := range view.Throttles() {
				s.Note(throttle)
			}

			return s.Print(view.Moving, func() {
				var lines [][]string
				for _, r := range view.Moving {
					lines = append(lines, []string{r.Topic, fmt.Sprint(r.Partition), client.List(r.Replicas),
						client.List(r.Adding), client.List(r.Removing), r.Progress()})
				}
				s.Table("TOPIC PARTITION REPLICAS ADDING REMOVING COPIED", lines)
			})
		})}
}

func reassignThrottle(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "throttle RATE|none", Short: "Set or remove the replication throttle for reassignments", Args: cobra.ExactArgs(1),
		Long: "Limit the bytes per second that each node sends and receives for reassignments, for example 500000, " +
			"10MiB or 1GiB. The limit also applies to reassignments that start later. It ends with the drain that is in " +
			"progress, or else with the next one. none removes all replication throttles in the cluster.",
		Example: "  chronik reassign throttle 20MiB\n  chronik reassign throttle none",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			throttle, err := change.ParseThrottle(args[0])
			if err != nil {
				return err
			}
			noteRate(s, args[0])
			return s.Make(ctx, throttle, session.Consent{})
		})}
}

// noteRate says how many bytes a typed rate stands for, if programs disagree on the size of its unit.
func noteRate(s *session.Session, typed string) {
	s.Note(config.SayBytes(strings.TrimSuffix(typed, "/s")))
}

func reassignCancel(o *session.Options) *cobra.Command {
	var cancel change.CancelMoves
	cmd := &cobra.Command{Use: "cancel", Short: "Cancel reassignments and restore the original replicas", Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			s.NoteMissingTopics(ctx, cancel.Topics...)
			return s.Make(ctx, cancel, session.Consent{})
		})}
	cmd.Flags().StringSliceVarP(&cancel.Topics, "topic", "t", nil, "only these topics; default: all reassignments in progress")
	return cmd
}
