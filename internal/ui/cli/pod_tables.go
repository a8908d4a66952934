package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// podAdmitWriter runs as the administrator before the chart's table writer starts, so that the writer itself never has
// the administrator's credentials.
func podAdmitWriter(o *session.Options) *cobra.Command {
	var patterns []string
	var groupPrefix, passwordFile string
	cmd := &cobra.Command{Use: "admit-writer USER", Short: "Give the table writer what it needs", Args: cobra.ExactArgs(1),
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			if passwordFile != "" {
				password := rand.Text()
				if err := s.SetPassword(ctx, args[0], password); err != nil {
					return err
				}
				if err := os.WriteFile(passwordFile, []byte(password), 0o600); err != nil {
					return err
				}
			}

			err := grantExactly(ctx, s, args[0], writerACLs(auth.User(args[0]), patterns, groupPrefix))
			if errors.Is(err, client.ErrACLsOff) {
				s.Note("ACLs are off, so the writer gets none. Restart it after you have turned them on")
				return nil
			}
			return err
		})}
	f := cmd.Flags()
	f.StringSliceVar(&patterns, "topics", nil, "the writer's topic patterns")
	f.StringVar(&groupPrefix, "group-prefix", "", "what the names of its groups begin with")
	f.StringVar(&passwordFile, "new-password-file", "", "give the user a new password, and write it to this file")
	return cmd
}

// writerACLs returns the ACLs of a table writer. ACLs know only prefixes, so a pattern counts up to its first wildcard.
func writerACLs(who auth.Principal, patterns []string, groupPrefix string) (acls []auth.ACL) {
	on := []auth.Resource{{Type: auth.Topic, Name: "_schemas", Pattern: auth.Literal}, prefixed(auth.Group, groupPrefix)}
	for _, pattern := range patterns {
		if at := strings.IndexAny(pattern, "*?"); at >= 0 {
			on = append(on, prefixed(auth.Topic, pattern[:at]))
		} else {
			on = append(on, auth.Resource{Type: auth.Topic, Name: pattern, Pattern: auth.Literal})
		}
	}

	for _, r := range on {
		acls = append(acls, auth.ACL{Resource: r, Principal: who, Host: auth.Wildcard, Operation: auth.Read, Permission: auth.Allow})
	}
	return acls
}

// prefixed returns the resource for all names with a prefix, which may be empty.
func prefixed(kind auth.ResourceType, prefix string) auth.Resource {
	if prefix == "" {
		return auth.Resource{Type: kind, Name: auth.Wildcard, Pattern: auth.Literal}
	}
	return auth.Resource{Type: kind, Name: prefix, Pattern: auth.Prefixed}
}

// grantExactly creates the ACLs of a user, and removes its permissions for other topics.
func grantExactly(ctx context.Context, s *session.Session, user string, want []auth.ACL) error {
	have, err := s.StoredACLs(ctx, user)
	if err != nil {
		return err
	}
	if err := s.CreateACLs(ctx, want); err != nil {
		return err
	}

	stale := slices.DeleteFunc(have, func(acl auth.ACL) bool {
		return acl.Resource.Type != auth.Topic || acl.Permission != auth.Allow || slices.Contains(want, acl)
	})
	if len(stale) == 0 {
		return nil
	}
	_, err = s.DeleteACLs(ctx, change.RemoveExactly(stale).Filters)
	return err
}
