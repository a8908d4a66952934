package change

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
)

// RemoveACLs removes the ACLs that any of its filters selects.
type RemoveACLs struct {
	Filters []auth.Filter
}

// ParseRemoveACLs selects a principal's ACLs on some resources, or all of its ACLs if there are none.
func ParseRemoveACLs(principal string, resources []auth.Resource) (r RemoveACLs, err error) {
	principals, err := client.StoredPrincipals(principal)
	for _, who := range principals {
		f := auth.Everything
		f.Principal = new(string(who))
		if len(resources) == 0 {
			r.Filters = append(r.Filters, f)
		}

		for _, on := range resources {
			f.Type = on.Type
			f.Name = &on.Name
			f.Pattern = on.Pattern
			if on.Type == auth.Cluster {
				f.Pattern = auth.AnyPattern // Its name as a prefix means the same, and is listed alike.
			}
			r.Filters = append(r.Filters, f)
		}
	}
	return r, err
}

// RemoveExactly selects these ACLs and no others.
func RemoveExactly(acls []auth.ACL) (r RemoveACLs) {
	for _, a := range acls {
		r.Filters = append(r.Filters, a.Filter())
	}
	return r
}

// Plan implements Change.
func (r RemoveACLs) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	if len(r.Filters) == 0 || r.Filters[0].Principal == nil {
		return nil, errors.New("name the principal whose ACLs are removed")
	}
	if err := c.MayChangeACLs(ctx); err != nil {
		return nil, err
	}

	p := &Plan{Final: true}
	p.execute = func(ctx context.Context) (done Report, _ error) {
		removed, err := c.DeleteACLs(ctx, r.Filters)
		if len(removed) > 0 {
			done.Data = client.ACLRows(removed)
			done.say("%d removed", len(removed))
		} else if _, exact := r.Filters[0].Exact(); err == nil && !exact {
			err = r.noSuchACL() // Exact ACLs come from a listing, so their names are not misspelt.
		}
		return done, err
	}
	p.measure = func(ctx context.Context) { r.describe(ctx, c, p) }
	return p, nil
}

// describe adds the selected ACLs to their plan.
func (r RemoveACLs) describe(ctx context.Context, c *client.Cluster, p *Plan) {
	stored, err := storedACLs(ctx, c)
	if err != nil {
		p.Unchecked = err
		return
	}

	removed, kept := r.split(stored)
	if len(removed) == 0 {
		*p = Plan{Refused: r.noSuchACL()}
		return
	}

	p.Exact = RemoveExactly(removed)
	p.Command = removalCommand(removed, kept)
	p.describeRemoval(removed, kept, securityConfigs(ctx, c))
}

func (r RemoveACLs) noSuchACL() error {
	who := auth.Principal(*r.Filters[0].Principal)
	return fmt.Errorf("%s has no such ACL: `chronik acl list --of %s` lists them", who, client.Quoted(who.Argument()))
}

// split separates the ACLs that are selected from the others.
func (r RemoveACLs) split(acls []auth.ACL) (selected, others []auth.ACL) {
	for _, a := range acls {
		if slices.ContainsFunc(r.Filters, func(f auth.Filter) bool { return f.Matches(a) }) {
			selected = append(selected, a)
		} else {
			others = append(others, a)
		}
	}
	slices.SortFunc(selected, auth.ACL.Compare)
	return selected, others
}

// maxEffects is how many effects of a removal are spelt out.
const maxEffects = 16

func (p *Plan) describeRemoval(removed, kept []auth.ACL, configs map[string]string) {
	rows := client.ACLRows(removed)
	p.Data = rows
	p.Head = []string{"Permission", "Principal", "Host", "Operation", "Resource"}
	for _, row := range rows {
		p.Rows = append(p.Rows, row.Cells())
	}
	p.say("%s will be removed.", counted(len(removed), "ACL"))

	if configs == nil {
		p.say(unknownEffects)
	} else {
		before := client.PolicyOf(slices.Concat(kept, removed), configs)
		effects := effectsOf(removed, before, client.PolicyOf(kept, configs))
		for _, e := range effects[:min(len(effects), maxEffects)] {
			p.say("For %s, %s on %s %s.", e.who, e.operation, e.on, e.outcome)
		}
		if len(effects) > maxEffects {
			p.say("In all, %s change.", counted(len(effects), "permission"))
		}
		p.qualifyEffects(removed)
	}
	p.Basis = p.Report
}

// removalCommand returns the arguments that remove some ACLs and keep the others, or nil if there are none.
func removalCommand(removed, kept []auth.ACL) []string {
	who := removed[0].Principal.Argument()
	resources := distinct(removed, resourceOf)
	flags := resourceFlags(resources)

	command, err := ParseRemoveACLs(who, resources)
	_, missed := command.split(removed)
	surplus, _ := command.split(kept)
	if err != nil || flags == nil || len(missed)+len(surplus) > 0 {
		return nil
	}
	return append([]string{"acl", "remove", who}, flags...)
}
