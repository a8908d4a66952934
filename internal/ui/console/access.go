package console

import (
	"cmp"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config"
)

type accessPage struct {
	Mode  string // off, trial or enforce
	Users []client.User
	Super []string // the principals of the super users
	ACLs  []client.ACL
	pager
	Operations []auth.Operation
	Kinds      []auth.ResourceType
	MoreUsers  int // that the page does not list
	// Who, Op, Kind and Name are the user, operation and resource of a permission check, and Answers are its results.
	// The first result applies to all client addresses that no other result names.
	Who, Op, Kind, Name string
	Answers             []accessDecision
	// Groups are the user's groups, separated by commas. The form asks for them, because the cluster stores no members.
	Groups        string
	GroupsEnabled bool
}

// accessDecision says whether a user has a permission from an address, and which ACL decides that.
type accessDecision struct {
	Yes        bool
	From, Rule string
}

var kinds = []auth.ResourceType{auth.Topic, auth.Group, auth.TransactionalID, auth.Cluster}

// access shows users and permissions, and answers whether a user has a permission, and by which
// rule.
func access(r *request) (view, error) {
	values, err := r.authorizer()
	if err != nil {
		return view{}, err
	}
	p := accessPage{Mode: values[config.AuthorizerMode], Operations: change.CommonOperations, Kinds: kinds,
		Who: r.trimmed("who"), Op: r.FormValue("op"), Kind: r.FormValue("kind"), Name: r.trimmed("name")}
	p.Groups = r.FormValue("groups")
	p.GroupsEnabled = config.EnablesGroups(values)
	p.Super = superUsers(values)
	if p.Users, err = r.Users(r.ctx); err != nil {
		return view{}, err
	}
	var stored []auth.ACL
	if p.Mode != config.AuthorizerOff {
		if stored, err = r.StoredACLs(r.ctx, ""); err != nil {
			return view{}, err
		}
	}
	acls := client.ACLRows(stored)
	if wantsJSON(r.Request) {
		return view{Data: map[string]any{"mode": p.Mode, "users": p.Users, "acls": acls, "super_users": p.Super}}, nil
	}
	if p.Who != "" {
		if err := p.answer(stored, values); err != nil {
			return view{}, err
		}
	}
	aclColumns.sort(r, acls)
	p.ACLs, p.pager = paged(r, acls, func(a client.ACL) string { return a.Principal + " " + a.Resource })
	p.Users = slices.DeleteFunc(p.Users, func(u client.User) bool {
		return !strings.Contains(strings.ToLower(u.User), strings.ToLower(p.Find))
	})
	p.MoreUsers = max(len(p.Users)-perPage, 0)
	p.Users = slices.Delete(p.Users, len(p.Users)-p.MoreUsers, len(p.Users))
	return view{Title: "Access", Nav: "Access", Data: p}, nil
}

// superUsers returns the sorted principals of the super users in a node's configs.
func superUsers(values map[string]string) []string {
	all := []string{}
	for who := range auth.ParseSuperUsers(values[config.SuperUsers]) {
		all = append(all, string(who))
	}
	slices.Sort(all)
	return all
}

// IsSuper reports whether a principal is a super user.
func (p accessPage) IsSuper(principal string) bool { return slices.Contains(p.Super, principal) }

// authorizer returns the configs about whether ACLs apply, and to which users.
func (r *request) authorizer() (map[string]string, error) {
	values, err := r.SecurityConfigs(r.ctx, r.console.node.ID())
	if err != nil {
		return nil, err
	}
	values[config.AuthorizerMode] = client.AuthorizerMode(values)
	return values, nil
}

// answer runs the page's permission check with the same authorization rules that brokers use.
func (p *accessPage) answer(acls []auth.ACL, values map[string]string) error {
	op, opErr := auth.ParseOperation(p.Op)
	kind, kindErr := auth.ParseResourceType(p.Kind)
	principal, whoErr := auth.ParsePrincipal(p.Who)
	name, nameErr := printable.ParseName(p.Name)
	if err := cmp.Or(opErr, kindErr, whoErr, nameErr); err != nil {
		return failure{http.StatusBadRequest, err}
	}

	if p.Mode == config.AuthorizerOff {
		p.Answers = []accessDecision{{Yes: true, Rule: "ACLs are off, so every client may do everything"}}
		return nil
	}
	if kind == auth.Cluster {
		name = auth.ClusterName
	}

	policy := client.PolicyOf(acls, values)
	who := client.IdentityOf(principal, config.SplitList(p.Groups)...)
	at := func(host netip.Addr) accessDecision {
		return accessDecision{Yes: policy.Allowed(who, host, kind, name).Has(op), Rule: policy.Rule(who, host, op, kind, name)}
	}
	p.Answers = []accessDecision{at(netip.IPv4Unspecified())}

	asked := map[netip.Addr]bool{}
	for _, a := range acls {
		applies := a.Principal == who.Principal || a.Principal == auth.Everyone || slices.Contains(who.Groups, a.Principal)
		host, err := netip.ParseAddr(a.Host)
		if host = host.Unmap().WithZone(""); err != nil || asked[host] || !applies {
			continue
		}
		asked[host] = true
		if v := at(host); v.Yes != p.Answers[0].Yes {
			v.From = host.String()
			p.Answers = append(p.Answers, v)
		}
	}
	return nil
}

var aclColumns = columns[client.ACL]{
	"principal":  by(func(x client.ACL) string { return x.Principal }),
	"permission": by(func(x client.ACL) string { return x.Permission }),
	"operation":  by(func(x client.ACL) string { return x.Operation }),
	"resource":   by(func(x client.ACL) string { return x.Resource }),
}
