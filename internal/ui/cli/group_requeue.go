package cli

import (
	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func groupRequeue(o *session.Options) *cobra.Command {
	var before string
	var do session.Consent
	cmd := &cobra.Command{Use: "requeue GROUP", Short: "Requeue jobs from a share group's dead-letter queue (DLQ)", Args: cobra.ExactArgs(1),
		Long: "Produce the jobs in a share group's dead-letter queue to their original topics, where every group " +
			"receives them. The share group GROUP" +
			client.RequeuedSuffix + " tracks which records were requeued, so a second run skips them. Without " +
			"--execute the command only counts them. It exits with 1 if a job can't be requeued.",
		RunE: func(cmd *cobra.Command, args []string) error {
			requeue, err := change.ParseRequeue(args[0], before)
			if err != nil {
				return err
			}
			s, ctx, done, err := o.Open(cmd, true)
			if err != nil {
				return err
			}
			defer done()

			s.Waits.Set("the dead-letter records of " + args[0])
			err = s.Make(ctx, requeue, do)
			s.NoteMisspelt(ctx, cmd, err)
			return err
		}}
	cmd.Flags().StringVar(&before, "before", "", "only the dead letters before these offsets by partition, such as 0@150,1@30")
	do.Flag(cmd.Flags())
	return cmd
}
