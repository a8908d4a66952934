package session

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/schema/resolver"
)

// WithMissingPermissions adds to a command's authorization error what the user lacks, and how to grant it. It returns other errors
// unchanged. The command's sessions are closed by now, so it opens another one. needs returns what a command requires.
func (c *connection) WithMissingPermissions(cmd *cobra.Command, failure error, needs func(*cobra.Command) []client.Need) error {
	if c.options == nil || !client.Denied(failure) {
		return explained(failure, registryLack(failure).Remedy())
	}

	s, ctx, done, err := c.options.Open(cmd, false)
	if err != nil {
		return failure
	}
	defer done()
	return explained(failure, s.ExplainDenial(ctx, failure, needs(cmd)...))
}

// explained adds lines to an error, if there are any.
func explained(err error, explanation string) error {
	if explanation == "" {
		return err
	}
	return fmt.Errorf("%w\n%s", err, explanation)
}

// WithLack is WithMissingPermissions for an error that a command only notes. The error must come from client.Needing or from the registry.
func (s *Session) WithLack(ctx context.Context, err error) error {
	if !client.Denied(err) {
		return explained(err, registryLack(err).Remedy())
	}

	ctx, cancel := context.WithTimeout(ctx, s.ResponseTimeout)
	defer cancel()
	return explained(err, s.ExplainDenial(ctx, err))
}

// registryDenial matches the message with which Chronik's schema registry denies a request.
var registryDenial = regexp.MustCompile(`^(.+) lacks the permission (\w+) on the (topic|cluster) (".*")$`)

// registryLack returns the permission that an error of the schema registry names, if it names one.
func registryLack(failure error) client.Lack {
	refusal, ok := errors.AsType[*resolver.Error](failure)
	if !ok {
		return client.Lack{}
	}
	parts := registryDenial.FindStringSubmatch(refusal.Message)
	if parts == nil {
		return client.Lack{}
	}

	op, opErr := auth.ParseOperation(parts[2])
	name, nameErr := strconv.Unquote(parts[4])
	if opErr != nil || nameErr != nil {
		return client.Lack{}
	}

	missing := client.OnTopic(op, name)
	if parts[3] == "cluster" {
		missing = client.OnCluster(op)
	}
	return client.Lack{Who: auth.Principal(parts[1]), Missing: []client.Need{missing}}
}

// NoteFiltered says that a list has only what the user may describe, unless the user has one of the permissions that show
// everything. Scripts get the note only for an empty list.
func (s *Session) NoteFiltered(ctx context.Context, rows int, plural string, showAll ...client.Need) {
	if rows > 0 && !s.Typed {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, min(lookupTime, s.ResponseTimeout/4))
	defer cancel()
	caller, err := s.Check(ctx, showAll...)
	if err == nil && len(caller.Allowed) > 0 && !slices.Contains(caller.Allowed, true) {
		s.Note("only the " + plural + " that you may describe are listed")
	}
}

// NoteFilteredGroups is NoteFiltered for a list of groups.
func (s *Session) NoteFilteredGroups(ctx context.Context, rows int) {
	s.NoteFiltered(ctx, rows, "groups", client.OnCluster(auth.Describe), client.OnGroup(auth.Describe, auth.Wildcard))
}
