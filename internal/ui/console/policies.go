package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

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
	client.PolicyField
	Value string
}

func policyInputs(p policy.Policy) []policyInput {
	var inputs []policyInput
	for _, f := range client.PolicyFields {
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

// policyNow returns the policy of the request's prefix. If it does not exist, it has only that prefix.
func (r *request) policyNow() (p policy.Policy, exists bool, err error) {
	prefix := strings.TrimSpace(r.FormValue("prefix"))
	if err := policy.CheckPrefix(prefix); err != nil {
		return p, false, failure{http.StatusBadRequest, err}
	}

	stored, err := r.StoredPolicies(r.ctx, "")
	p, exists = stored.Get(prefix)
	p.Prefix = prefix
	return p, exists, err
}

type policyForm struct {
	Prefix string
	Inputs []policyInput
}

// editPolicy asks for the rules of a new or existing policy.
func editPolicy(r *request) (view, error) {
	now, _, err := r.policyNow()
	return view{Title: "Policy for " + now.Prefix, Nav: "Topics", Data: policyForm{now.Prefix, policyInputs(now)}}, err
}

// typedPolicy returns the policy that the form of editPolicy describes.
func (r *request) typedPolicy(prefix string) (policy.Policy, error) {
	p := policy.Policy{Prefix: prefix}
	for _, f := range client.PolicyFields {
		values := []string{r.FormValue(f.Name)}
		if f.Many {
			values = strings.Split(values[0], "\n")
		}
		for i := range values {
			values[i] = strings.TrimSpace(values[i])
		}

		if err := f.Set(&p, values); err != nil {
			return p, err
		}
	}
	return p, p.Check()
}

// planPolicy previews a new or changed policy.
func planPolicy(r *request) (view, error) {
	now, exists, err := r.policyNow()
	if err != nil {
		return view{}, err
	}
	next, err := r.typedPolicy(now.Prefix)
	if err != nil {
		return view{}, failure{http.StatusBadRequest, err}
	}

	p := plan{
		What:   fmt.Sprintf("The policy for %s will apply to new topics, and to changes of existing ones.", now.Prefix),
		Notes:  []string{"No topic is changed. Those that break the policy keep working, and are listed on its page."},
		Head:   []string{"Rule", "Now", "Then"},
		Fields: [][2]string{{"prefix", now.Prefix}, {"seen", seen(now)}, {"policy", next.String()}},
		Button: "Set the policy", Back: "/policies", Command: policyCommand(now, next),
	}
	for _, diff := range client.PolicyDifferences(now, next) {
		p.Rows = append(p.Rows, []string{diff.Field, orNone(diff.Before), orNone(diff.After)})
	}

	warnings, _ := r.ChangePolicy(r.ctx, adminapi.PolicyCommand{Policy: next}, true) // The change itself reports an error.
	for _, text := range warnings {
		p.Notes = append(p.Notes, "Warning: "+text+".")
	}

	if exists && len(p.Rows) == 0 {
		p.Blocked = "The policy already has these rules."
		p.Command = ""
	}
	return confirmView("Set a topic policy", "Topics", p), nil
}

// policyCommand returns the command that changes one policy into another.
func policyCommand(now, next policy.Policy) string {
	command := "chronik policy set " + quote(now.Prefix)
	for _, f := range client.PolicyFields {
		for _, value := range f.Edits(now, next) {
			command += " --" + f.Name + " " + quote(value)
		}
	}
	return command
}

// samePolicy returns the policy of a form's prefix, if it is still the one that the page has shown.
func (r *request) samePolicy() (policy.Policy, error) {
	now, _, err := r.policyNow()
	if err == nil && seen(now) != r.PostFormValue("seen") {
		err = errChanged
	}
	return now, err
}

// setPolicy makes the change that planPolicy has shown.
func setPolicy(r *request) (string, error) {
	now, err := r.samePolicy()
	if err != nil {
		return "", err
	}

	var next policy.Policy
	if err := json.Unmarshal([]byte(r.PostFormValue("policy")), &next); err != nil || next.Prefix != now.Prefix {
		return "", errDamaged
	}

	_, err = r.ChangePolicy(r.ctx, adminapi.PolicyCommand{Policy: next}, false) // The preview has shown the warnings.
	return string(path("/policy", "prefix", now.Prefix)), err
}

func planDeletePolicy(r *request) (view, error) {
	now, exists, err := r.policyNow()
	if err != nil {
		return view{}, err
	}
	if !exists {
		return view{}, errNoPolicy(now.Prefix)
	}

	return confirmView("Delete a topic policy", "Topics", plan{
		What:   fmt.Sprintf("The policy for %s will be deleted, with its budgets and protections. Its topics stay as they are.", now.Prefix),
		Fields: [][2]string{{"prefix", now.Prefix}, {"seen", seen(now)}}, Button: "Delete the policy",
		Command: "chronik policy delete " + quote(now.Prefix) + " --execute", Back: string(path("/policy", "prefix", now.Prefix)),
	}), nil
}

func deletePolicy(r *request) (string, error) {
	now, err := r.samePolicy()
	if err != nil {
		return "", err
	}

	_, err = r.ChangePolicy(r.ctx, adminapi.PolicyCommand{Policy: now, Delete: true}, false)
	return "/policies", err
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

// blockedBy returns why a protection blocks a confirmation page, or "" if there is none.
func blockedBy(protection error) string {
	if protection == nil {
		return ""
	}
	return protection.Error()
}
