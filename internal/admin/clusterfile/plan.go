package clusterfile

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/dataloss"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/printable"
)

// Risk is the name of the flag that allows a change.
type Risk string

// The risks of changes.
const (
	LosesData Risk = "allow-data-loss"
	MovesKeys Risk = "allow-moving-keys"
)

// The actions of changes.
const (
	add    = "add"
	modify = "change"
	remove = "remove"
)

// Change is one difference between a file and a cluster.
type Change struct {
	Action string `json:"action"` // add, change or remove
	Kind   string `json:"kind"`   // cluster, policy, topic, group, user, acl or quota
	Name   string `json:"name,omitempty"`
	Detail string `json:"detail,omitempty"`
	Needs  Risk   `json:"needs,omitempty"`
	// Why gives the reason for Needs.
	Why string `json:"why,omitempty"`

	loss dataloss.Loss
}

func (c Change) subject() string {
	if c.Name == "" {
		return c.Kind
	}
	return c.Kind + " " + c.Name
}

// String returns one line for a terminal.
func (c Change) String() string {
	line := map[string]string{add: "+ ", modify: "~ ", remove: "- "}[c.Action] + c.subject()
	if c.Detail != "" {
		line += ": " + c.Detail
	}
	if c.Needs != "" {
		line += fmt.Sprintf(" (%s: --%s)", c.Why, c.Needs)
	}
	return printable.Line(line)
}

// phase orders steps, so that a run that stops halfway has locked out no client, and has not
// shortened a retention by accident.
type phase int

const (
	granting   phase = iota // Users and ACLs exist before ACLs are enforced.
	governing               // Policies in force are final before the changes that they limit.
	holding                 // Groups keep their unfinished jobs before any retention changes.
	overriding              // Topics get their own configs before the defaults change.
	defaults
	inheriting // Topics are created, or return to the defaults, once those are final.
	resizing
	limiting    // Groups may name new topics, and quotas may slow this client.
	introducing // With Options.PoliciesLast, new policies come after the topics.
	revoking    // Permissions are removed late, because earlier steps may need them.
	ownLogin    // This client's password changes last, because it can't reconnect afterwards.
)

// step is one request. With dry it changes nothing, and only asks whether it would be accepted.
type step struct {
	phase   phase
	at      location
	changes []Change
	run     func(ctx context.Context, c *Cluster, dry bool) error
}

// rejections is the error of a step whose changes succeed or fail separately. It has an error with a location for each
// failed change.
type rejections []error

func (r rejections) Error() string { return errors.Join(r...).Error() }

// making returns the function with which a step makes a change. The change is planned again when its turn comes, because
// earlier steps alter the cluster.
func making(ch change.Change) func(ctx context.Context, c *Cluster, dry bool) error {
	return func(ctx context.Context, c *Cluster, dry bool) error {
		plan, err := ch.Plan(ctx, c.Cluster)
		if err != nil {
			return err
		}
		if dry {
			c.warnings = append(c.warnings, plan.Warnings...)
			return plan.Refused
		}

		done, err := plan.Execute(ctx)
		c.throttledUntil = time.Now().Add(done.Pause)
		return err
	}
}

// send returns how many of the step's changes were accepted, and the errors of the others.
func (s step) send(ctx context.Context, c *Cluster, dry bool) (accepted int, errs []error) {
	err := s.attempt(ctx, c, dry)
	for throttled := (change.Throttled{}); errors.As(err, &throttled); {
		c.throttledUntil = time.Now().Add(throttled.Pause)
		err = s.attempt(ctx, c, dry)
	}
	if rejected, ok := errors.AsType[rejections](err); ok {
		return len(s.changes) - len(rejected), rejected
	}
	if err != nil {
		if refusals, only := change.Refusals(err); only && len(refusals) == 1 {
			err = refusals[0].Err // The subject names the resource.
		}
		return 0, []error{s.at.errorf("%s: %w", s.changes[0].subject(), err)}
	}
	return len(s.changes), nil
}

// attempt sends the request once. A quota's pause does not count towards the timeout, because one batch can cause a long one.
func (s step) attempt(ctx context.Context, c *Cluster, dry bool) error {
	if pause := time.Until(c.throttledUntil); pause > 0 {
		c.Note("waiting for a quota that limits how fast this client creates partitions")
		if err := clock.Sleep(ctx, clock.System{}, pause); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	return s.run(ctx, c, dry)
}

// Plan has the steps that make a cluster match a file.
type Plan struct {
	// Notes are informational messages that do not describe a change.
	Notes []string
	// Warnings name what may be a mistake, such as a missing dead-letter topic or an ACL of another team.
	Warnings []string
	// Incomplete says which parts of the file can't be compared with the cluster. Such a plan may be shown, but
	// executing it would not make the cluster match the file.
	Incomplete error
	steps      []step
	// principals are those of new ACLs and quotas. Validate warns of the unknown ones.
	principals []auth.Principal
	// outdatesDryRun says that earlier steps change what the policies allow later ones, which the cluster's dry run misses.
	outdatesDryRun bool
}

// Changes returns the differences in the order of their execution.
func (p *Plan) Changes() []Change {
	all := []Change{}
	for _, s := range p.steps {
		all = append(all, s.changes...)
	}
	return all
}

// Refuse returns an error for each change with a risk that is not allowed.
func (p *Plan) Refuse(allowed ...Risk) error {
	var errs []error
	for _, s := range p.steps {
		for _, c := range s.changes {
			if c.Needs != "" && !slices.Contains(allowed, c.Needs) {
				errs = append(errs, s.at.errorf("%s: %s: add --%s if you mean that", c.subject(), c.Why, c.Needs))
			}
		}
	}
	return errors.Join(errs...)
}

// Validate asks the cluster whether it would accept each step. Unless the plan is to be executed, a
// missing permission is no error, so that a user that may only read can compare.
func (p *Plan) Validate(ctx context.Context, c *Cluster, toExecute bool) error {
	p.Warnings = append(p.Warnings, change.Strangers(ctx, c.Cluster, p.principals...)...)

	var errs []error
	total := len(p.Changes())
	done := 0
	for _, s := range p.steps {
		_, failures := s.send(ctx, c, true)
		for _, err := range failures {
			if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
				return err
			}
			if p.outdatesDryRun && errors.Is(err, kerr.PolicyViolation) {
				p.Warnings = append(p.Warnings, fmt.Sprintf("this fails unless the file's earlier changes allow it: %v", err))
				continue
			}
			if toExecute || !forbidden(err) {
				errs = append(errs, err)
			}
		}
		for _, text := range c.warnings {
			p.Warnings = append(p.Warnings, s.changes[0].subject()+": "+text)
		}
		c.warnings = nil

		done += len(s.changes)
		c.Progress(done, total, "changes validated")
	}

	p.explainLosses(ctx, c)
	return errors.Join(errs...)
}

// explainLosses adds to the reasons of the changes what they cost today.
func (p *Plan) explainLosses(ctx context.Context, c *Cluster) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()

	var losses []dataloss.Loss
	for _, planned := range p.Changes() {
		losses = append(losses, planned.loss)
	}
	explainer := change.NewExplainer(ctx, c.Cluster, losses)

	for _, s := range p.steps {
		for i, planned := range s.changes {
			if len(planned.loss.Retentions) > 0 {
				s.changes[i].Why = explainer.Explain(ctx, planned.loss)
			}
		}
	}
}

func forbidden(err error) bool {
	return errors.Is(err, kerr.ClusterAuthorizationFailed) || errors.Is(err, kerr.TopicAuthorizationFailed) ||
		errors.Is(err, kerr.GroupAuthorizationFailed)
}

// Execute makes the changes until one fails, and returns how many it has made.
func (p *Plan) Execute(ctx context.Context, c *Cluster) (made int, err error) {
	total := len(p.Changes())
	for _, s := range p.steps {
		accepted, errs := s.send(ctx, c, false)
		made += accepted
		if len(errs) > 0 {
			return made, errors.Join(errs...)
		}
		c.Progress(made, total, "changes made")
	}
	return made, nil
}
