package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func clusterAbandonDisk(o *session.Options) *cobra.Command {
	var execute bool
	cmd := &cobra.Command{Use: "abandon-disk NODE", Short: "Abandon a node's lost disk so that it can rejoin with an empty one", Args: cobra.ExactArgs(1),
		Long: "Abandon a node's lost disk. A node with an empty disk waits to rejoin while some partitions have no " +
			"majority without its old disk. After this command the node joins, and its replicas of all other partitions " +
			"are rebuilt. Records that existed only on the old disk are lost, and the cluster rejects that disk " +
			"permanently. Without --execute the command only shows why the node is waiting.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			id, err := change.ParseNode(args[0])
			if err != nil {
				return err
			}
			view, err := diagnose.ReadOverview(ctx, s.Cluster)
			if err != nil {
				return err
			}
			claim, waits := view.Claim(id)
			if !waits {
				return fmt.Errorf("node %d is not waiting with an empty disk: see chronik cluster status", id)
			}
			if !execute {
				return errors.Join(s.Print(claim, func() {
					fmt.Fprintf(s.Out, "the old disk of node %d can't be retired: %s\n", id, claim.Why)
				}), session.ErrNotExecuted)
			}
			if err := s.AbandonDisk(ctx, id); err != nil {
				return err
			}
			fmt.Fprintf(s.Errs, "the old disk of node %d was given up: see chronik cluster status for the partitions that stay without a leader\n", id)
			return nil
		})}
	cmd.Flags().BoolVar(&execute, "execute", false, "abandon the disk")
	return cmd
}
