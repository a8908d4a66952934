package cli

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/cluster/placement"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func clusterBalance(o *session.Options) *cobra.Command {
	var stop, resume, postponed bool
	cmd := &cobra.Command{Use: "balance", Short: "Show, pause or resume automatic partition balancing", Args: cobra.NoArgs,
		Long: "Show the reassignments that the balancer plans next, and why. An uneven load must last for " +
			"auto.partition.balance.delay.ms before data are copied for it; --postponed lists the reassignments that " +
			"wait. --pause stops balancing for the whole cluster; reassignments in progress still finish, and drains " +
			"continue.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			if stop || resume {
				return s.Make(ctx, change.PauseBalancing{Resume: resume}, session.Consent{})
			}
			view, err := diagnose.ReadOverview(ctx, s.Cluster)
			if err != nil {
				return err
			}
			return printPlan(s, view, postponed)
		})}
	cmd.Flags().BoolVar(&stop, "pause", false, "pause automatic balancing")
	cmd.Flags().BoolVar(&resume, "resume", false, "resume automatic balancing")
	cmd.Flags().BoolVar(&postponed, "postponed", false, "list the postponed reassignments instead of the next ones")
	cmd.MarkFlagsMutuallyExclusive("pause", "resume", "postponed")
	return cmd
}

// printPlan lists the next moves, or the postponed ones, and sums up both.
func printPlan(s *session.Session, view *diagnose.Overview, postponed bool) error {
	rows, bytes, stuck := view.Plan()
	forecast := view.Forecast(bytes, client.Size)
	listed := rows
	if postponed {
		listed = forecast.Postponed
	}

	err := s.Print(listed, func() {
		var lines [][]string
		for _, r := range listed {
			lines = append(lines, []string{r.Topic, fmt.Sprint(r.Partition), client.List(r.From), client.List(r.To), client.Size(r.Bytes), r.Why})
		}
		s.Table("TOPIC PARTITION FROM TO SIZE WHY", lines)
		if view.Paused {
			fmt.Fprintln(s.Errs, "this waits for: chronik cluster balance --resume")
		}
		if !postponed {
			fmt.Fprintf(s.Errs, "%d moves, %s to copy; %d under way\n", len(rows), client.Size(bytes), len(view.Moving))
		}
		for _, text := range stuck {
			fmt.Fprintln(s.Errs, "stuck: "+text)
		}
	})

	// These lines go to standard error beside JSON too, where an empty list would suggest that nothing is left to do.
	for _, text := range forecast.Notes {
		fmt.Fprintln(s.Errs, text)
	}
	switch {
	case len(forecast.Postponed) > 0 && postponed:
		fmt.Fprintf(s.Errs, "to start now, set the broker config %s to 0 until the moves have ended\n", config.PartitionBalanceDelay)
	case len(forecast.Postponed) > 0:
		fmt.Fprintln(s.Errs, "chronik cluster balance --postponed lists what waits")
	}
	return err
}

func clusterExplain(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "explain TOPIC PARTITION", Short: "Explain a partition's replica placement", Args: cobra.ExactArgs(2),
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			index, err := strconv.ParseInt(args[1], 10, 32)
			if err != nil {
				return fmt.Errorf("%q is not a partition: give its number", args[1])
			}
			view, err := diagnose.ReadOverview(ctx, s.Cluster)
			if err != nil {
				return err
			}
			lines := placement.Explain(view.PlanningState(), args[0], int32(index))
			if lines == nil {
				s.NoteMissingTopics(ctx, args[0])
				return fmt.Errorf("there is no partition %s", client.PartitionName(args[0], int32(index)))
			}
			return s.Print(lines, func() {
				for _, l := range lines {
					fmt.Fprintln(s.Out, l)
				}
			})
		})}
}
