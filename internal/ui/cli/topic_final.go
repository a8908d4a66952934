package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// This file has the commands on topics whose effect can't be undone (see session.Consent).

func topicGrow(o *session.Options) *cobra.Command {
	var to string
	var do session.Consent
	cmd := &cobra.Command{Use: "grow TOPIC... --partitions N", Short: "Increase the partition count of topics", Args: cobra.MinimumNArgs(1),
		Long: "Increase the partition count of topics. Keys then map to different partitions, so per-key ordering is " +
			"not preserved across the change. " + session.ConsentHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, names []string) error {
			if to == "" {
				return errors.New("--partitions is missing: give the number of partitions that the topic should have")
			}

			grow, err := change.ParseGrowTopics(names, to)
			if err != nil {
				return err
			}
			return s.Make(ctx, grow, do)
		})}
	cmd.Flags().StringVarP(&to, "partitions", "p", "", "the new total `number` of partitions")
	do.DryFlag(cmd.Flags())
	do.Flag(cmd.Flags())
	return cmd
}

func topicTrim(o *session.Options) *cobra.Command {
	var trim change.TrimTopic
	var do session.Consent
	cmd := &cobra.Command{Use: "trim TOPIC --before POSITION", Short: "Delete a topic's oldest records", Args: cobra.ExactArgs(1),
		Long: "Delete a topic's oldest records, up to a position in each partition. " + session.ConsentHelp + " " + client.PositionHelp +
			". " + change.OffsetsHelp + ".",
		RunE: o.Run(func(ctx context.Context, s *session.Session, names []string) error {
			if trim.Before == "" {
				return errors.New("--before is missing: give the position up to which records should be deleted. " + client.PositionHelp)
			}
			trim.Topic = names[0]
			return s.Make(ctx, trim, do)
		})}
	cmd.Flags().StringVar(&trim.Before, "before", "", "delete the records before this position")
	cmd.Flags().Int32SliceVar(&trim.Partitions, "partition", nil, "only these partitions")
	do.Flag(cmd.Flags())
	return cmd
}

func topicDelete(o *session.Options) *cobra.Command {
	var do deletion
	cmd := &cobra.Command{Use: "delete TOPIC...", Short: "Delete topics and all their records", Args: cobra.MinimumNArgs(1),
		Long: "Delete topics and all their records. " + session.ConsentHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			names, err := do.names(ctx, s, args, session.TopicNames)
			if len(names) == 0 {
				return err
			}
			return s.Make(ctx, change.DeleteTopics{Topics: names}, do.Consent)
		})}
	do.flags(cmd)
	return cmd
}
