package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func groupLags(o *session.Options) *cobra.Command {
	return &cobra.Command{Use: "lag [GROUP...]", Short: "Show consumer lag by group and topic",
		Long: "Show consumer lag by group and topic: the number of records not yet committed or, in a share group, " +
			"finished. All groups are shown by default. Use chronik group describe for per-partition lag.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, names []string) error {
			var errs []error
			if len(names) == 0 {
				all, err := s.Groups(ctx, nil, nil)
				errs = append(errs, err)
				for _, g := range all {
					if g.Reads() {
						names = append(names, g.Group)
					}
				}
				s.NoteFilteredGroups(ctx, len(names))
			}
			rows, lines := []client.GroupLag{}, [][]string{}
			if len(names) > 0 {
				groups, err := s.DescribeGroups(ctx, names)
				errs = append(errs, err)
				for _, g := range groups {
					row := client.LagOf(g)
					rows, lines = append(rows, row), append(lines, lagLines(row)...)
				}
			}
			return errors.Join(append(errs, s.Print(rows, func() { s.Table("GROUP STATE MEMBERS TOPIC PARTITIONS LAG", lines) }))...)
		})}
}

// lagLines returns the lines of a group in the table.
func lagLines(g client.GroupLag) (lines [][]string) {
	head := []string{g.Group, client.OrDash(g.State), fmt.Sprint(g.Members)}
	if len(g.Topics) == 0 {
		return [][]string{append(head, "-", "0", "0")}
	}
	for _, t := range g.Topics {
		lag := fmt.Sprint(t.Lag)
		if t.Lag < 0 {
			lag = "unknown"
		} else if t.Unknown > 0 {
			lag = fmt.Sprintf("%d, unknown in %d", t.Lag, t.Unknown)
		}
		lines = append(lines, append(head[:3:3], t.Topic, fmt.Sprint(t.Partitions), lag))
	}
	return lines
}
