package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func groupSkip(o *session.Options) *cobra.Command {
	var topic, partition, offset, from, deadLetterTopic string
	var do session.Consent
	cmd := &cobra.Command{Use: "skip GROUP", Short: "Skip a poison record on which a group is stuck", Args: cobra.ExactArgs(1),
		Long: "Skip a record that a group's application can't process. Without --execute the command shows the record, which by " +
			"default is the group's next one. --execute needs --offset, so a repeated command skips no second record.\n\n" +
			"The group may have members. The member that has the partition is removed, and rejoins if it still runs. " +
			"A consumer that assigns its own partitions must be restarted.",
		Example: "  chronik group skip billing                      # show the next record, and the command that skips it\n" +
			"  chronik group skip billing -t orders -p 3 --offset 1042 --dead-letter-topic orders.dlq --execute",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			skip, err := change.ParseSkipRecord(args[0], topic, partition, offset, from, deadLetterTopic)
			if err != nil {
				return err
			}
			plan, err := skip.Plan(ctx, s.Cluster)
			if err != nil {
				return err
			}

			err = s.Carry(ctx, plan, do)
			command := plan.CommandLine()
			switch {
			case command != "" && errors.Is(err, session.ErrNotExecuted):
				return fmt.Errorf("nothing was changed. To skip it, run:\n  %s", command)
			case command != "" && errors.Is(err, change.ErrInexact):
				return fmt.Errorf("%w. To skip it, run:\n  %s", err, command)
			}
			return err
		})}

	f := cmd.Flags()
	f.StringVarP(&topic, "topic", "t", "", "the record's topic; default: the only one with a lag")
	f.StringVarP(&partition, "partition", "p", "", "the record's partition; default: the only one with a lag")
	f.StringVar(&offset, "offset", "", "the record's offset")
	f.StringVar(&from, "from", "", "also skip the uncommitted records between this offset and the record")
	f.StringVar(&deadLetterTopic, "dead-letter-topic", "", "first copy the skipped records to this topic")
	do.Flag(f)
	return cmd
}
