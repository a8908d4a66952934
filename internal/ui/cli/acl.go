package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func aclCommand() *cobra.Command {
	o := &session.Options{}
	cmd := session.AddFlags(&cobra.Command{Use: "acl", Short: "Manage access control lists (ACLs)",
		Long: "Manage the ACLs that authorize client requests. A principal is a user name, Group:NAME, or * for all users. A " +
			"resource name that ends in * matches by prefix."}, o)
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
	f.StringSliceVar(&r.topics, "topic", nil, "topics, for example orders,audit-*")
	f.StringSliceVar(&r.groups, "group", nil, "consumer groups and share groups")
	f.StringSliceVar(&r.txns, "transactional-id", nil, "transactional ids of producers")
	f.BoolVar(&r.cluster, "cluster", false, "the cluster resource")
}

func (r *resources) list() []auth.Resource {
	var out []auth.Resource
	for _, of := range []struct {
		kind  auth.ResourceType
		names []string
	}{{auth.Topic, r.topics}, {auth.Group, r.groups}, {auth.TransactionalID, r.txns}} {
		for _, name := range of.names {
			res := auth.Resource{Type: of.kind, Name: name, Pattern: auth.Literal}
			if prefix, ok := strings.CutSuffix(name, "*"); ok && prefix != "" {
				res.Name, res.Pattern = prefix, auth.Prefixed
			}
			out = append(out, res)
		}
	}
	if r.cluster {
		out = append(out, auth.Resource{Type: auth.Cluster, Name: auth.ClusterName, Pattern: auth.Literal})
	}
	return out
}

// filters selects a principal's ACLs on the resources, or all of its ACLs if no resource is named.
func (r *resources) filters(who auth.Principal) (filters []kmsg.DeleteACLsRequestFilter) {
	all := kmsg.DeleteACLsRequestFilter{ResourceType: 1, ResourcePatternType: 1, Principal: new(string(who)), Operation: 1, PermissionType: 1}
	for _, res := range r.list() {
		f := all
		f.ResourceType, f.ResourceName, f.ResourcePatternType = kmsg.ACLResourceType(res.Type), &res.Name, kmsg.ACLResourcePatternType(res.Pattern)
		filters = append(filters, f)
	}
	if len(filters) == 0 {
		filters = append(filters, all)
	}
	return filters
}

func aclList(o *session.Options) *cobra.Command {
	var of string
	cmd := &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List the ACLs", Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, s *session.Session, _ []string) error {
			rows, err := s.ACLs(ctx, of)
			if err != nil {
				return err
			}
			return showACLs(s, rows)
		})}
	cmd.Flags().StringVar(&of, "of", "", "list only the ACLs of this principal")
	return cmd
}

func showACLs(s *session.Session, rows []client.ACL) error {
	var lines [][]string
	for _, r := range rows {
		lines = append(lines, []string{r.Permission, r.Principal, r.Host, r.Operation, r.Resource})
	}
	return s.Print(rows, func() { s.Table("PERMISSION PRINCIPAL HOST OPERATION RESOURCE", lines) })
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
			acls, err := aclsOf(&on, args, host, permission)
			if err != nil {
				return err
			}
			s.Note(s.PrincipalNote(ctx, acls[0].Principal))
			return s.CreateACLs(ctx, acls)
		})}
	on.flags(cmd)
	cmd.Flags().StringVar(&host, "host", auth.Wildcard, "the client IP address that the ACL applies to")
	return cmd
}

func aclsOf(on *resources, args []string, host string, permission auth.Permission) (acls []auth.ACL, err error) {
	list := on.list()
	if len(list) == 0 {
		return nil, errors.New("name a resource: --topic, --group, --transactional-id or --cluster")
	}
	for _, r := range list {
		for name := range strings.SplitSeq(args[1], ",") {
			op, err := auth.ParseOperation(strings.TrimSpace(name))
			if err != nil {
				return nil, err
			}
			a := auth.ACL{Resource: r, Principal: client.Principal(args[0]), Host: host, Operation: op, Permission: permission}
			if err := cmp.Or(client.CheckNewPrincipal(a.Principal), a.Check()); err != nil {
				return nil, err
			}
			acls = append(acls, a)
		}
	}
	return acls, nil
}

func aclRemove(o *session.Options) *cobra.Command {
	var on resources
	var do session.Consent
	cmd := &cobra.Command{Use: "remove PRINCIPAL", Short: "Remove all of a principal's ACLs, or those on the given resources", Args: cobra.ExactArgs(1),
		Long: "Remove all of a principal's ACLs, or those on the given resources. " + session.ConsentHelp,
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			if !do.Yes {
				return showRemoveACLs(ctx, s, args[0], on.list())
			}

			req := kmsg.NewPtrDeleteACLsRequest()
			for _, who := range client.StoredPrincipals(args[0]) {
				req.Filters = append(req.Filters, on.filters(who)...)
			}
			resp, err := req.RequestWith(ctx, s.Client)
			if err != nil {
				return err
			}
			removed := 0
			var errs []error
			for _, r := range resp.Results {
				removed += len(r.MatchingACLs)
				errs = append(errs, client.ACLError(client.ResponseError(r.ErrorCode, r.ErrorMessage), r.ErrorCode))
			}
			if err := errors.Join(errs...); err != nil {
				return err
			}
			if removed == 0 {
				return noSuchACL(args[0])
			}
			fmt.Fprintf(s.Errs, "%d removed\n", removed)
			return nil
		})}
	on.flags(cmd)
	do.Flag(cmd.Flags())
	return cmd
}

// showRemoveACLs shows a principal's ACLs on the resources, or all of its ACLs if no resource is named.
func showRemoveACLs(ctx context.Context, s *session.Session, who string, on []auth.Resource) error {
	acls, err := s.StoredACLs(ctx, who)
	if err != nil {
		return err
	}

	if len(on) > 0 {
		acls = slices.DeleteFunc(acls, func(a auth.ACL) bool { return !slices.Contains(on, a.Resource) })
	}
	if len(acls) == 0 {
		return noSuchACL(who)
	}
	return errors.Join(showACLs(s, client.ACLRows(acls)), session.ErrNotExecuted)
}

func noSuchACL(who string) error {
	return fmt.Errorf("%s has no such ACL: `chronik acl list --of %s` lists them", client.Principal(who), who)
}

// endedEnforcement returns what a new authorization mode would lose.
func endedEnforcement(ctx context.Context, s *session.Session, mode string) ([]string, error) {
	if mode != config.AuthorizerOff && mode != config.AuthorizerTrial {
		return nil, nil
	}

	configs, err := s.AnySecurityConfigs(ctx)
	if client.AuthorizerMode(configs) != config.AuthorizerEnforce {
		return nil, err
	}
	return []string{client.EnforcementEnds}, nil
}

func aclMode(o *session.Options) *cobra.Command {
	var super []string
	var do session.Consent
	cmd := &cobra.Command{Use: "mode off|trial|enforce", Short: "Set the authorization mode", Args: cobra.ExactArgs(1),
		Long: "Set the authorization mode. In trial mode, requests that the ACLs would deny are logged but still " +
			"allowed. Only a super user can turn on enforcement. Ending it needs --execute.",
		RunE: o.Run(func(ctx context.Context, s *session.Session, args []string) error {
			mode := strings.ToLower(args[0])
			ended := func(ctx context.Context) ([]string, error) { return endedEnforcement(ctx, s, mode) }
			if err := s.MayRisk(ctx, &do, ended); err != nil {
				return err
			}

			req := kmsg.NewPtrIncrementalAlterConfigsRequest()
			r := kmsg.NewIncrementalAlterConfigsRequestResource()
			r.ResourceType = kmsg.ConfigResourceTypeBroker
			set := func(name, value string) {
				r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
			}
			if len(super) > 0 {
				var list []string
				for _, u := range super {
					who := client.Principal(u)
					if err := client.CheckNewPrincipal(who); err != nil {
						return err
					}
					list = append(list, string(who))
				}
				set(config.SuperUsers, strings.Join(list, ";"))
			}
			set(config.AuthorizerMode, mode)
			req.Resources = append(req.Resources, r)
			resp, err := req.RequestWith(ctx, s.Client)
			if err != nil {
				return err
			}
			if err := client.ResponseError(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage); err != nil {
				return err
			}
			s.Note(s.ModeNote(ctx, mode))
			return nil
		})}
	cmd.Flags().StringSliceVar(&super, "super-users", nil, `replace the super users, who bypass all ACLs; quote a name that contains commas: '"CN=a,O=b"'`)
	do.Flag(cmd.Flags())
	cmd.ValidArgs = []string{config.AuthorizerOff, config.AuthorizerTrial, config.AuthorizerEnforce}
	return cmd
}
