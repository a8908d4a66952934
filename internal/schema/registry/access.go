package registry

import (
	"bytes"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// aclPrefix maps subjects to ACL resources. The ACLs of a subject are those of the topic whose name is
// aclPrefix followed by the subject. No real topic has such a name.
const aclPrefix = metadata.SchemasTopic + "/"

// Permissions decide what a client may do. Without a Policy it may do everything.
type Permissions struct {
	Policy *auth.Policy
	auth.Identity
	Host  netip.Addr
	Audit *auth.Audit
}

// User returns a name, never empty, that all requests of one user have. Unauthenticated clients are told apart by their
// addresses.
func (p Permissions) User() string {
	if p.Principal == "" || p.Principal == auth.Anonymous {
		return p.Host.String()
	}
	return string(p.Principal)
}

// permission is an operation on a subject, or on the cluster.
type permission struct {
	op      auth.Operation
	subject string // empty for the cluster
}

// alterCluster is the permission for changes that affect more than one subject.
var alterCluster = permission{op: auth.Alter}

// requiredPermissions returns the permissions that a request needs, in the order in which they are
// checked. A request that names no subject needs none, because its answer is filtered (visible).
// The permissions for references come last, and only once the body has been parsed.
func requiredPermissions(c *call) []permission {
	op := c.route.needs
	wholeContext := c.subject == catalog.ContextOf(c.subject)
	switch {
	case op == 0, wholeContext && op == auth.Read:
		return nil
	case wholeContext, op == auth.Alter:
		return []permission{alterCluster}
	}
	required := []permission{{op, c.subject}}
	for _, reference := range c.posted.References {
		required = append(required, permission{auth.Read, c.posted.Target(reference)})
	}
	return required
}

// check refuses a request if the client lacks one of the permissions that it needs.
func (p Permissions) check(required []permission) error {
	if p.Policy == nil {
		return nil
	}
	for _, one := range required {
		if err := p.authorize(one); err != nil {
			return err
		}
	}
	return nil
}

// authorize checks one permission, and writes the outcome to the audit log.
func (p Permissions) authorize(required permission) error {
	if required == alterCluster {
		return p.enforce(p.altersCluster(), auth.Alter, auth.Cluster, auth.ClusterName)
	}
	allowed := p.allows(required.op, required.subject)
	return p.enforce(allowed, required.op, auth.Topic, aclPrefix+required.subject)
}

func (p Permissions) altersCluster() bool {
	return p.Policy.Allowed(p.Identity, p.Host, auth.Cluster, auth.ClusterName).Has(auth.Alter)
}

// checkImports refuses a client that may not read all the subjects that a schema needs. Only the leader knows the
// indirect imports.
func (p Permissions) checkImports(subjects []string) error {
	for _, subject := range subjects {
		if p.readsAny([]string{subject}) {
			continue
		}
		if err := p.authorize(permission{auth.Read, subject}); err != nil {
			return err
		}
	}
	return nil
}

// enforce logs a decision. It returns an error for a refusal, unless the ACLs are in trial (audit-only) mode.
func (p Permissions) enforce(allowed bool, op auth.Operation, kind auth.ResourceType, name string) error {
	attempt := auth.Attempt{
		Principal: p.Principal, Host: p.Host, Operation: op.String(), Resource: kind.String(), Name: name,
	}
	rule := func() string { return p.rule(allowed, op, kind, name) }
	if allowed {
		p.Audit.Allowed(attempt, rule)
		return nil
	}
	p.Audit.Refused(attempt, p.Policy.Trial, rule)
	if p.Policy.Trial {
		return nil
	}
	return refuse(forbidden, "%s lacks the permission %s on the %s %.300q",
		p.Principal, op, strings.ToLower(kind.String()), name)
}

// rule names the ACL behind a decision, for the log. For a subject that may be an ACL of its topic, and a read may be
// allowed by the permission to write.
func (p Permissions) rule(allowed bool, op auth.Operation, kind auth.ResourceType, name string) string {
	names := []string{name}
	if topic, ok := topicOf(strings.TrimPrefix(name, aclPrefix)); ok {
		names = append(names, topic)
	}
	for _, name := range names {
		switch {
		case !allowed && p.Policy.Denied(p.Identity, p.Host, kind, name).Has(op), allowed && p.Policy.Granted(p.Identity, p.Host, op, kind, name):
			return p.Policy.Rule(p.Identity, p.Host, op, kind, name)
		case allowed && op == auth.Read && p.Policy.Granted(p.Identity, p.Host, auth.Write, kind, name):
			return p.Policy.Rule(p.Identity, p.Host, auth.Write, kind, name)
		}
	}
	return p.Policy.Rule(p.Identity, p.Host, op, kind, name)
}

// Allows reports whether the client may perform an operation on a subject. It logs nothing.
func (p Permissions) Allows(op auth.Operation, subject string) bool {
	return p.Policy == nil || p.allows(op, subject)
}

// allows reports whether the ACLs of a subject, or those of its topic, allow an operation. A client
// that may write may read too, because serializers look schemas up.
func (p Permissions) allows(op auth.Operation, subject string) bool {
	if p.Policy.Denied(p.Identity, p.Host, auth.Topic, aclPrefix+subject).Has(op) {
		return false
	}
	ops := p.operationsOn(subject)
	return ops.Has(op) || op == auth.Read && ops.Has(auth.Write)
}

// operationsOn returns the operations that the ACLs of a subject and those of its topic allow.
func (p Permissions) operationsOn(subject string) auth.Operations {
	allowed := func(policy *auth.Policy, name string) auth.Operations {
		return policy.Allowed(p.Identity, p.Host, auth.Topic, name)
	}
	own := aclPrefix + subject
	topic, ok := topicOf(subject)
	if !ok {
		return allowed(p.Policy, own)
	}
	// The subject is open to everyone only if no ACL covers either name.
	byBoth := allowed(p.Policy, own) & allowed(p.Policy, topic)

	explicit := *p.Policy
	explicit.AllowUncovered = false
	byTopic := allowed(&explicit, topic)
	// An ACL for all topics also covers the subject. It must not undo a denial for this topic.
	bySubject := allowed(&explicit, own) &^ explicit.Denied(p.Identity, p.Host, auth.Topic, topic)
	return byBoth | byTopic | bySubject
}

// topicOf returns the topic whose keys or values a subject describes, if its name says so.
func topicOf(subject string) (topic string, ok bool) {
	_, name := catalog.Split(subject)
	if topic, ok := strings.CutSuffix(name, "-value"); ok {
		return topic, true
	}
	return strings.CutSuffix(name, "-key")
}

// lists reports whether the client sees a subject in lists.
func (p Permissions) lists(subject string) bool {
	return p.Policy == nil || p.Policy.Trial || p.allows(auth.Read, subject)
}

// readsAny reports whether the ACLs let the client read at least one of the subjects.
func (p Permissions) readsAny(subjects []string) bool {
	if p.Policy == nil {
		return true
	}
	return slices.ContainsFunc(subjects, func(subject string) bool { return p.allows(auth.Read, subject) })
}

// checkAny refuses a client that may read none of the subjects of a schema. The error does not reveal the subjects.
func (p Permissions) checkAny(subjects []string) error {
	if len(subjects) == 0 || p.readsAny(subjects) {
		return nil
	}
	// This logs the refusal, and lets the request pass if the ACLs are in trial (audit-only) mode.
	if err := p.authorize(permission{auth.Read, subjects[0]}); err != nil {
		return refuse(forbidden, "%s may read no subject that has this schema", p.Principal)
	}
	return nil
}

// visible returns the body for a client: as much of an answer as it may see and, of a list, the
// page that the query asks for.
func (p Permissions) visible(a *answer, query url.Values) ([]byte, error) {
	if err := p.checkAny(a.Subjects); err != nil {
		return nil, err
	}
	if len(a.Body) > 0 {
		return a.Body, nil
	}
	var list [][]byte
	for _, item := range a.Items {
		if item.Subject == "" || p.lists(item.Subject) {
			list = append(list, item.JSON)
		}
	}
	list = slices.CompactFunc(list, bytes.Equal)
	if !a.Paged {
		list = page(list, query)
	}
	return slices.Concat([]byte("["), bytes.Join(list, []byte(",")), []byte("]")), nil
}

// page returns the part of a list that the parameters offset and limit select. A parameter that is
// not a positive number is ignored.
func page[T any](list []T, query url.Values) []T {
	offset, limit := pageOf(query)
	list = list[min(offset, len(list)):]
	if limit > 0 && limit < len(list) {
		return list[:limit]
	}
	return list
}

func pageOf(query url.Values) (offset, limit int) {
	offset, _ = strconv.Atoi(query.Get("offset"))
	limit, _ = strconv.Atoi(query.Get("limit"))
	return max(offset, 0), limit
}
