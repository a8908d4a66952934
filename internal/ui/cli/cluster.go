package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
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

// refuseProxyMode returns client.ErrProxyMode if the cluster shows several nodes as one.
func refuseProxyMode(ctx context.Context, c *client.Cluster) error {
	nodes, err := diagnose.Nodes(ctx, c)
	if err != nil || len(nodes) > 1 {
		return err
	}
	o, err := diagnose.ReadOverview(ctx, c)
	if err == nil && o.ProxyMode() {
		return diagnose.ErrProxyMode
	}
	return err
}

func clusterRemove(o *session.Options) *cobra.Command {
	var do session.Consent
	cmd := &cobra.Command{Use: "remove NODE", Short: "Permanently remove a stopped node", Args: cobra.ExactArgs(1),
		Long: "Permanently remove a stopped node from the cluster. It must not host any replicas, so drain it " +
			"first (chronik cluster drain). The cluster rejects the node's data directory afterwards. The node id can be " +
			"reused with an empty directory. " + session.ConsentHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			id, err := parseNode(args[0])
			if err != nil {
				return err
			}
			if !do.Yes {
				return showRemove(ctx, s, id)
			}
			if err := s.Remove(ctx, id); err != nil {
				return err
			}
			fmt.Fprintf(s.Errs, "node %d was removed from the cluster\n", id)
			return nil
		})}
	do.Flag(cmd.Flags())
	return cmd
}

// removeRow is a node that would be removed.
type removeRow struct {
	Node     int32 `json:"node"`
	Replicas int   `json:"replicas"`
}

func showRemove(ctx context.Context, s *session.Session, id int32) error {
	topics, err := s.Admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return err
	}
	row := removeRow{Node: id}
	topics.EachPartition(func(p kadm.PartitionDetail) {
		if slices.Contains(p.Replicas, id) {
			row.Replicas++
		}
	})
	return errors.Join(s.Print(row, func() {
		s.Table("NODE REPLICAS", [][]string{{fmt.Sprint(row.Node), fmt.Sprint(row.Replicas)}})
	}), session.ErrNotExecuted)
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
