package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/ui/session"
)

func groupDeleteOffsets(o *session.Options) *cobra.Command {
	var topics []string
	var execute bool
	cmd := &cobra.Command{Use: "delete-offsets GROUP --topic NAME", Short: "Delete a group's offsets for one topic", Args: cobra.ExactArgs(1),
		Long: "Delete a group's offsets for a topic that it no longer reads, so that the topic stops counting towards its lag. No member " +
			"may subscribe to the topic, and a share group must have no members. Without --execute the command only shows the offsets.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			if len(topics) != 1 {
				return errors.New("name one topic with --topic")
			}
			found, err := s.TopicOffsets(ctx, args[0], topics[0])
			if err != nil {
				return err
			}
			var rows []committedRow
			var lines [][]string
			for _, at := range found.Offsets {
				rows = append(rows, committedRow{at.Topic, at.Partition, at.At, at.LeaderEpoch, at.Metadata})
				lines = append(lines, []string{at.Topic, fmt.Sprint(at.Partition), fmt.Sprint(at.At)})
			}
			if err := s.Print(rows, func() { s.Table("TOPIC PARTITION OFFSET", lines) }); err != nil {
				return err
			}
			if !execute {
				return session.ErrNotExecuted
			}
			if err := s.DeleteOffsets(ctx, found); err != nil {
				return err
			}
			fmt.Fprintf(s.Errs, "offsets of group %s in %s deleted\n", found.Group, found.Topic)
			return nil
		})}
	cmd.Flags().StringSliceVarP(&topics, "topic", "t", nil, "the topic whose offsets to delete")
	cmd.Flags().BoolVar(&execute, "execute", false, "delete the offsets instead of showing them")
	return cmd
}
