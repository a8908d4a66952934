package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func groupDeleteOffsets(o *session.Options) *cobra.Command {
	var topics []string
	var do session.Consent
	cmd := &cobra.Command{Use: "delete-offsets GROUP --topic NAME", Short: "Delete a group's offsets for one topic", Args: cobra.ExactArgs(1),
		Long: "Delete a group's offsets for a topic that it no longer reads, so that the topic stops counting towards its lag. No member " +
			"may subscribe to the topic, and a share group must have no members. Without --execute the command only shows the offsets.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			if len(topics) != 1 {
				return errors.New("name one topic with --topic")
			}
			return s.Make(ctx, change.DeleteOffsets{Group: args[0], Topic: topics[0]}, do)
		})}
	cmd.Flags().StringSliceVarP(&topics, "topic", "t", nil, "the topic whose offsets to delete")
	do.Flag(cmd.Flags())
	return cmd
}
