package console

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/ui/client"
)

// roles has the permissions that a producer or a consumer needs, each with the form field that names its resource.
var roles = map[string][]struct {
	field     string
	kind      auth.ResourceType
	operation auth.Operation
	optional  bool
}{
	"producer": {{"topic", auth.Topic, auth.Write, false}, {"transactional-id", auth.TransactionalID, auth.Write, true}},
	"consumer": {{"topic", auth.Topic, auth.Read, false}, {"group", auth.Group, auth.Read, false}},
}

// roleACLs reads the ACLs of a role from a form.
func roleACLs(r *request) (all []auth.ACL, err error) {
	role := r.FormValue("role")
	who := strings.TrimSpace(r.FormValue("who"))
	if roles[role] == nil || who == "" {
		return nil, badRequest("name a user, and the role producer or consumer")
	}
	for _, need := range roles[role] {
		resource := typedResource(need.kind, r.FormValue(need.field))
		if resource.Name == "" && need.optional {
			continue
		}
		a := auth.ACL{Resource: resource, Principal: client.Principal(who), Host: auth.Wildcard, Operation: need.operation, Permission: auth.Allow}
		if err := a.Check(); err != nil {
			return nil, badRequest("the %s's %s: %w", role, need.field, err)
		}
		all = append(all, a)
	}
	return all, nil
}

// grantChange returns the ACLs that a user lacks for a role, and the effect of adding them.
func grantChange(r *request) (added []auth.ACL, p plan, err error) {
	wanted, err := roleACLs(r)
	if err != nil {
		return nil, p, err
	}
	values, err := r.authorizer()
	if err != nil {
		return nil, p, err
	}
	listed, err := r.ACLs(r.ctx, "")
	if err != nil {
		return nil, p, err
	}
	existing := parsedACLs(listed)
	before := policyOf(existing, values)
	after := policyOf(slices.Concat(existing, wanted), values)
	p = plan{
		What: fmt.Sprintf("%s gets the ACLs of a %s.", wanted[0].Principal, r.FormValue("role")),
		Head: []string{"Resource", "User", "Operation", "Effect"}, Button: "Add the ACLs", Back: "/access",
	}
	var commands []string
	for _, a := range wanted {
		if !after.Allowed(a.Principal, netip.IPv4Unspecified(), a.Resource.Type, a.Resource.Name).Has(a.Operation) {
			p.Notes = append(p.Notes, fmt.Sprintf("%v on %v stays denied, because a deny ACL takes precedence.", a.Operation, a.Resource))
		}
		if !slices.Contains(existing, a) {
			added = append(added, a)
			commands = append(commands, aclCommand(a, true))
			p.addEffects(a, before, after)
		}
	}
	if len(added) == 0 {
		p.Blocked = "The ACLs already exist."
	}
	if !slices.Contains(commands, "") {
		p.Command = strings.Join(commands, " && ")
	}
	if values[config.AuthorizerMode] == config.AuthorizerTrial {
		p.Notes = append(p.Notes, trialNote)
	}
	return added, p, nil
}

// addEffects is effects for one of several ACLs. Its rows begin with the resource.
func (p *plan) addEffects(a auth.ACL, before, after auth.Policy) {
	var one plan
	one.effects(a, before, after)
	for _, row := range one.Rows {
		p.Rows = append(p.Rows, slices.Insert(row, 0, a.Resource.String()))
	}
	for _, note := range one.Notes {
		p.Notes = append(p.Notes, a.Resource.String()+": "+note)
	}
}

func planGrant(r *request) (view, error) {
	_, p, err := grantChange(r)
	p.Fields = [][2]string{{"seen", seen(p)}}
	for _, name := range []string{"who", "role", "topic", "group", "transactional-id"} {
		p.Fields = append(p.Fields, [2]string{name, r.FormValue(name)})
	}
	return confirmView("Grant access", "Access", p), err
}

func grant(r *request) (string, error) {
	added, p, err := grantChange(r)
	if err != nil {
		return "", err
	}
	if p.Blocked != "" || seen(p) != r.PostFormValue("seen") {
		return "", errChanged
	}
	return "/access", r.CreateACLs(r.ctx, added)
}
