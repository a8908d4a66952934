package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func reassignThrottle(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "throttle RATE|none", Short: "Set or remove the replication throttle for reassignments", Args: cobra.ExactArgs(1),
		Long: "Limit the bytes per second that each node sends and receives for reassignments, for example 500000, " +
			"10MiB or 1GiB. The limit takes effect immediately. none removes all replication throttles in the cluster.",
		Example: "  chronik reassign throttle 20MiB\n  chronik reassign throttle none",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			if args[0] == "none" {
				return removeThrottle(ctx, s)
			}
			rate, err := s.ParseRate(args[0])
			if err != nil {
				return err
			}
			rows, err := s.Moving(ctx, nil)
			if err != nil {
				return err
			}
			if len(rows) == 0 {
				return errors.New("nothing is moving: to throttle a new move, use chronik reassign start --throttle")
			}
			return setThrottle(ctx, s, rows, rate)
		})}
}

// setThrottle limits the traffic of reassignments, and prints how to remove the limit.
func setThrottle(ctx context.Context, s *session.Session, rows []client.Move, rate int64) error {
	err := s.Throttle(ctx, rows, rate)
	if err == nil {
		fmt.Fprintf(s.Errs, "throttled to %s a second on each node; remove the throttle with: chronik reassign throttle none\n", config.FormatBytes(rate))
	}
	return err
}

func removeThrottle(ctx context.Context, s *session.Session) error {
	err := s.Unthrottle(ctx)
	if err == nil {
		fmt.Fprintln(s.Errs, "replication is not throttled")
	}
	return err
}
