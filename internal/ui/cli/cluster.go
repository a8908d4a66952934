package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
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

func clusterElect(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "elect [TOPIC...]", Short: "Run a preferred or unclean leader election",
		Long: "Transfer each partition's leadership to its preferred leader, which is its first replica. If no topics " +
			"are given, the election covers all partitions.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, names []string) error {
			var set kadm.TopicsSet
			if len(names) > 0 {
				topics, err := s.Admin.ListTopicsWithInternal(ctx, names...)
				if err != nil {
					return err
				}
				set = kadm.TopicsSet{}
				for _, t := range topics.Sorted() {
					if t.Err != nil {
						return fmt.Errorf("%s: %w", t.Topic, t.Err)
					}
					set.Add(t.Topic, t.Partitions.Numbers()...)
				}
			}
			all, err := s.Admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, set)
			if err != nil {
				return err
			}
			moved := 0
			var errs []error
			for topic, parts := range all {
				for p, r := range parts {
					switch {
					case r.Err == nil:
						moved++
					case !errors.Is(r.Err, kerr.ElectionNotNeeded):
						errs = append(errs, fmt.Errorf("%s-%d: %w", topic, p, client.Refusal(r.Err, r.ErrMessage)))
					}
				}
			}
			fmt.Fprintf(s.Errs, "%d leaderships moved\n", moved)
			return errors.Join(errs...)
		})}
}
