package console

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

type accessPage struct {
	Mode  string // off, trial or enforce
	Users []client.User
	Super []string // the principals of the super users
	ACLs  []client.ACL
	pager
	Operations, Kinds []string
	MoreUsers         int // that the page does not list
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

var (
	operations = []string{"Read", "Write", "Create", "Delete", "Alter", "Describe", "DescribeConfigs", "AlterConfigs"}
	kinds      = []string{"Topic", "Group", "TransactionalId", "Cluster"}
)

// access shows users and permissions, and answers whether a user has a permission, and by which
// rule.
func access(r *request) (view, error) {
	values, err := r.authorizer()
	if err != nil {
		return view{}, err
	}
	p := accessPage{Mode: values[config.AuthorizerMode], Operations: operations, Kinds: kinds,
		Who: strings.TrimSpace(r.FormValue("who")), Op: r.FormValue("op"), Kind: r.FormValue("kind"), Name: strings.TrimSpace(r.FormValue("name"))}
	p.Groups = r.FormValue("groups")
	p.GroupsEnabled = groupsEnabled(values)
	p.Super = superUsers(values)
	if p.Users, err = r.Users(r.ctx); err != nil {
		return view{}, err
	}
	acls := []client.ACL{}
	if p.Mode != config.AuthorizerOff {
		if acls, err = r.ACLs(r.ctx, ""); err != nil {
			return view{}, err
		}
	}
	if wantsJSON(r.Request) {
		return view{Data: map[string]any{"mode": p.Mode, "users": p.Users, "acls": acls, "super_users": p.Super}}, nil
	}
	if p.Who != "" {
		if err := p.answer(acls, values); err != nil {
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

// planMode shows the effect of turning ACLs on or off.
func planMode(r *request) (view, error) {
	values, err := r.authorizer()
	if err != nil {
		return view{}, err
	}
	mode, now := r.FormValue("mode"), values[config.AuthorizerMode]
	p := plan{Back: "/access", Fields: [][2]string{{"mode", mode}, {"seen", now}}, Command: "chronik acl mode " + mode}
	switch mode {
	case config.AuthorizerOff:
		p.What, p.Button = "Every client that reaches the cluster will be able to do everything, regardless of the ACLs.", "Disable ACLs"
	case config.AuthorizerTrial:
		p.What, p.Button = "All requests will be allowed, and each node will log those that the ACLs would deny.", "Switch to trial mode"
	case config.AuthorizerEnforce:
		p.What, p.Button = "Clients will need an ACL for every operation. This also applies to open connections.", "Enforce ACLs"
		var super []string
		for who := range auth.ParseSuperUsers(values[config.SuperUsers]) {
			super = append(super, visible(who.Name()))
		}
		slices.Sort(super)
		p.Notes = []string{"Super users may still do everything: " + orNone(strings.Join(super, ", ")) + ". Only one of them can enforce ACLs."}
		if now == config.AuthorizerOff {
			p.Notes = append(p.Notes, "Trial mode lets you see in the log first which clients would be denied.")
		}
	default:
		return view{}, badRequest("%q is not a mode: use %s, %s or %s", visible(mode), config.AuthorizerOff, config.AuthorizerTrial, config.AuthorizerEnforce)
	}
	if now == config.AuthorizerEnforce && mode != now {
		p.Command += " --execute"
	}
	if mode == now {
		p.Blocked = "This mode is already set."
	}
	return confirmView("Change the authorization mode", "Access", p), nil
}

// setMode makes the change that planMode has shown.
func setMode(r *request) (string, error) {
	values, err := r.authorizer()
	if err != nil {
		return "", err
	}
	if values[config.AuthorizerMode] != r.PostFormValue("seen") {
		return "", errChanged
	}
	mode := r.PostFormValue("mode")
	return "/access", r.Configure(r.ctx, "", config.AuthorizerMode, &mode)
}

// answer runs the page's permission check with the same authorization rules that brokers use.
func (p *accessPage) answer(acls []client.ACL, values map[string]string) error {
	op, err := auth.ParseOperation(p.Op)
	if err != nil {
		return failure{400, err}
	}
	kind := kindOf(p.Kind)
	if kind == 0 {
		return badRequest("%q is not a resource type: use one of %s", visible(p.Kind), strings.Join(kinds, ", "))
	}
	if p.Mode == config.AuthorizerOff {
		p.Answers = []accessDecision{{Yes: true, Rule: "ACLs are off, so every client may do everything"}}
		return nil
	}
	list := parsedACLs(acls)
	name := p.Name
	if kind == auth.Cluster {
		name = auth.ClusterName
	}
	policy := policyOf(list, values)
	who := identityOf(client.Principal(p.Who), config.SplitList(p.Groups)...)
	at := func(host netip.Addr) accessDecision {
		return accessDecision{Yes: policy.Allowed(who, host, kind, name).Has(op), Rule: policy.Rule(who, host, op, kind, name)}
	}
	p.Answers = []accessDecision{at(netip.IPv4Unspecified())}
	asked := map[netip.Addr]bool{}
	for _, a := range list {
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

// parsedACLs returns listed ACLs in the form of package auth.
func parsedACLs(acls []client.ACL) []auth.ACL {
	var list []auth.ACL
	for _, a := range acls {
		o, err := auth.ParseOperation(a.Operation)
		if err != nil {
			continue
		}
		permission, pattern := auth.Allow, auth.Literal
		if a.Permission == auth.Deny.String() {
			permission = auth.Deny
		}
		if a.Pattern == auth.Prefixed.String() {
			pattern = auth.Prefixed
		}
		list = append(list, auth.ACL{Resource: auth.Resource{Type: kindOf(a.Type), Name: a.Name, Pattern: pattern},
			Principal: auth.Principal(a.Principal), Host: a.Host, Operation: o, Permission: permission})
	}
	return list
}

// policyOf returns the policy of a node with these ACLs and configs.
func policyOf(list []auth.ACL, values map[string]string) auth.Policy {
	return auth.Policy{ACLs: (*auth.ACLs)(nil).With(list, nil), Super: auth.ParseSuperUsers(values[config.SuperUsers]),
		AllowUncovered: values[config.AllowWithoutACL] == "true", IgnoreGroups: !groupsEnabled(values)}
}

func groupsEnabled(values map[string]string) bool {
	return strings.EqualFold(values[config.AuthorizerGroups], "true")
}

// identityOf returns the identity of a user with some groups. A group in place of the user stands for a member who has no
// ACLs of their own.
func identityOf(who auth.Principal, groups ...string) auth.Identity {
	var names []string
	for _, group := range groups {
		names = append(names, strings.TrimPrefix(group, "Group:"))
	}
	if who.IsGroup() {
		names = append(names, who.Name())
		who = auth.Everyone
	}
	return auth.Identity{Principal: who, Groups: auth.GroupsOf(names...)}
}

// kindOf returns the type of resource with a name, 0 if there is none.
func kindOf(name string) auth.ResourceType {
	for k := auth.Topic; k <= auth.UserResource; k++ {
		if k.String() == name {
			return k
		}
	}
	return 0
}

// createUser makes a user, or changes a user's password if the form asks for that.
func createUser(r *request) (string, error) {
	if !r.visitor.Secure {
		return "", badRequest("this page is not encrypted, so it does not accept passwords: use chronik user create")
	}
	user, password := strings.TrimSpace(r.PostFormValue("user")), r.PostFormValue("password")
	if err := auth.CheckUserName(user); err != nil {
		return "", failure{400, err}
	}
	if len(password) < 8 {
		return "", badRequest("the password has %d characters, and at least 8 are needed here", len(password))
	}
	if r.PostFormValue("replace") == "" {
		all, err := r.Users(r.ctx)
		if err != nil {
			return "", err
		}
		if slices.ContainsFunc(all, func(u client.User) bool { return u.User == user }) {
			return "", failure{http.StatusConflict,
				fmt.Errorf("user %s exists already. To give this user a new password, go back and tick the box", visible(user))}
		}
	}
	return "/access", r.SetPassword(r.ctx, user, password)
}

func planDeleteUser(r *request) (view, error) {
	user := r.FormValue("user")
	return confirmView("Delete a user", "Access", plan{What: "User " + visible(user) + " will no longer be able to authenticate, " +
		"and the user's open connections will be closed.", Type: user, Button: "Delete the user",
		Notes:  []string{"The user's ACLs are kept, and apply to any new user with the same name."},
		Fields: [][2]string{{"user", user}}, Command: "chronik user delete " + quote(user) + " --execute", Back: "/access"}), nil
}

func deleteUser(r *request) (string, error) {
	user := r.PostFormValue("user")
	if err := typed(r, user); err != nil {
		return "", err
	}
	return "/access", r.DeleteUsers(r.ctx, []string{user})
}

var aclColumns = columns[client.ACL]{
	"principal":  by(func(x client.ACL) string { return x.Principal }),
	"permission": by(func(x client.ACL) string { return x.Permission }),
	"operation":  by(func(x client.ACL) string { return x.Operation }),
	"resource":   by(func(x client.ACL) string { return x.Resource }),
}
