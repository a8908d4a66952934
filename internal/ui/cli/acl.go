package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func aclCommand() *cobra.Command {
	o := &session.Options{}
	cmd := session.AddFlags(&cobra.Command{Use: "acl", Short: "Manage access control lists (ACLs)",
		Long: "Manage the ACLs that authorize client requests. A principal is a user name, Group:NAME, or * for all users. A " +
			"resource name that ends in * matches by prefix. Within double quotes, a * or a comma is part of " +
			"the name, as in '\"pay.*\"'."}, o)
	cmd.AddCommand(aclList(o), aclChange(o, auth.Allow), aclChange(o, auth.Deny), aclRemove(o), aclMode(o))
	return cmd
}

// resources are the flags that name the resources of an ACL.
type resources struct {
	topics, groups, txns []string
	cluster              bool
}

func (r *resources) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringArrayVar(&r.topics, "topic", nil, "topics, for example orders,audit-*")
	f.StringArrayVar(&r.groups, "group", nil, "consumer groups and share groups")
	f.StringArrayVar(&r.txns, "transactional-id", nil, "transactional ids of producers")
	f.BoolVar(&r.cluster, "cluster", false, "the cluster resource")
}

func (r *resources) parse() (all []auth.Resource, err error) {
	for _, of := range []struct {
		kind  auth.ResourceType
		lists []string
	}{{auth.Topic, r.topics}, {auth.Group, r.groups}, {auth.TransactionalID, r.txns}} {
		for _, list := range of.lists {
			more, err := auth.ParseResources(of.kind, list)
			if err != nil {
				return nil, err
			}
			all = append(all, more...)
		}
	}

	if r.cluster {
		all = append(all, auth.TheCluster)
	}
	return all, nil
}

func aclList(o *session.Options) *cobra.Command {
	var of string
	cmd := &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List the ACLs", Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			rows, err := s.ACLs(ctx, of)
			if err != nil {
				return withOwnRulesHint(err)
			}
			return s.Print(rows, func() { printACLs(s, rows) })
		})}
	cmd.Flags().StringVar(&of, "of", "", "list only the ACLs of this principal")
	return cmd
}

func printACLs(s *session.Session, rows []client.ACL) {
	var lines [][]string
	for _, r := range rows {
		lines = append(lines, r.Cells())
	}
	s.Table("PERMISSION PRINCIPAL HOST OPERATION RESOURCE", lines)
}

func aclChange(o *session.Options, permission auth.Permission) *cobra.Command {
	var on resources
	var host string
	verb := strings.ToLower(permission.String())
	short := "Add ACLs that allow operations"
	if permission == auth.Deny {
		short = "Add ACLs that deny operations, overriding any that allow them"
	}
	cmd := &cobra.Command{Use: verb + " PRINCIPAL OPERATION,...", Short: short, Args: cobra.ExactArgs(2),
		Example: fmt.Sprintf("  chronik acl %s alice read,describe --topic 'orders-*' --group billing\n"+
			"  chronik acl %[1]s Group:payments write --topic payments", verb),
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			list, err := on.parse()
			if err != nil {
				return err
			}

			add, err := change.ParseAddACLs(change.ACLInput{
				Permission: permission, Principal: args[0], Operations: args[1], Host: host, Resources: list,
			})
			if err != nil {
				return err
			}
			return s.Make(ctx, add, session.Consent{})
		})}
	on.flags(cmd)
	cmd.Flags().StringVar(&host, "host", auth.Wildcard, "the client IP address that the ACL applies to")
	return cmd
}

func aclRemove(o *session.Options) *cobra.Command {
	var on resources
	var do session.Consent
	cmd := &cobra.Command{Use: "remove PRINCIPAL", Short: "Remove all of a principal's ACLs, or those on the given resources", Args: cobra.ExactArgs(1),
		Long: "Remove all of a principal's ACLs, or those on the given resources. " + session.ConsentHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			list, err := on.parse()
			if err != nil {
				return err
			}

			remove, err := change.ParseRemoveACLs(args[0], list)
			if err != nil {
				return err
			}
			return s.Make(ctx, remove, do)
		})}
	on.flags(cmd)
	do.Flag(cmd.Flags())
	return cmd
}

func aclMode(o *session.Options) *cobra.Command {
	var super []string
	var do session.Consent
	cmd := &cobra.Command{Use: "mode off|trial|enforce", Short: "Set the authorization mode", Args: cobra.ExactArgs(1),
		Long: "Set the authorization mode. In trial mode, requests that the ACLs would deny are logged but still " +
			"allowed. Only a super user can turn on enforcement. Ending it needs --execute.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			mode, err := change.ParseSetACLMode(args[0], super...)
			if err != nil {
				return err
			}
			return s.Make(ctx, mode, do)
		})}
	cmd.Flags().StringArrayVar(&super, "super-users", nil,
		"replace the super users, who bypass all ACLs, for example ann,bob or 'ann;CN=ops,O=Example'")
	do.Flag(cmd.Flags())
	cmd.ValidArgs = []string{config.AuthorizerOff, config.AuthorizerTrial, config.AuthorizerEnforce}
	return cmd
}
