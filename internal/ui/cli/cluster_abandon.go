package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
)

func clusterAbandonDisk(o *options) *cobra.Command {
	var execute bool
	cmd := &cobra.Command{Use: "abandon-disk NODE", Short: "Give up the lost disk of a node that waits with an empty one", Args: cobra.ExactArgs(1),
		Long: "Give up the lost disk of a node that waits with an empty one, because some partitions have no majority without the old disk. " +
			"The node then joins, and gets the replicas of all other partitions back. Records that only the old disk had are lost, " +
			"and the cluster refuses that disk for good. Without --execute the command only shows why the node waits.",
		RunE: o.run(func(ctx context.Context, s *session, args []string) error {
			id, err := parseNode(args[0])
			if err != nil {
				return err
			}
			view, err := s.Overview(ctx)
			if err != nil {
				return err
			}
			claim, waits := view.Claim(id)
			if !waits {
				return fmt.Errorf("node %d does not wait with an empty disk: see chronik cluster status", id)
			}
			if !execute {
				return errors.Join(s.print(claim, func() {
					fmt.Fprintf(s.out, "the old disk of node %d can't be retired: %s\n", id, claim.Why)
				}), errNotExecuted)
			}
			if err := s.AbandonDisk(ctx, id); err != nil {
				return err
			}
			fmt.Fprintf(s.errs, "the old disk of node %d was given up: see chronik cluster status for the partitions that stay without a leader\n", id)
			return nil
		})}
	cmd.Flags().BoolVar(&execute, "execute", false, "give the disk up")
	return cmd
}
