package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// lookAgain is the polling interval of commands that wait for the cluster.
const lookAgain = time.Second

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
	var throttle string
	var do session.Consent
	cmd := &cobra.Command{Use: "drain NODE", Short: "Move all leaders and replicas off a node, so that it can be removed", Args: cobra.ExactArgs(1),
		Long: "Transfer a node's leaderships and reassign its replicas to other nodes. No new replicas or leaders are " +
			"assigned to it until --cancel. The command fails if the other nodes can't take all replicas. When the node " +
			"is drained, stop it and run: chronik cluster remove NODE --execute",
		RunE: func(cmd *cobra.Command, args []string) error {
			drain, err := change.ParseDrain(args[0], throttle)
			if err != nil {
				return err
			}
			s, ctx, done, err := o.Open(cmd, wait)
			if err != nil {
				return err
			}
			defer done()

			if cancel {
				return s.Make(ctx, change.CancelDrain{Node: drain.Node}, do)
			}
			noteRate(s, throttle)
			if err := s.Make(ctx, drain, do); err != nil || !wait {
				return err
			}
			return drainWatch{s, drain.Node, connectionFlags(cmd)}.await(ctx)
		}}

	f := cmd.Flags()
	f.BoolVar(&cancel, "cancel", false, "cancel the drain and its reassignments, and return the node to service")
	f.BoolVar(&wait, "wait", false, "wait until the node is drained, showing progress")
	f.StringVar(&throttle, "throttle", "", "limit each node's reassignment traffic to this many bytes per second until "+
		"the drain has ended, for example 10MiB")
	do.DryFlag(f)
	cmd.MarkFlagsMutuallyExclusive("cancel", "wait")
	cmd.MarkFlagsMutuallyExclusive("cancel", "throttle")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "wait")
	return cmd
}

// drainWatch follows the drain of a node, and prints its progress.
type drainWatch struct {
	*session.Session
	node  int32
	flags []string // are added to the commands that it suggests
}

// await returns once the node can be stopped.
func (w drainWatch) await(ctx context.Context) error {
	if err := diagnose.RefuseProxyMode(ctx, w.Cluster); err != nil {
		return w.unknown(err)
	}

	left, err := w.replicasLeft(ctx)
	for err == nil && left > 0 {
		fmt.Fprintf(w.Errs, "%d replicas left on node %d\n", left, w.node)
		left, err = w.awaitProgress(ctx, left)
	}
	if err != nil {
		return err
	}
	return w.awaitVote(ctx)
}

// unknown explains an error that keeps the command from seeing whether the node is empty.
func (w drainWatch) unknown(err error) error {
	return fmt.Errorf("node %d is draining, and may still hold replicas: %w", w.node, err)
}

// replicasLeft counts the node's replicas.
func (w drainWatch) replicasLeft(ctx context.Context) (int, error) {
	topics, err := w.Admin.ListTopicsWithInternal(ctx)
	if left := change.ReplicasOn(topics, w.node); err != nil || left > 0 {
		return left, err
	}

	// The disk may still hold replicas of cancelled or retargeted reassignments, which no partition lists.
	o, err := w.completeOverview(ctx)
	if err != nil || !o.Holds(w.node) {
		return 0, err
	}
	return o.Node(w.node).Replicas, nil
}

// completeOverview fails unless the overview shows all replicas of the node.
func (w drainWatch) completeOverview(ctx context.Context) (*diagnose.Overview, error) {
	o, err := diagnose.ReadOverview(ctx, w.Cluster)
	switch {
	case err != nil:
		return nil, w.unknown(err)
	case o.Partial:
		return nil, w.unknown(diagnose.ErrPartial)
	case o.Silent(w.node):
		return nil, w.unknown(errors.New("it does not report its log directories: run the command again"))
	}
	return o, nil
}

// stillLooks is the number of polls without progress after which awaitProgress looks for the reason.
const stillLooks = 3

// awaitProgress waits until the node has another number of replicas than before, and returns that number. Meanwhile
// it prints what the drain is waiting for.
func (w drainWatch) awaitProgress(ctx context.Context, before int) (int, error) {
	var previous holdUp
	for look := 1; ; look++ {
		if err := pause(ctx); err != nil {
			return 0, fmt.Errorf("replicas are left on node %d, and their reassignment continues without this command: %w", w.node, err)
		}
		left, err := w.replicasLeft(ctx)
		if err != nil || left != before {
			return left, err
		}
		if look%stillLooks != 0 {
			continue
		}

		current := w.findHoldUp(ctx)
		switch {
		case current.stuck && previous.stuck: // A single such result may be caused by a restart.
			return 0, fmt.Errorf("node %d can't be drained: %s", w.node, current.why)
		case !current.stuck && current != previous:
			fmt.Fprintln(w.Errs, "waiting: "+current.why)
		}
		previous = current
	}
}

// voteLooks is how many times awaitVote polls before it gives up. A voter of the metadata quorum is replaced within
// seconds if another node is available.
const voteLooks = 30

// awaitVote waits until the metadata quorum no longer needs the empty node. Two consecutive checks must pass, because
// the voter list does not show a membership change in progress.
func (w drainWatch) awaitVote(ctx context.Context) error {
	passed := false
	for look := 1; ; look++ {
		o, err := w.completeOverview(ctx)
		if err != nil {
			return err
		}

		needed := o.NeedsVote(w.node)
		switch {
		case o.Holds(w.node): // A node with outdated metadata has counted too few.
			return w.await(ctx)
		case !needed && passed:
			w.sayEmpty(o)
			return nil
		case needed && look >= voteLooks:
			return fmt.Errorf("node %d is empty, but the metadata quorum has no majority without it: start the other "+
				"nodes or add one, and run the command again", w.node)
		case needed && look == 1:
			fmt.Fprintf(w.Errs, "waiting for another node to replace node %d in the metadata quorum\n", w.node)
		}
		passed = !needed

		if err := pause(ctx); err != nil {
			return fmt.Errorf("node %d is empty, but the metadata quorum may still need it: %w", w.node, err)
		}
	}
}

func (w drainWatch) sayEmpty(o *diagnose.Overview) {
	for _, f := range o.RackDependencies() {
		fmt.Fprintf(w.Errs, "note: %s\n  %s\n", f.What, f.WithFlags(w.flags).Do)
	}
	fmt.Fprintf(w.Errs, "node %d is empty: stop it, and run: chronik cluster remove %[1]d --execute\n", w.node)
}

// holdUp is what a drain is waiting for.
type holdUp struct {
	why   string
	stuck bool // waiting does not help
}

func (w drainWatch) findHoldUp(ctx context.Context) holdUp {
	ctx, cancel := context.WithTimeout(ctx, w.ResponseTimeout)
	defer cancel()
	o, err := diagnose.ReadOverview(ctx, w.Cluster)
	if err != nil {
		return holdUp{why: "could not describe the cluster: " + err.Error()}
	}

	found, stuck := o.Obstacles(w.node)
	var lines []string
	for _, f := range found {
		lines = append(lines, f.What, "  "+f.WithFlags(w.flags).Do)
	}

	moves := slices.DeleteFunc(o.Moving, func(m client.Move) bool { return !slices.Contains(m.Removing, w.node) })
	if len(moves) > 0 && !stuck {
		w.Measure(ctx, moves)
		lines = append(lines, fmt.Sprintf("%d reassignments in progress, %s copied", len(moves), totalOf(moves).Progress()))
	}

	const idle = "the next reassignments have not started yet, or cancelled or retargeted ones have not finished"
	return holdUp{cmp.Or(strings.Join(lines, "\n"), idle), stuck}
}
