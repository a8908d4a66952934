package console

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

const trialNote = "ACLs are in trial mode, so denials are only logged."

// typedResource reads the name of a resource as users type it, with a * at the end of a prefix.
func typedResource(kind auth.ResourceType, name string) auth.Resource {
	name = strings.TrimSpace(name)
	if prefix, ok := strings.CutSuffix(name, "*"); ok && prefix != "" {
		return auth.Resource{Type: kind, Name: prefix, Pattern: auth.Prefixed}
	}
	return auth.Resource{Type: kind, Name: name, Pattern: auth.Literal}
}

// aclOf reads an ACL from a form. In a form without a pattern, a name that ends in * is a prefix pattern.
func aclOf(r *request) (auth.ACL, error) {
	a := auth.ACL{Principal: auth.Principal(r.FormValue("who")), Host: cmp.Or(r.FormValue("host"), auth.Wildcard), Permission: auth.Allow,
		Resource: auth.Resource{Type: kindOf(r.FormValue("kind")), Name: r.FormValue("name"), Pattern: auth.Literal}}
	if r.FormValue("permission") == auth.Deny.String() {
		a.Permission = auth.Deny
	}
	switch r.FormValue("pattern") {
	case auth.Prefixed.String():
		a.Resource.Pattern = auth.Prefixed
	case "": // a user has typed the names
		a.Principal = client.Principal(strings.TrimSpace(string(a.Principal)))
		a.Resource = typedResource(a.Resource.Type, a.Resource.Name)
	}
	if a.Resource.Type == auth.Cluster {
		a.Resource.Name = auth.ClusterName
	}
	var err error
	if a.Operation, err = auth.ParseOperation(r.FormValue("op")); err == nil {
		err = a.Check()
	}
	if err != nil {
		return a, failure{http.StatusBadRequest, err}
	}
	return a, nil
}

// aclChange returns the ACL of a request, and the effect of adding or removing it.
func aclChange(r *request, add bool) (auth.ACL, plan, error) {
	a, err := aclOf(r)
	if err != nil {
		return a, plan{}, err
	}
	if err := client.CheckNewPrincipal(a.Principal); add && err != nil {
		return a, plan{}, failure{http.StatusBadRequest, err}
	}
	values, err := r.authorizer()
	if err != nil {
		return a, plan{}, err
	}
	listed, err := r.ACLs(r.ctx, "")
	if err != nil {
		return a, plan{}, err
	}
	before := parsedACLs(listed)
	after := slices.DeleteFunc(slices.Clone(before), func(b auth.ACL) bool { return b == a })
	exists := len(after) < len(before)
	p := plan{What: "This ACL will be removed: " + a.String() + ".", Button: "Remove the ACL", Back: "/access"}
	if add {
		p.What, p.Button, after = "This ACL will be added: "+a.String()+".", "Add the ACL", append(after, a)
	}
	switch {
	case add && exists:
		p.Blocked = "The ACL already exists."
	case !add && !exists:
		p.Blocked = "There is no such ACL."
	default:
		p.effects(a, policyOf(before, values), policyOf(after, values))
		// The command removes all rules of the user on the resource.
		selected := client.StoredPrincipals(typedName(a.Principal))
		if add || !slices.ContainsFunc(after, func(b auth.ACL) bool { return slices.Contains(selected, b.Principal) && b.Resource == a.Resource }) {
			p.Command = aclCommand(a, add)
		}
	}
	if note := r.PrincipalNote(r.ctx, a.Principal); note != "" {
		p.Notes = append(p.Notes, "Note that "+note+".")
	}
	if values[config.AuthorizerMode] == config.AuthorizerTrial {
		p.Notes = append(p.Notes, trialNote)
	}
	p.Fields = [][2]string{{"who", string(a.Principal)}, {"permission", a.Permission.String()}, {"op", a.Operation.String()},
		{"kind", a.Resource.Type.String()}, {"name", a.Resource.Name}, {"pattern", a.Resource.Pattern.String()},
		{"host", a.Host}, {"seen", seen(p)}}
	return a, p, nil
}

// effects adds a row to the plan for each permission that adding or removing an ACL grants or revokes.
func (p *plan) effects(a auth.ACL, before, after auth.Policy) {
	host, err := netip.ParseAddr(a.Host)
	if err != nil {
		host = netip.IPv4Unspecified()
	}
	host = host.Unmap().WithZone("")
	p.Head = []string{"User", "Operation", "Effect"}
	compare := func(name string, who auth.Principal) {
		was := before.Allowed(identityOf(who), host, a.Resource.Type, a.Resource.Name)
		is := after.Allowed(identityOf(who), host, a.Resource.Type, a.Resource.Name)
		for _, word := range operations {
			if op, _ := auth.ParseOperation(word); was.Has(op) != is.Has(op) {
				p.Rows = append(p.Rows, []string{name, word, map[bool]string{true: "becomes allowed", false: "becomes refused"}[is.Has(op)]})
			}
		}
	}
	if a.Principal != auth.Everyone {
		compare(typedName(a.Principal), a.Principal)
	}
	compare("users without ACLs of their own", auth.Everyone)
	switch {
	case before.IsSuper(identityOf(a.Principal)):
		p.Notes = append(p.Notes, fmt.Sprintf("%s is a super user, and bypasses all ACLs.", typedName(a.Principal)))
	case a.Principal == auth.Everyone:
		p.Notes = append(p.Notes, "The ACL is for all users except super users. The effect may differ for users with ACLs of their own.")
	case a.Principal.IsGroup():
		p.Notes = append(p.Notes, "The effect may differ for members with other groups, or with ACLs of their own.")
	case len(p.Rows) == 0:
		p.Notes = append(p.Notes, "Access to the common operations is unchanged, because other ACLs or the default determine it.")
	}
	if a.Resource.Pattern == auth.Prefixed || a.Resource.Name == auth.Wildcard {
		p.Notes = append(p.Notes, "The ACL covers many names. The effect may differ for names with ACLs of their own.")
	}
}

// typedName returns a principal as people type it, which is without User: if that is unambiguous.
func typedName(p auth.Principal) string {
	if client.Principal(p.Name()) == p {
		return p.Name()
	}
	return string(p)
}

// aclCommand returns the command that adds or removes a rule, empty if its flags can't name the
// rule.
func aclCommand(a auth.ACL, add bool) string {
	flag := map[auth.ResourceType]string{auth.Topic: "--topic", auth.Group: "--group", auth.TransactionalID: "--transactional-id"}[a.Resource.Type]
	name := a.Resource.Name
	user := typedName(a.Principal)
	switch {
	case add && client.Principal(user) != a.Principal || strings.HasPrefix(user, "-") || strings.ContainsAny(name, ",\"\r\n"):
		return ""
	case a.Resource.Type == auth.Cluster:
		flag = "--cluster"
	case flag == "":
		return ""
	case a.Resource.Pattern == auth.Prefixed:
		flag += " " + quote(name+"*")
	case name != auth.Wildcard && strings.HasSuffix(name, "*"):
		return ""
	default:
		flag += " " + quote(name)
	}
	if !add {
		return "chronik acl remove " + quote(user) + " " + flag + " --execute"
	}
	if a.Host != auth.Wildcard {
		flag += " --host " + quote(a.Host)
	}
	return "chronik acl " + strings.ToLower(a.Permission.String()) + " " + quote(user) + " " + strings.ToLower(a.Operation.String()) + " " + flag
}

func planAddACL(r *request) (view, error) {
	_, p, err := aclChange(r, true)
	return confirmView("Add an ACL", "Access", p), err
}

func planRemoveACL(r *request) (view, error) {
	_, p, err := aclChange(r, false)
	return confirmView("Remove an ACL", "Access", p), err
}

// shownACL returns the ACL of a form, if the change still has the effect that the page has shown.
func shownACL(r *request, add bool) (auth.ACL, error) {
	a, p, err := aclChange(r, add)
	if err == nil && (p.Blocked != "" || seen(p) != r.PostFormValue("seen")) {
		err = errChanged
	}
	return a, err
}

func addACL(r *request) (string, error) {
	a, err := shownACL(r, true)
	if err != nil {
		return "", err
	}
	return "/access", r.CreateACLs(r.ctx, []auth.ACL{a})
}

func removeACL(r *request) (string, error) {
	a, err := shownACL(r, false)
	if err != nil {
		return "", err
	}
	req := kmsg.NewPtrDeleteACLsRequest()
	req.Filters = []kmsg.DeleteACLsRequestFilter{{ResourceType: kmsg.ACLResourceType(a.Resource.Type), ResourceName: &a.Resource.Name,
		ResourcePatternType: kmsg.ACLResourcePatternType(a.Resource.Pattern), Principal: new(string(a.Principal)), Host: &a.Host,
		Operation: kmsg.ACLOperation(a.Operation), PermissionType: kmsg.ACLPermissionType(a.Permission)}}
	resp, err := req.RequestWith(r.ctx, r.Client)
	if err != nil {
		return "", err
	}
	for _, x := range resp.Results {
		if err := client.ResponseError(x.ErrorCode, x.ErrorMessage); err != nil {
			return "", err
		}
		if len(x.MatchingACLs) == 0 {
			return "", errChanged
		}
	}
	return "/access", nil
}
