package registry

import (
	"bytes"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// aclPrefix and a subject are the name of the topic whose ACLs count for the subject. No real topic
// has such a name.
const aclPrefix = metadata.SchemasTopic + "/"

// Permissions decide what a client may do. Without a Policy it may do everything.
type Permissions struct {
	Policy    *auth.Policy
	Principal auth.Principal
	Host      netip.Addr
	Audit     *auth.Audit
}

// allows reports whether the ACLs of a subject, or those of its topic, allow an operation. A client
// that may write may read too, because serializers look schemas up.
func (p Permissions) allows(op auth.Operation, subject string) bool {
	_, name := catalog.Split(subject)
	topic, ofTopic := strings.CutSuffix(name, "-value")
	if !ofTopic {
		topic, ofTopic = strings.CutSuffix(name, "-key")
	}
	policy := *p.Policy
	allowed := func(name string) auth.Operations { return policy.Allowed(p.Principal, p.Host, auth.Topic, name) }
	ops := allowed(aclPrefix + subject)
	if ofTopic {
		ops &= allowed(topic) // it is open to all only if no ACL covers either name
		policy.AllowUncovered = false
		// An ACL for all topics must not undo a denial for this one.
		ops |= allowed(topic) | allowed(aclPrefix+subject)&^policy.Denied(p.Principal, p.Host, auth.Topic, topic)
	}
	if policy.Denied(p.Principal, p.Host, auth.Topic, aclPrefix+subject).Has(op) {
		return false
	}
	return ops.Has(op) || op == auth.Read && ops.Has(auth.Write)
}

func (p Permissions) reads(subject string) bool {
	return p.Policy == nil || p.Policy.Trial || p.allows(auth.Read, subject)
}

func (p Permissions) readsAny(subjects []string) bool {
	return p.Policy == nil || slices.ContainsFunc(subjects, func(s string) bool { return p.allows(auth.Read, s) })
}

// decided logs a decision, and returns the error for a refusal.
func (p Permissions) decided(allowed bool, op auth.Operation, kind auth.ResourceType, name string) error {
	what := auth.Attempt{Principal: p.Principal, Host: p.Host, Operation: op.String(), Resource: kind.String(), Name: name}
	if allowed {
		p.Audit.Allowed(what, func() string { return "the ACLs for the schema registry" })
		return nil
	}
	p.Audit.Refused(what, p.Policy.Trial, func() string { return p.Policy.Rule(p.Principal, p.Host, op, kind, name) })
	if p.Policy.Trial {
		return nil
	}
	return refuse(forbidden, "%s lacks the permission %s on the %s %.300q", p.Principal, op, strings.ToLower(kind.String()), name)
}

func (p Permissions) need(op auth.Operation, subject string) error {
	return p.decided(p.allows(op, subject), op, auth.Topic, aclPrefix+subject)
}

// check refuses a request by the subjects that it names.
func (p Permissions) check(c *call) error {
	op, global := c.route.needs, c.subject == catalog.ContextOf(c.subject)
	switch {
	case p.Policy == nil || op == 0 || global && op == auth.Read:
		return nil
	case global || op == auth.Alter:
		allowed := p.Policy.Allowed(p.Principal, p.Host, auth.Cluster, auth.ClusterName).Has(auth.Alter)
		return p.decided(allowed, auth.Alter, auth.Cluster, auth.ClusterName)
	}
	err := p.need(op, c.subject)
	for i := 0; i < len(c.posted.References) && err == nil; i++ {
		err = p.need(auth.Read, c.posted.Target(c.posted.References[i]))
	}
	return err
}

// shown returns as much of an answer as the client may see, and of a list the part that it wants.
func (p Permissions) shown(c *call, a *answer) ([]byte, error) {
	if len(a.Subjects) > 0 && !p.readsAny(a.Subjects) && p.need(auth.Read, a.Subjects[0]) != nil {
		return nil, refuse(forbidden, "%s may read no subject that has this schema", p.Principal)
	}
	if len(a.Body) > 0 {
		return a.Body, nil
	}
	var list [][]byte
	for _, i := range a.Items {
		if i.Subject == "" || p.reads(i.Subject) {
			list = append(list, i.JSON)
		}
	}
	list = slices.CompactFunc(list, bytes.Equal)
	from, _ := strconv.Atoi(c.query.Get("offset"))
	from, to := min(max(from, 0), len(list)), len(list)
	if limit, _ := strconv.Atoi(c.query.Get("limit")); limit > 0 && limit < to-from {
		to = from + limit
	}
	return slices.Concat([]byte("["), bytes.Join(list[from:to], []byte(",")), []byte("]")), nil
}
