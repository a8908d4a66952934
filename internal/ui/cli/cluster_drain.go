package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/cluster/placement"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// lookAgain is the polling interval of commands that wait for the cluster.
const lookAgain = time.Second

func parseNode(text string) (int32, error) {
	id, err := strconv.ParseInt(text, 10, 32)
	if err != nil || id < 0 {
		return 0, fmt.Errorf("%q is not a node id: give the node's number", text)
	}
	return int32(id), nil
}

// pause sleeps for the polling interval, or until ctx ends.
func pause(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(lookAgain):
		return nil
	}
}

func clusterDrain(o *session.Options) *cobra.Command {
	var cancel, wait bool
	cmd := &cobra.Command{Use: "drain NODE", Short: "Move all leaders and replicas off a node, so that it can be removed", Args: cobra.ExactArgs(1),
		Long: "Transfer a node's leaderships and reassign its replicas to other nodes. No new replicas or leaders are " +
			"assigned to it until --cancel. The command fails if the other nodes can't take all replicas. When the node " +
			"is drained, stop it and run: chronik cluster remove NODE --execute",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseNode(args[0])
			if err != nil {
				return err
			}
			s, ctx, done, err := o.Open(cmd, wait)
			if err != nil {
				return err
			}
			defer done()
			if cancel {
				if err := s.Configure(ctx, fmt.Sprint(id), config.Drain, nil); err != nil {
					return err
				}
				fmt.Fprintf(s.Errs, "node %d takes part again; partitions come back to it by themselves, unless balancing is paused\n", id)
				return nil
			}
			yes := "true"
			if err := s.Configure(ctx, fmt.Sprint(id), config.Drain, &yes); err != nil {
				return err
			}
			if !wait {
				fmt.Fprintf(s.Errs, "node %d is being emptied: chronik cluster status shows how far that is\n", id)
				return nil
			}
			return awaitEmpty(ctx, s, id, connectionFlags(cmd))
		}}
	cmd.Flags().BoolVar(&cancel, "cancel", false, "cancel the drain and return the node to service")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the node is drained, showing progress")
	cmd.MarkFlagsMutuallyExclusive("cancel", "wait")
	return cmd
}

// stillLooks is the number of polls without progress after which awaitEmpty looks for the reason.
const stillLooks = 3

// awaitEmpty waits until a node is drained, and prints the progress. flags are added to the commands that it suggests.
func awaitEmpty(ctx context.Context, s *session.Session, id int32, flags []string) error {
	if err := refuseProxyMode(ctx, s.Cluster); err != nil {
		return fmt.Errorf("node %d is draining, and may still hold replicas: %w", id, err)
	}
	said, reason, still, wasStuck := "", "", 0, false
	for {
		topics, err := s.Admin.ListTopicsWithInternal(ctx)
		if err != nil {
			return err
		}
		_, err = s.Moving(ctx, nil)
		denied := errors.Is(err, kerr.ClusterAuthorizationFailed) // earlier releases needed only topic ACLs
		if err != nil && !denied {
			return err
		}
		left := 0
		for _, t := range topics.Sorted() {
			for _, p := range t.Partitions.Sorted() {
				if slices.Contains(p.Replicas, id) {
					left++
				}
			}
		}
		say := fmt.Sprintf("%d replicas left on node %d", left, id)
		if left == 0 && denied {
			fmt.Fprintf(s.Errs, "node %d is empty of the topics that you may describe. Its disk and its vote on the metadata were not checked, "+
				"because you may not describe the cluster. chronik cluster remove %[1]d refuses while it holds partitions\n", id)
			return nil
		}
		if left == 0 {
			if err := awaitVote(ctx, s, id, flags); !errors.Is(err, errHolds) {
				return err
			}
			say = fmt.Sprintf("node %d keeps replicas until cancelled or retargeted reassignments have finished: see "+
				"chronik cluster status", id)
		}
		if say != said {
			said, still, wasStuck = say, 0, false
			fmt.Fprintln(s.Errs, say)
		} else if still++; still%stillLooks == 0 && !denied {
			why, stuck := holdUp(ctx, s, id, flags)
			if stuck && wasStuck { // a single stuck result may be caused by a restart
				return fmt.Errorf("node %d can't be drained: %s", id, why)
			}
			if why != reason && !stuck {
				fmt.Fprintln(s.Errs, "waiting: "+why)
			}
			reason, wasStuck = why, stuck
		}
		if err := pause(ctx); err != nil {
			return fmt.Errorf("replicas are left on node %d, and their reassignment continues without this command: %w", id, err)
		}
	}
}

// voteLooks is how many times awaitVote polls before it gives up. A voter of the metadata quorum is replaced within
// seconds if another node is available.
const voteLooks = 30

// errHolds says that a node has replicas, although no partition lists it.
var errHolds = errors.New("its disk still holds replicas")

// awaitVote confirms that a node is drained, and waits until the metadata quorum no longer needs it. Two
// consecutive checks must pass, because the voter list does not show a membership change in progress.
func awaitVote(ctx context.Context, s *session.Session, id int32, flags []string) error {
	for look, good := 1, false; ; look++ {
		o, err := diagnose.ReadOverview(ctx, s.Cluster)
		if err == nil && o.Partial {
			err = diagnose.ErrPartial
		} else if err == nil && o.Silent(id) {
			err = errors.New("it does not report its log directories: run the command again")
		} else if err == nil && o.Holds(id) {
			err = errHolds
		}
		if err != nil {
			return fmt.Errorf("node %d is draining, and may still hold replicas: %w", id, err)
		}
		needed := o.NeedsVote(id)
		switch {
		case !needed && good:
			for _, f := range o.RackDependencies() {
				fmt.Fprintf(s.Errs, "note: %s\n  %s\n", f.What, f.WithFlags(flags).Do)
			}
			fmt.Fprintf(s.Errs, "node %d is empty: stop it, and run: chronik cluster remove %d --execute\n", id, id)
			return nil
		case needed && look >= voteLooks:
			return fmt.Errorf("node %d is empty, but the metadata quorum has no majority without it: start the other "+
				"nodes or add one, and run the command again", id)
		case needed && look == 1:
			fmt.Fprintf(s.Errs, "waiting for another node to replace node %d in the metadata quorum\n", id)
		}
		good = !needed
		if err := pause(ctx); err != nil {
			return fmt.Errorf("node %d is empty, but the metadata quorum may still need it: %w", id, err)
		}
	}
}

// holdUp describes what the drain of a node is waiting for. stuck means that waiting does not help.
func holdUp(ctx context.Context, s *session.Session, id int32, flags []string) (why string, stuck bool) {
	ctx, cancel := context.WithTimeout(ctx, s.ResponseTimeout)
	defer cancel()
	o, err := diagnose.ReadOverview(ctx, s.Cluster)
	if err != nil {
		return "could not describe the cluster: " + err.Error(), false
	}
	found, stuck := o.Obstacles(id)
	var lines []string
	for _, f := range found {
		lines = append(lines, f.What, "  "+f.WithFlags(flags).Do)
	}
	moves := slices.DeleteFunc(o.Moving, func(m client.Move) bool { return !slices.Contains(m.Removing, id) })
	if len(moves) > 0 && !stuck {
		var all client.Move
		s.Measure(ctx, moves)
		for _, m := range moves {
			all.Copied, all.Bytes = all.Copied+m.Copied, all.Bytes+m.Bytes
		}
		lines = append(lines, fmt.Sprintf("%d reassignments in progress, %s copied", len(moves), all.Progress()))
	}
	return cmp.Or(strings.Join(lines, "\n"), "the next reassignments have not started yet"), stuck
}

func clusterRestartReady(o *session.Options) *cobra.Command {
	var wait bool
	var rack string
	cmd := &cobra.Command{Use: "restart-ready [NODE]",
		Short: "Check whether a node or a rack can be stopped safely, as in a rolling restart", Args: cobra.MaximumNArgs(1),
		Long: "Check whether a node can be stopped safely. The exit code is 0 if all replicas are in sync, so that the " +
			"other nodes stay available without it. Pass a node id to check one node; by default every node is checked. " +
			"Problems that waiting does not solve, such as topics with a single replica, are reported but do not fail " +
			"the check. With --rack, the metadata and every partition with three or more replicas must keep a majority " +
			"while all nodes of that rack are stopped.",
		RunE: func(cmd *cobra.Command, args []string) error {
			wholeRack := cmd.Flags().Changed("rack")
			if wholeRack && len(args) > 0 {
				return errors.New("give either a node or --rack, not both")
			}

			node := int32(-1)
			if len(args) > 0 {
				id, err := parseNode(args[0])
				if err != nil {
					return err
				}
				node = id
			}
			s, ctx, done, err := o.Open(cmd, wait)
			if err != nil {
				return err
			}
			defer done()

			return restartReady(ctx, s, wait, func(view *diagnose.Overview) (string, []string, error) {
				if wholeRack {
					return view.RackStoppable(rack)
				}
				if reason := mistakenIssuerHere(view); node < 0 && reason != "" {
					return reason, nil, nil
				}
				return view.Stoppable(node)
			})
		}}
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until it is safe to stop the node")
	cmd.Flags().StringVar(&rack, "rack", "", "check whether all nodes of this rack can be stopped at once")
	return cmd
}

// mistakenIssuerHere returns the reason why the node in whose environment the command runs must hold up a rollout, or "".
// The Helm chart's startup probe runs there.
func mistakenIssuerHere(view *diagnose.Overview) string {
	own, err := parseNode(os.Getenv("CHRONIK_NODE_ID"))
	if err != nil {
		return "" // The command does not run beside a node.
	}
	return view.ReplacesWorkingIssuer(own)
}

// stopCheck has the results of client.Overview.Stoppable.
type stopCheck func(*diagnose.Overview) (reason string, remarks []string, err error)

// restartReady checks twice, because a node that has just restarted may briefly appear to be in sync.
func restartReady(ctx context.Context, s *session.Session, wait bool, check stopCheck) error {
	said := ""
	for good := 0; good < 2; {
		view, err := diagnose.ReadOverview(ctx, s.Cluster)
		if err != nil {
			return err
		}
		reason, remarks, err := check(view)
		if err != nil {
			return err
		}
		switch {
		case reason == "":
			if good++; good == 2 {
				for _, r := range remarks {
					fmt.Fprintln(s.Errs, "note: "+r)
				}
				return nil
			}
		case !wait:
			return errors.New("not now: " + reason)
		default:
			good = 0
			if reason != said {
				fmt.Fprintln(s.Errs, "waiting: "+reason)
			}
			said = reason
		}
		if err := pause(ctx); err != nil {
			return err
		}
	}
	return nil
}

func clusterBalance(o *session.Options) *cobra.Command {
	var stop, resume, postponed bool
	cmd := &cobra.Command{Use: "balance", Short: "Show, pause or resume automatic partition balancing", Args: cobra.NoArgs,
		Long: "Show the reassignments that the balancer plans next, and why. An uneven load must last for " +
			"auto.partition.balance.delay.ms before data are copied for it; --postponed lists the reassignments that " +
			"wait. --pause stops balancing for the whole cluster; reassignments in progress still finish, and drains " +
			"continue.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			if stop || resume {
				value := fmt.Sprint(!stop)
				if err := s.Configure(ctx, "", config.PartitionBalance, &value); err != nil {
					return err
				}
				fmt.Fprintln(s.Errs, map[bool]string{true: "partitions stay where they are", false: "partitions move by themselves"}[stop])
				return nil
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
