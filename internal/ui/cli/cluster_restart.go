package cli

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/ui/session"
)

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
				id, err := change.ParseNode(args[0])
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
	own, err := change.ParseNode(os.Getenv("CHRONIK_NODE_ID"))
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
