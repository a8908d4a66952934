package sharefetch

import (
	"fmt"
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/schema/guard"
)

// A dead-letter queue (DLQ) copies records from one topic to another, so the user who configures it
// (metadata.Director) needs Read on the source topic and Write on the dead-letter topic. The broker
// checks this when the user changes the group's configs. It is checked again here for each batch,
// because ACLs change and groups subscribe to further topics.

// deadLetterRoute names a group, one of its source topics (jobs) and its dead-letter topic.
type deadLetterRoute struct {
	group, jobs, dlqTopic string
	copies                bool // dead-letter records include the original's content
}

func (e *Engine) deadLetterRouteOf(img *metadata.Image, group, jobs string) deadLetterRoute {
	cfg := e.config(img, group)
	return deadLetterRoute{group: group, jobs: jobs, dlqTopic: cfg.String(config.DeadLetterTopic), copies: cfg.Bool(config.DeadLetterCopy)}
}

// decider is access.Guard.May, which logs its refusals, or access.Guard.Sees.
type decider func(s access.Subject, op auth.Operation, kind auth.ResourceType, name string) bool

// refusal returns the reason why dead-letter records may not be written on this route. It returns nil if they may, even
// if the dead-letter topic still has to be created. policy is nil while ACLs are off.
func (r deadLetterRoute) refusal(img *metadata.Image, layers config.Layers, policy *auth.Policy, may decider) error {
	if prefix := layers.BrokerValue(config.DeadLetterPrefix); !strings.HasPrefix(r.dlqTopic, prefix) {
		return fmt.Errorf("the group's %s must begin with %q", config.DeadLetterTopic, prefix)
	}
	if d, directed := metadata.DirectorOf(layers.Cluster, r.group, r.dlqTopic); directed {
		if err := r.missingPermission(d, policy, may); err != nil {
			return err
		}
		if err := r.missingACL(policy); err != nil {
			return err
		}
	}
	t := img.Topics.At(r.dlqTopic)
	if t == nil && strings.EqualFold(layers.BrokerValue(config.DeadLetterAutoCreate), "true") {
		return nil
	}
	if t == nil || t.OfRegistry() || t.Mirror.ReadOnly() || !layers.Topic(t.Configs).Bool(config.DeadLetterEnable) {
		return fmt.Errorf("topic %q must exist, with %s=true", request.ShortName(r.dlqTopic), config.DeadLetterEnable)
	}
	if r.copies && guard.Applies(t) { // Without a copy, a dead-letter record's key and value are null.
		return fmt.Errorf("topic %q requires a schema, which a dead-letter record may lack: turn its validation off, or the group's %s",
			t.Name, config.DeadLetterCopy)
	}
	return nil
}

// missingPermission says which permission the users who have configured the route lack, or returns nil.
func (r deadLetterRoute) missingPermission(d metadata.Director, policy *auth.Policy, may decider) error {
	group := request.ShortName(r.group)
	as := access.Subject{Who: access.NewCaller(d.Identity(), d.Host), Policy: policy}
	const lacks = "%s configured the dead-letter queue of group %q, and lacks the permission %s on topic %q"
	if !may(as, auth.Write, auth.Topic, r.dlqTopic) {
		return fmt.Errorf(lacks, d.Principal, group, auth.Write, request.ShortName(r.dlqTopic))
	}
	if !may(as, auth.Read, auth.Topic, r.jobs) {
		return fmt.Errorf(lacks, d.Principal, group, auth.Read, r.jobs)
	}
	if !r.copies || d.Copier.Principal == "" {
		return nil
	}
	copier := access.Subject{Who: access.NewCaller(d.Copier.Identity(), d.Copier.Host), Policy: policy}
	if !may(copier, auth.Read, auth.Topic, r.jobs) {
		return fmt.Errorf("%s enabled record copying for the dead-letter queue of group %q, and lacks the permission %s on topic %q",
			d.Copier.Principal, group, auth.Read, r.jobs)
	}
	return nil
}

// missingACL says why the route would let everyone bypass the ACLs of one of its topics, or returns
// nil. That can only happen with allow.everyone.if.no.acl.found, where checking the user who configured
// the DLQ is not enough.
func (r deadLetterRoute) missingACL(policy *auth.Policy) error {
	if !access.Enforced(policy) {
		return nil
	}
	openDLQ := policy.Open(auth.Topic, r.dlqTopic)
	openJobs := policy.Open(auth.Topic, r.jobs)
	switch {
	case openDLQ && r.copies && !openJobs:
		return fmt.Errorf("topic %q needs an ACL, or everyone could read the jobs there", request.ShortName(r.dlqTopic))
	case !openDLQ && policy.Open(auth.Group, r.group):
		return fmt.Errorf("group %q needs an ACL, or everyone could join it and write dead-letter records to topic %q",
			request.ShortName(r.group), request.ShortName(r.dlqTopic))
	case !openDLQ && openJobs:
		return fmt.Errorf("topic %q needs an ACL, or everyone's records there could reach topic %q",
			r.jobs, request.ShortName(r.dlqTopic))
	}
	return nil
}

// maxRefusedRoutes bounds the entries of adminapi.DeadLetterStatus.Refused.
const maxRefusedRoutes = 10_000

// RefusedRoutes returns why dead-letter records can't be written, by group and source topic
// (adminapi.DeadLetterStatus.Refused). jobs has the source topics to check for each group. Groups and topics that the
// client may not describe are left out.
func (e *Engine) RefusedRoutes(client access.Subject, img *metadata.Image, jobs map[string][]string) map[string]map[string]string {
	refused := map[string]map[string]string{}
	count := 0
	for group, topics := range jobs {
		if !e.env.Guard.Sees(client, auth.Describe, auth.Group, group) {
			continue
		}
		for _, topic := range topics {
			route := e.deadLetterRouteOf(img, group, topic)
			if route.dlqTopic == "" || img.Topics.At(topic) == nil || !e.env.Guard.Sees(client, auth.Describe, auth.Topic, topic) {
				continue
			}
			err := route.refusal(img, e.cfg.ConfigLayers(img), client.Policy, e.env.Guard.Sees)
			if err == nil {
				continue
			}
			if refused[group] == nil {
				refused[group] = map[string]string{}
			}
			refused[group][topic] = err.Error()

			count++
			if count == maxRefusedRoutes {
				return refused
			}
		}
	}
	return refused
}
