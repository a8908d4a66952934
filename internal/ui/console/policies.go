package console

import (
	"html/template"
	"net/http"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/policy"
)

// ChangePolicies reports whether the user may set and delete topic policies.
func (p permissions) ChangePolicies() bool { return p.onCluster(auth.Alter) }

// policyRow is a policy with its usage in words.
type policyRow struct {
	policy.Report
	Partitions, Bytes string
}

func newPolicyRow(r policy.Report) policyRow {
	return policyRow{r, client.PartitionBudget(r), client.ByteBudget(r)}
}

type policiesPage struct {
	pager
	Policies []policyRow
}

// policies lists the topic policies.
func policies(r *request) (view, error) {
	all, err := r.Policies(r.ctx, adminapi.PolicyQuery{})
	if err != nil || wantsJSON(r.Request) {
		return view{Data: all}, err
	}

	shown, pages := paged(r, all, func(p policy.Report) string { return p.Prefix + " " + p.Owner })
	p := policiesPage{pager: pages}
	for _, report := range shown {
		p.Policies = append(p.Policies, newPolicyRow(report))
	}
	return view{Title: "Topic policies", Nav: "Topics", Data: p}, nil
}

type policyPage struct {
	policyRow
	pager
	Rules []policyInput
	// Broken is this page's part of the violations.
	Broken []policy.Violation
}

// policyInput is a field of a policy with its values, one in a line.
type policyInput struct {
	change.PolicyField
	Value string
}

func policyInputs(p policy.Policy) []policyInput {
	var inputs []policyInput
	for _, f := range change.PolicyFields {
		inputs = append(inputs, policyInput{f, strings.Join(f.Get(p), "\n")})
	}
	return inputs
}

// showPolicy shows one policy, and the topics that break it.
func showPolicy(r *request) (view, error) {
	all, err := r.Policies(r.ctx, adminapi.PolicyQuery{})
	if err != nil {
		return view{}, err
	}

	prefix := r.FormValue("prefix")
	i := slices.IndexFunc(all, func(p policy.Report) bool { return p.Prefix == prefix })
	if i < 0 {
		return view{}, errNoPolicy(prefix)
	}
	if wantsJSON(r.Request) {
		return view{Data: all[i]}, nil
	}

	p := policyPage{policyRow: newPolicyRow(all[i]), Rules: policyInputs(all[i].Policy)}
	p.Broken, p.pager = paged(r, all[i].Violations, func(v policy.Violation) string { return v.Topic })
	return view{Title: "Policy for " + prefix, Nav: "Topics", Data: p}, nil
}

func errNoPolicy(prefix string) error {
	return notFound("there is no policy for the prefix %q", visible(prefix))
}

type policyForm struct {
	Prefix string
	Inputs []policyInput
}

// editPolicy asks for the rules of a new or existing policy.
func editPolicy(r *request) (view, error) {
	prefix := strings.TrimSpace(r.FormValue("prefix"))
	if err := policy.CheckPrefix(prefix); err != nil {
		return view{}, failure{http.StatusBadRequest, err}
	}

	stored, err := r.StoredPolicies(r.ctx, "")
	now, _ := stored.Get(prefix)
	return view{Title: "Policy for " + prefix, Nav: "Topics", Data: policyForm{prefix, policyInputs(now)}}, err
}

var policyChangeForm = form[change.SetPolicy]{
	title: "Set a topic policy", nav: "Topics", button: "Set the policy",
	parse: func(r *request) (change.SetPolicy, error) {
		typed := map[string][]string{}
		for _, f := range change.PolicyFields {
			typed[f.Name] = []string{r.FormValue(f.Name)}
			if f.Many {
				typed[f.Name] = strings.Split(r.FormValue(f.Name), "\n")
			}
			for i, value := range typed[f.Name] {
				typed[f.Name][i] = strings.TrimSpace(value)
			}
		}
		return change.ParsePolicy(policy.Policy{Prefix: strings.TrimSpace(r.FormValue("prefix"))}, typed)
	},
	back: func(change.SetPolicy) template.URL { return "/policies" },
	next: func(s change.SetPolicy) template.URL { return path("/policy", "prefix", s.Policy.Prefix) },
}

var policyDeletionForm = form[change.DeletePolicy]{
	title: "Delete a topic policy", nav: "Topics", button: "Delete the policy",
	parse: func(r *request) (change.DeletePolicy, error) {
		return change.DeletePolicy{Prefix: strings.TrimSpace(r.FormValue("prefix"))}, nil
	},
	back: func(d change.DeletePolicy) template.URL { return path("/policy", "prefix", d.Prefix) },
	next: func(change.DeletePolicy) template.URL { return "/policies" },
}

// topicPolicy returns the policy of a topic for its page. The result is nil if there is none, or if it can't be read, which
// must not fail the page.
func (r *request) topicPolicy(topic string) *policy.Policy {
	stored, _ := r.StoredPolicies(r.ctx, topic)
	if p, ok := stored.For(topic); ok {
		return &p
	}
	return nil
}
