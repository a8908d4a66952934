package cli

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func groupRequeue(o *session.Options) *cobra.Command {
	var execute bool
	cmd := &cobra.Command{Use: "requeue GROUP", Short: "Requeue jobs from a share group's dead-letter queue (DLQ)", Args: cobra.ExactArgs(1),
		Long: "Produce the jobs in a share group's dead-letter queue to their original topics, where every group " +
			"receives them. The share group GROUP" +
			client.RequeuedSuffix + " tracks which records were requeued, so a second run skips them. Without " +
			"--execute the command only counts them. It exits with 1 if a job can't be requeued.",
		RunE: func(cmd *cobra.Command, args []string) error {
			s, ctx, done, err := o.Open(cmd, true, client.RequeueOptions()...)
			if err != nil {
				return err
			}
			defer done()
			var producer *kgo.Client
			if execute {
				producer = s.Client
			}
			s.Waits.Set("the dead-letter records of " + args[0])
			counts, err := s.Requeue(ctx, args[0], producer)
			s.NoteMisspelt(ctx, cmd, err)
			if err != nil && len(counts.Jobs) == 0 {
				return err
			}
			return errors.Join(err, showRequeued(s, counts, execute))
		}}
	cmd.Flags().BoolVar(&execute, "execute", false, "requeue the jobs instead of counting them")
	return cmd
}

func showRequeued(s *session.Session, counts client.Requeued, executed bool) error {
	err := s.Print(counts, func() {
		var lines [][]string
		for _, topic := range slices.Sorted(maps.Keys(counts.Jobs)) {
			lines = append(lines, []string{topic, fmt.Sprint(counts.Jobs[topic])})
		}
		if len(lines) > 0 {
			s.Table("TOPIC JOBS", lines)
		}
	})
	if counts.Gone > 0 {
		err = errors.Join(err, fmt.Errorf("%d of the dead letters can't be requeued: the job is deleted and has no copy, "+
			"or the group no longer consumes its topic\nThey stay in %s. To keep copies of later jobs, set the group's %s",
			counts.Gone, counts.Letters, config.DeadLetterCopy))
	}
	switch {
	case len(counts.Jobs) == 0:
		fmt.Fprintf(s.Errs, "%s has no job of this group to queue again\n", counts.Letters)
	case !executed:
		return errors.Join(err, session.ErrNotExecuted)
	}
	return err
}
