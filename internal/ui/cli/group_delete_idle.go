package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// groupsPerDeletion is how many groups one request deletes.
const groupsPerDeletion = 500

// deleteIdleGroups deletes those of the named groups that have been idle for the given time, or only shows them.
func deleteIdleGroups(ctx context.Context, s *session.Session, names []string, least time.Duration, execute bool) error {
	if least < 0 {
		return errors.New("--empty-for must not be negative")
	}

	idle, err := s.IdleGroups(ctx, names, least)
	if err != nil {
		return err
	}
	fmt.Fprintf(s.Errs, "%d of %d groups have been empty for long enough\n", len(idle), len(names))

	err = s.Print(idle, func() {
		var lines [][]string
		for _, g := range idle {
			lines = append(lines, []string{g.Group, g.Type, (time.Duration(g.EmptySeconds) * time.Second).String()})
		}
		s.Table("GROUP TYPE EMPTY", lines)
	})
	switch {
	case err != nil || len(idle) == 0:
		return err
	case !execute:
		return session.ErrNotExecuted
	}

	deleted, err := deleteInBatches(ctx, s, idle)
	fmt.Fprintf(s.Errs, "%d groups deleted\n", deleted)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		s.Note("repeat the command to delete the others, or raise --timeout")
	}
	return err
}

// deleteInBatches deletes groups, and keeps those that a member has joined meanwhile.
func deleteInBatches(ctx context.Context, s *session.Session, groups []client.IdleGroup) (deleted int, _ error) {
	var errs []error
	for batch := range slices.Chunk(groups, groupsPerDeletion) {
		var names []string
		for _, g := range batch {
			names = append(names, g.Group)
		}

		results, err := s.Admin.DeleteGroups(ctx, names...)
		for _, r := range results.Sorted() {
			switch {
			case r.Err == nil, errors.Is(r.Err, kerr.GroupIDNotFound):
				deleted++
			case errors.Is(r.Err, kerr.NonEmptyGroup):
				s.Note(fmt.Sprintf("group %q is in use again, and stays", r.Group))
			default:
				errs = append(errs, fmt.Errorf("%s: %w", printable.Line(r.Group), r.Err))
			}
		}
		if err != nil {
			errs = append(errs, err)
			break
		}
	}
	return deleted, errors.Join(errs...)
}
