package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/policy"
)

// SetPolicy creates or replaces the topic policy of a prefix.
type SetPolicy struct {
	Policy policy.Policy
}

// ParsePolicy changes the fields of a policy for which typed has values, by the names of PolicyFields.
func ParsePolicy(p policy.Policy, typed map[string][]string) (SetPolicy, error) {
	var errs []error
	for _, f := range PolicyFields {
		if values := typed[f.Name]; len(values) > 0 {
			errs = append(errs, f.Set(&p, values))
		}
	}
	return SetPolicy{p}, errors.Join(errs...)
}

// Plan implements Change.
func (s SetPolicy) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	command := adminapi.PolicyCommand{Policy: s.Policy}
	warnings, err := c.ChangePolicy(ctx, command, true)
	if err != nil {
		return nil, err
	}

	p := &Plan{Warnings: warnings}
	p.say("The policy for %s will apply to new topics, and to changes of existing ones.", s.Policy.Prefix)
	p.say("No topic is changed. Those that break the policy keep working.")
	p.measure = func(ctx context.Context) { s.compare(ctx, c, p) }
	p.execute = func(ctx context.Context) (Report, error) {
		_, err := c.ChangePolicy(ctx, command, false)
		return Report{}, err
	}
	return p, nil
}

// compare adds the differences from the present policy to a plan.
func (s SetPolicy) compare(ctx context.Context, c *client.Cluster, p *Plan) {
	var stored *policy.Set
	stored, p.Unchecked = c.StoredPolicies(ctx, "")
	now, exists := stored.Get(s.Policy.Prefix)
	p.Basis = now

	p.Head = []string{"Rule", "Now", "Then"}
	for _, diff := range PolicyDifferences(now, s.Policy) {
		p.row(diff.Field, cmp.Or(diff.Before, "none"), cmp.Or(diff.After, "none"))
	}
	p.Idle = exists && len(p.Rows) == 0

	p.Command = []string{"policy", "set", s.Policy.Prefix}
	for _, f := range PolicyFields {
		for _, value := range f.Edits(now, s.Policy) {
			p.Command = append(p.Command, "--"+f.Name, value)
		}
	}
}

// DeletePolicy deletes the topic policy of a prefix.
type DeletePolicy struct {
	Prefix string
}

// Plan implements Change.
func (d DeletePolicy) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	command := adminapi.PolicyCommand{Policy: policy.Policy{Prefix: d.Prefix}, Delete: true}
	warnings, err := c.ChangePolicy(ctx, command, true)
	if err != nil {
		return nil, err
	}

	p := &Plan{Final: true, Warnings: warnings, Command: []string{"policy", "delete", d.Prefix}}
	p.say("The policy for %s would be deleted, and its topics would lose its limits and protection.", d.Prefix)
	p.measure = func(ctx context.Context) {
		var stored *policy.Set
		stored, p.Unchecked = c.StoredPolicies(ctx, "")
		p.Basis, _ = stored.Get(d.Prefix)
	}
	p.execute = func(ctx context.Context) (Report, error) {
		_, err := c.ChangePolicy(ctx, command, false)
		if err != nil {
			return Report{}, err
		}
		return Report{Lines: []string{fmt.Sprintf("the policy for %s was deleted", d.Prefix)}}, nil
	}
	return p, nil
}
