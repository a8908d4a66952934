package console

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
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
	if err := client.CheckNewPrincipal(client.Principal(who)); err != nil {
		return nil, badRequest("%w", err)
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
		What: fmt.Sprintf("%s will get the ACLs of a %s.", wanted[0].Principal, r.FormValue("role")),
		Head: []string{"Resource", "User", "Operation", "Effect"}, Button: "Add the ACLs", Back: "/access",
	}
	var commands []string
	for _, a := range wanted {
		matches := a.Principal.Unmatched(!after.IgnoreGroups) == ""
		if matches && !after.Allowed(identityOf(a.Principal), netip.IPv4Unspecified(), a.Resource.Type, a.Resource.Name).Has(a.Operation) {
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
	if note := r.PrincipalNote(r.ctx, wanted[0].Principal); note != "" {
		p.Notes = append(p.Notes, "Note that "+note+".")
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

// unknownTopics warns of the topics in ACLs that do not exist, because their names may be misspelt.
func unknownTopics(r *request, acls []auth.ACL) (notes []string) {
	for _, a := range acls {
		if a.Resource.Type != auth.Topic || a.Resource.Pattern != auth.Literal || a.Resource.Name == auth.Wildcard {
			continue
		}
		if _, err := r.Topic(r.ctx, a.Resource.Name); errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.InvalidTopicException) {
			notes = append(notes, fmt.Sprintf("There is no topic %q. Check the spelling, unless it will be created later.", a.Resource.Name))
		}
	}
	return notes
}

func planGrant(r *request) (view, error) {
	added, p, err := grantChange(r)
	p.Fields = [][2]string{{"seen", seen(p)}}
	p.Notes = append(p.Notes, unknownTopics(r, added)...) // The form stays valid if the topic is created meanwhile.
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
