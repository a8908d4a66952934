package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func clusterCommand() *cobra.Command {
	o := &session.Options{}
	cmd := session.AddFlags(&cobra.Command{Use: "cluster", Short: "Check cluster health, drain and remove nodes, or run a local cluster"}, o)
	cmd.AddCommand(clusterStatus(o), clusterAudit(o), clusterRestartReady(o), clusterDrain(o), clusterRemove(o),
		withUnclean(o, clusterElect(o)), clusterBalance(o), clusterExplain(o))
	cmd.AddCommand(clusterAbandonDisk(o), clusterUpCommand())
	return cmd
}

func clusterRemove(o *session.Options) *cobra.Command {
	var do session.Consent
	cmd := &cobra.Command{Use: "remove NODE", Short: "Permanently remove a stopped node", Args: cobra.ExactArgs(1),
		Long: "Permanently remove a stopped node from the cluster. It must not host any replicas, so drain it " +
			"first (chronik cluster drain). The cluster rejects the node's data directory afterwards. The node id can be " +
			"reused with an empty directory. " + session.ConsentHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			removal, err := change.ParseRemoveNode(args[0])
			if err != nil {
				return err
			}
			return s.Make(ctx, removal, do)
		})}
	do.Flag(cmd.Flags())
	return cmd
}
