package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// Kafka's authorization errors name neither the operation nor, mostly, the resource. So a caller lists the permissions
// that its work needs, and a node says which of them the user lacks.

// Need is a permission that some work needs. Its name is empty if the resource is not known.
type Need = adminapi.Need

// OnCluster returns the need for an operation on the cluster.
func OnCluster(op auth.Operation) Need {
	return Need{Operation: op, Type: auth.Cluster, Name: auth.ClusterName}
}

// OnTopic returns the need for an operation on a topic.
func OnTopic(op auth.Operation, name string) Need {
	return Need{Operation: op, Type: auth.Topic, Name: name}
}

// OnGroup returns the need for an operation on a group.
func OnGroup(op auth.Operation, name string) Need {
	return Need{Operation: op, Type: auth.Group, Name: name}
}

// resourceTypes has each type's authorization error, its name in a sentence, and its flag of chronik acl.
var resourceTypes = map[auth.ResourceType]struct {
	denial     error
	noun, flag string
}{
	auth.Topic:           {kerr.TopicAuthorizationFailed, "topic", "--topic"},
	auth.Group:           {kerr.GroupAuthorizationFailed, "group", "--group"},
	auth.Cluster:         {kerr.ClusterAuthorizationFailed, "cluster", "--cluster"},
	auth.TransactionalID: {kerr.TransactionalIDAuthorizationFailed, "transactional id", "--transactional-id"},
}

// Denied reports whether an error is for the lack of a permission.
func Denied(err error) bool {
	for _, of := range resourceTypes {
		if errors.Is(err, of.denial) {
			return true
		}
	}
	return false
}

// needing is an authorization error with the permissions that the failed step needs.
type needing struct {
	error
	needs []Need
}

func (n needing) Unwrap() error { return n.error }

// Needing adds to an authorization error what the failed step needs, for resources that only this step knows. It returns
// other errors unchanged.
func Needing(err error, needs ...Need) error {
	if !Denied(err) {
		return err
	}
	return needing{err, needs}
}

// needsIn returns the needs that Needing has added anywhere in an error's tree.
func needsIn(err error) (needs []Need) {
	switch e := err.(type) {
	case needing:
		return slices.Concat(e.needs, needsIn(e.error))
	case interface{ Unwrap() error }:
		return needsIn(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, inner := range e.Unwrap() {
			needs = append(needs, needsIn(inner)...)
		}
	}
	return needs
}

// Check asks a node who the user is, and which of at most adminapi.MaxNeeds needs the ACLs allow. This leaves no denials
// in the audit log.
func (s *Cluster) Check(ctx context.Context, needs ...Need) (*adminapi.Caller, error) {
	return describeTagged[adminapi.Caller](ctx, s, adminapi.CallerTag, adminapi.CallerQuery{Needs: needs}, ErrNoWhoAmI)
}

// Require returns the authorization error that the cluster would answer for the first of the needs that the user lacks.
// It serves requests without a dry run, and returns nil if the node can't tell. The node logs the denial.
func (s *Cluster) Require(ctx context.Context, needs ...Need) error {
	needs = needs[:min(len(needs), adminapi.MaxNeeds)]
	query := adminapi.CallerQuery{Needs: needs, Attempt: true}
	caller, err := describeTagged[adminapi.Caller](ctx, s, adminapi.CallerTag, query, ErrNoWhoAmI)
	if err != nil {
		return nil
	}

	i := slices.Index(caller.Allowed, false)
	if i < 0 || i >= len(needs) {
		return nil
	}
	return Missing{needs[i], Needing(resourceTypes[needs[i].Type].denial, needs[i])}
}

// Lacks reports whether the user is known to lack a permission. It leaves no denial in the audit log.
func (s *Cluster) Lacks(ctx context.Context, need Need) bool {
	caller, err := s.Check(ctx, need)
	return err == nil && slices.Contains(caller.Allowed, false)
}

// Missing is the error of Require.
type Missing struct {
	Need Need
	error
}

// Unwrap returns the authorization error.
func (m Missing) Unwrap() error { return m.error }

// ExplainDenial returns the permissions whose lack has caused an authorization error, with the commands that grant them.
// needs are those of the whole work. The result is empty if no ACL would help.
func (s *Cluster) ExplainDenial(ctx context.Context, denial error, needs ...Need) string {
	if !Denied(denial) || errors.As(denial, new(SuperOnly)) {
		return ""
	}

	needs = slices.Concat(needs, needsIn(denial))
	needs = needs[:min(len(needs), adminapi.MaxNeeds)]
	caller, err := s.Check(ctx, needs...)
	if err != nil {
		caller = &adminapi.Caller{}
	}

	lack := Lack{Who: caller.Principal, Missing: missingNeeds(denial, needs, caller.Allowed)}
	if caller.GroupsEnabled {
		lack.Groups = caller.Groups
	}
	return lack.String()
}

// missingNeeds selects the needs to report for an authorization error. allowed has the node's answer for each need. Without
// it, the error's type of resource decides. A need without a name is reported only if no other one explains the error.
func missingNeeds(denial error, needs []Need, allowed []bool) (missing []Need) {
	checked := len(allowed) == len(needs)
	ofDenial := func(n Need) bool { return errors.Is(denial, resourceTypes[n.Type].denial) }

	for i, n := range needs {
		lacking := checked && !allowed[i] || !checked && ofDenial(n)
		if lacking && n.Name != "" {
			missing = append(missing, n)
		}
	}

	for _, n := range needs {
		sameType := func(other Need) bool { return other.Type == n.Type }
		if n.Name == "" && ofDenial(n) && !slices.ContainsFunc(missing, sameType) {
			missing = append(missing, n)
		}
	}
	return missing
}

// Lack has the permissions that a user lacks.
type Lack struct {
	Who     auth.Principal // empty if it is not known
	Groups  []string       // the user's groups at the identity provider
	Missing []Need
}

// maxGrants is how many resources a Lack names.
const maxGrants = 5

// grant has the operations that are missing on one resource, as chronik acl allow takes them.
type grant struct {
	kind       auth.ResourceType
	name       string
	operations []string
}

// grants joins the missing needs by resource.
func (l Lack) grants() (all []grant) {
	for _, n := range l.Missing {
		at := slices.IndexFunc(all, func(g grant) bool { return g.kind == n.Type && g.name == n.Name })
		if at < 0 {
			at = len(all)
			all = append(all, grant{kind: n.Type, name: n.Name})
		}

		operation := n.Operation.Typed()
		if !slices.Contains(all[at].operations, operation) {
			all[at].operations = append(all[at].operations, operation)
		}
	}
	return all
}

// resource names the resource in a sentence.
func (g grant) resource() string {
	noun := resourceTypes[g.kind].noun
	switch {
	case g.kind == auth.Cluster:
		return "the cluster"
	case g.name == "":
		return "each " + noun + " involved"
	}
	return "the " + noun + " " + Escaped(g.name)
}

// flag names the resource for chronik acl.
func (g grant) flag() string {
	words := ResourceFlags(auth.Resource{Type: g.kind, Name: cmp.Or(g.name, "NAME"), Pattern: auth.Literal})
	for i, word := range words {
		words[i] = Quoted(word)
	}
	return strings.Join(words, " ")
}

// String says what is missing, followed by the Remedy. It is empty if nothing is missing.
func (l Lack) String() string {
	all := l.grants()
	if len(all) == 0 {
		return ""
	}

	var missing []string
	for _, g := range all[:min(len(all), maxGrants)] {
		missing = append(missing, strings.Join(g.operations, " and ")+" on "+g.resource())
	}
	if len(all) > maxGrants {
		missing = append(missing, fmt.Sprintf("permissions on %d more", len(all)-maxGrants))
	}
	return fmt.Sprintf("This needs the permission %s.\n%s", strings.Join(missing, ", and "), l.Remedy())
}

// Remedy has a line for each command that grants what is missing. It is empty if nothing is missing.
func (l Lack) Remedy() string {
	all := l.grants()
	if len(all) == 0 {
		return ""
	}

	who := cmp.Or(l.Who, auth.User("USER")).Argument()

	to := ""
	if len(l.Groups) > 0 {
		to = fmt.Sprintf(" to you or to one of your groups, such as %s", auth.GroupPrincipal(Escaped(l.Groups[0])))
	}

	lines := []string{"An administrator can grant it" + to + ", unless an ACL denies it:"}
	for _, g := range all[:min(len(all), maxGrants)] {
		lines = append(lines, fmt.Sprintf("  chronik acl allow %s %s %s", Quoted(who), strings.Join(g.operations, ","), g.flag()))
	}
	if slices.Contains(l.Missing, OnCluster(auth.Alter)) {
		lines = append(lines, AlterWarning)
	}
	return strings.Join(lines, "\n")
}

// AlterWarning goes with every hint that names Alter on the cluster.
const AlterWarning = "That permission gives access to every record, so it is better to ask an administrator to make the change."
