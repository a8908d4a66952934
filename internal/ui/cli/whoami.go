package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func whoamiCommand() *cobra.Command {
	o := &session.Options{}
	var permissions bool
	cmd := &cobra.Command{Use: "whoami", Short: "Show your principal and groups, or your ACLs, quotas and policies", Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			if permissions {
				return showOwnRules(ctx, s)
			}

			caller, err := s.WhoAmI(ctx)
			if err != nil {
				return err
			}
			if caller.Groups == nil {
				caller.Groups = []string{}
			}
			s.Note(groupsNote(caller))
			return s.Print(caller, func() { printCaller(s, caller) })
		})}
	cmd.Flags().BoolVar(&permissions, "permissions", false, "show the ACLs, quotas and topic policies that apply to you")
	return session.AddFlags(cmd, o)
}

func showOwnRules(ctx context.Context, s *session.Session) error {
	rules, err := s.OwnRules(ctx)
	if err != nil {
		return err
	}

	return s.Print(rules, func() {
		printACLs(s, rules.ACLs)
		fmt.Fprintln(s.Out)
		printQuotas(s, rules.Quotas)
		fmt.Fprintln(s.Out)
		printPolicies(s, rules.Policies)
	})
}

// withOwnRulesHint tells a user who may not list all ACLs or quotas how to see its own.
func withOwnRulesHint(err error) error {
	if !client.Denied(err) {
		return err
	}
	return fmt.Errorf("%w\nTo see only your own, run: chronik whoami --permissions", err)
}

func printCaller(s *session.Session, c *adminapi.Caller) {
	line := func(name, value string) {
		fmt.Fprintf(s.Out, "%-16s%s\n", name, printable.Line(value))
	}
	line("principal", string(c.Principal))
	line("authentication", c.Method)
	if c.Super {
		line("super user", "yes")
	}
	if !c.Expires.IsZero() {
		line("token expires", c.Expires.UTC().Format(time.RFC3339))
	}
	for _, group := range c.Groups {
		line("group", group)
	}
	for _, group := range c.DenyOnlyGroups {
		if group == auth.Wildcard {
			group = "all groups"
		}
		line("denials only", group)
	}
}

// groupsNote returns why a token's groups are missing or without effect, or "".
func groupsNote(c *adminapi.Caller) string {
	switch {
	case c.Expires.IsZero(): // Only tokens have groups.
		return ""
	case c.ServiceIssuer && c.GroupsClaim == "":
		return ""
	case c.GroupsClaim == "":
		return "you have no groups, because the node has no --oidc-groups-claim"
	case c.ClaimMissing:
		return fmt.Sprintf("the claim %q is missing from the token: you are in no group, or the identity provider leaves groups out of its tokens", c.GroupsClaim)
	case !c.GroupsEnabled:
		return "your groups have no effect, because groups are not enabled: chronik cluster audit says why"
	}
	return ""
}
