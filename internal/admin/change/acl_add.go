package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
)

// AddACLs allows or denies operations.
type AddACLs struct {
	ACLs []auth.ACL
}

// ACLInput stands for one ACL for each of its operations and resources.
type ACLInput struct {
	Permission auth.Permission
	// Operations is a list with commas. An empty Host stands for all hosts.
	Principal, Operations, Host string
	Resources                   []auth.Resource
}

// ParseACLs returns the ACLs of an input. They may exist, so it accepts all that a cluster can store.
func ParseACLs(in ACLInput) (acls []auth.ACL, err error) {
	if len(in.Resources) == 0 {
		return nil, errors.New("name a resource: --topic, --group, --transactional-id or --cluster")
	}

	a := auth.ACL{Permission: in.Permission, Host: cmp.Or(in.Host, auth.Wildcard)}
	a.Principal, err = auth.ParsePrincipal(in.Principal)
	if err != nil {
		return nil, err
	}
	operations, err := ParseOperations(in.Operations)
	if err != nil {
		return nil, err
	}

	for _, a.Resource = range in.Resources {
		for _, a.Operation = range operations {
			if err := a.Check(); err != nil {
				return nil, err
			}
			acls = append(acls, a)
		}
	}
	return acls, nil
}

// ParseOperations parses a list with commas.
func ParseOperations(list string) (all []auth.Operation, err error) {
	for name := range strings.SplitSeq(list, ",") {
		op, err := auth.ParseOperation(strings.TrimSpace(name))
		if err != nil {
			return nil, err
		}
		all = append(all, op)
	}
	return all, nil
}

// ParseAddACLs parses new ACLs.
func ParseAddACLs(in ACLInput) (AddACLs, error) {
	acls, err := ParseACLs(in)
	for _, a := range acls {
		err = cmp.Or(err, CheckNewACL(a))
	}
	return AddACLs{ACLs: acls}, err
}

// ParseGrant parses the ACLs that a producer or a consumer needs. A producer's transactional ids may be empty.
func ParseGrant(role, principal, topics, groups, transactionalIDs string) (AddACLs, error) {
	in := ACLInput{Permission: auth.Allow, Principal: principal}
	lists := map[auth.ResourceType]string{auth.Topic: topics}
	switch role {
	case "producer":
		in.Operations = "write"
		if transactionalIDs != "" {
			lists[auth.TransactionalID] = transactionalIDs
		}
	case "consumer":
		in.Operations = "read"
		lists[auth.Group] = groups
	default:
		return AddACLs{}, fmt.Errorf("%q is not a role: use producer or consumer", role)
	}

	for _, kind := range slices.Sorted(maps.Keys(lists)) {
		resources, err := auth.ParseResources(kind, lists[kind])
		if err != nil {
			return AddACLs{}, fmt.Errorf("the %s's %s: %w", role, strings.ToLower(kind.String()), err)
		}
		in.Resources = append(in.Resources, resources...)
	}
	return ParseAddACLs(in)
}

var topicCharacters = regexp.MustCompile(`^[a-zA-Z0-9._-]{1,249}$`)

// CheckNewACL rejects an ACL that can match no request. The cluster accepts such ACLs from other tools, as Kafka does.
func CheckNewACL(a auth.ACL) error {
	return cmp.Or(checkNewPrincipal(a.Principal), a.Check(), checkNewResource(a.Resource))
}

func checkNewResource(r auth.Resource) error {
	ofSubject := strings.HasPrefix(r.Name, client.SchemasTopic+"/") // The schema registry asks for such names.
	if r.Type != auth.Topic || isWildcard(r) || ofSubject || topicCharacters.MatchString(r.Name) {
		return nil
	}
	return fmt.Errorf("%s matches no topic: a name has only letters, digits and ._-, and a * counts only at its end",
		r.Typed())
}

func isWildcard(r auth.Resource) bool { return r.Pattern == auth.Literal && r.Name == auth.Wildcard }

// ResourceDoubt returns why a resource is probably not the one that its author means, or "".
func ResourceDoubt(r auth.Resource) string {
	if err := checkNewResource(r); err != nil {
		return err.Error()
	}
	if strings.Contains(r.Name, "*") && !isWildcard(r) {
		return fmt.Sprintf("the * in the name %q matches only a star: a pattern is a prefix with one * after it", r.Name)
	}
	return ""
}

// Plan implements Change.
func (a AddACLs) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	if len(a.ACLs) == 0 {
		return nil, errors.New("there are no ACLs to add")
	}
	for _, acl := range a.ACLs {
		if err := CheckNewACL(acl); err != nil {
			return nil, err
		}
	}
	if err := c.MayChangeACLs(ctx); err != nil {
		return nil, err
	}

	p := &Plan{}
	p.Data = client.ACLRows(a.ACLs)
	// ACLs that exist are sent too, because the node that has listed them may lag behind.
	p.execute = func(ctx context.Context) (Report, error) {
		if err := c.CreateACLs(ctx, a.ACLs); err != nil {
			return Report{}, err
		}
		return Report{Data: p.Data}, nil
	}
	p.measure = func(ctx context.Context) { a.describe(ctx, c, p) }
	return p, nil
}

// describe adds the effects of the ACLs to their plan, and what may be a mistake.
func (a AddACLs) describe(ctx context.Context, c *client.Cluster, p *Plan) {
	p.Command = a.command()
	p.Idle = true

	stored, err := storedACLs(ctx, c)
	for _, acl := range a.ACLs {
		if slices.Contains(stored, acl) {
			p.say("This ACL exists already: %s.", acl)
		} else {
			p.Idle = false
			p.say("This ACL will be added: %s.", acl)
		}
		p.doubt(ResourceDoubt(acl.Resource))
	}

	p.doubtPrincipals(ctx, c, distinct(a.ACLs, principalOf)...)
	p.doubtTopics(ctx, c, distinct(a.ACLs, resourceOf))

	configs := securityConfigs(ctx, c)
	if err != nil || configs == nil {
		p.say(unknownEffects)
		return
	}

	after := client.PolicyOf(slices.Concat(stored, a.ACLs), configs)
	p.Head = []string{"Resource", "User", "Operation", "Effect"}
	for _, e := range effectsOf(a.ACLs, client.PolicyOf(stored, configs), after) {
		p.row(e.on, e.who, e.operation, e.outcome)
	}
	p.Basis = p.Report

	for _, acl := range a.ACLs {
		p.doubt(futility(acl, after, configs))
	}
	p.qualifyEffects(a.ACLs)
}

// maxLookups is how many topics of new ACLs are looked up.
const maxLookups = 20

// doubtTopics warns of topics that do not exist, because their names may be misspelt.
func (p *Plan) doubtTopics(ctx context.Context, c *client.Cluster, resources []auth.Resource) {
	ctx, cancel := measuring(ctx, c)
	defer cancel()

	for _, r := range resources[:min(len(resources), maxLookups)] {
		if r.Type != auth.Topic || coversMany(r) || strings.HasPrefix(r.Name, client.SchemasTopic) ||
			!permitted(ctx, c, client.OnTopic(auth.Describe, r.Name)) {
			continue
		}

		if _, err := c.Topic(ctx, r.Name); errors.Is(err, kerr.UnknownTopicOrPartition) {
			p.doubt(fmt.Sprintf("there is no topic %s: check the spelling, unless it will be created later", r.Name))
		}
	}
}

// command returns the arguments that add the ACLs, or nil if one command can't.
func (a AddACLs) command() []string {
	first := a.ACLs[0]
	operations := distinct(a.ACLs, func(a auth.ACL) string { return a.Operation.Typed() })
	resources := distinct(a.ACLs, resourceOf)
	flags := resourceFlags(resources)

	rests := distinct(a.ACLs, func(a auth.ACL) auth.ACL {
		return auth.ACL{Principal: a.Principal, Host: a.Host, Permission: a.Permission}
	})
	if flags == nil || len(rests) > 1 || len(operations)*len(resources) != len(a.ACLs) {
		return nil
	}

	if first.Host != auth.Wildcard {
		flags = append(flags, "--host", first.Host)
	}
	verb := strings.ToLower(first.Permission.String())
	return append([]string{"acl", verb, first.Principal.Argument(), strings.Join(operations, ",")}, flags...)
}

// resourceFlags returns the flags that name resources, or nil if there is no flag for one of them.
func resourceFlags(resources []auth.Resource) (all []string) {
	for _, r := range resources {
		flags := client.ResourceFlags(r)
		if flags == nil {
			return nil
		}
		all = append(all, flags...)
	}
	return all
}
