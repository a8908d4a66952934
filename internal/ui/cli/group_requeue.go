package cli

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/ui/client"
)

func groupRequeue(o *options) *cobra.Command {
	var execute bool
	cmd := &cobra.Command{Use: "requeue GROUP", Short: "Queue the jobs of a share group's dead letters again", Args: cobra.ExactArgs(1),
		Long: "Write the jobs of a share group's dead letters to their topics again, where every group gets them. The share group GROUP" +
			client.RequeuedSuffix + " remembers these letters, so a second run does not repeat them. Without --execute the command only counts them.",
		RunE: func(cmd *cobra.Command, args []string) error {
			s, ctx, done, err := o.open(cmd, true, client.RequeueOptions()...)
			if err != nil {
				return err
			}
			defer done()
			var producer *kgo.Client
			if execute {
				producer = s.Client
			}
			counts, err := s.Requeue(ctx, args[0], producer)
			if err != nil && len(counts.Jobs) == 0 {
				return err
			}
			return errors.Join(err, s.showRequeued(counts, execute))
		}}
	cmd.Flags().BoolVar(&execute, "execute", false, "make the change")
	return cmd
}

func (s *session) showRequeued(counts client.Requeued, executed bool) error {
	err := s.print(counts, func() {
		var lines [][]string
		for _, topic := range slices.Sorted(maps.Keys(counts.Jobs)) {
			lines = append(lines, []string{topic, fmt.Sprint(counts.Jobs[topic])})
		}
		if len(lines) > 0 {
			s.table("TOPIC JOBS", lines)
		}
	})
	if counts.Gone > 0 {
		s.note(fmt.Sprintf("%d letters are left out: they have no copy of a job that is deleted, or the group does not read its topic any more", counts.Gone))
	}
	switch {
	case len(counts.Jobs) == 0:
		fmt.Fprintf(s.errs, "%s has no job of this group to queue again\n", counts.Letters)
	case !executed:
		fmt.Fprintln(s.errs, errNotExecuted)
	}
	return err
}
